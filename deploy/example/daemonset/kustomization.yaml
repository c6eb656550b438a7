# kubectl apply -k deploy/example/daemonset
# kubectl rollout status daemonset/my-agent
# kubectl exec daemonset/my-agent -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - daemonset.yaml
components:
  - ../../daemonset
  # - ../../daemonset/encryption   # recommended; create its Secret first
images:
  - name: gossip-sidecar
    newName: registry.example.com/gossip-sidecar
    newTag: 0.11.0
