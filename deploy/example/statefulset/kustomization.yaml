# head -c 32 /dev/urandom | base64 | kubectl create secret generic my-queue-gossip --from-file=gossip.keys=/dev/stdin
# kubectl apply -k deploy/example/statefulset
# kubectl rollout status statefulset/my-queue
# kubectl exec statefulset/my-queue -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - statefulset.yaml
components:
  - ../../statefulset/sidecar
  - ../../budget
transformers: [../../check-rollouts]
images:
  - name: gossip-sidecar
    newName: registry.example.com/gossip-sidecar
    newTag: 0.13.0
