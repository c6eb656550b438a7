# head -c 32 /dev/urandom | base64 | kubectl create secret generic my-agent-gossip --from-file=gossip.keys=/dev/stdin
# kubectl apply -k deploy/example/daemonset
# kubectl rollout status daemonset/my-agent
# kubectl exec daemonset/my-agent -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - daemonset.yaml
components:
  - ../../daemonset/sidecar
images:
  - name: gossip-sidecar
    newName: registry.example.com/gossip-sidecar
    newTag: 0.13.0
