# Keeps the map in an emptyDir of each pod, so that it survives a power cut of all nodes. In the kustomization.yaml of your application:
#
#   components:
#     - ../gossip-sidecar/deploy/component
#     - ../gossip-sidecar/deploy/ready
#     - ../gossip-sidecar/deploy/snapshots   # before or after ../encryption
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# An emptyDir goes with its pod. So the map does not survive scaling to zero, a graceful shutdown of all nodes, or their being off for
# so long that Kubernetes evicts the pods: use ./claim for that. `kubectl drain` asks for --delete-emptydir-data.
# More is in docs/SNAPSHOTS.md.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - sidecar
patches:
  - target: {kind: Deployment}
    patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            volumes:
              - name: gossip-snapshot
                emptyDir: {}
