# ../component for a StatefulSet: in the kustomization.yaml of your application, which has no other workload,
#
#   components:
#     - ../gossip-sidecar/deploy/statefulset
#     - ../gossip-sidecar/deploy/statefulset/ready
#     - ../gossip-sidecar/deploy/statefulset/encryption
#
# After the roll-out: kubectl exec statefulset/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# Its pods are replaced one after the other, and each takes the map from the others before the next one goes. With `replicas: 1`
# the map is gone after each roll-out.
#
# The StatefulSet is turned into a Deployment for the component, and then turned back.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - as-deployment
  - ../component
patches:
  - target: {group: apps, kind: Deployment}
    patch: |-
      - {op: replace, path: /kind, value: StatefulSet}
    options: {allowKindChange: true}
