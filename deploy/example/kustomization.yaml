# Adds the sidecar to an unchanged Deployment, and sets the sidecar's image. docs/INSTALL.md shows how to do that for your application.
#
#   head -c 32 /dev/urandom | base64 | kubectl create secret generic my-shop-gossip --from-file=gossip.keys=/dev/stdin
#   kubectl apply -k deploy/example
#   kubectl rollout status deployment/my-shop
#   kubectl exec deployment/my-shop -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
components:
  - ../sidecar
  - ../budget
transformers: [../check-rollouts]
images:
  - name: gossip-sidecar
    newName: registry.example.com/gossip-sidecar
    newTag: 0.13.0
