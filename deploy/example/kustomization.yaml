# Adds the sidecar to an unchanged Deployment, and sets the sidecar's image. This example needs no key, so it has a network
# policy. For a workload in production, follow the README instead.
#
#   kubectl apply -k deploy/example
#   kubectl rollout status deployment/my-shop
#   kubectl exec deployment/my-shop -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
components:
  - ../component
  - ../ready
  # - ../encryption   # recommended; create its Secret first
images:
  - name: gossip-sidecar
    newName: registry.example.com/gossip-sidecar
    newTag: 0.11.0
