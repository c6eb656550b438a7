# ../component for a DaemonSet: in the kustomization.yaml of your application, which has no other workload,
#
#   components:
#     - ../gossip-sidecar/deploy/daemonset
#     - ../gossip-sidecar/deploy/daemonset/encryption
#
# After the roll-out: kubectl exec daemonset/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A roll-out ends the pod of a node before it starts the new one, unless the DaemonSet says otherwise as ../example/daemonset does;
# the other nodes keep the map meanwhile. A single node needs that setting to keep its map. There is no disruption budget:
# draining a node leaves DaemonSets alone.
#
# There is no variant of ../ready: it would hold up the pod of each node that starts while it is cut off, or before the cluster's DNS
# does, for 15 minutes.
#
# The DaemonSet is turned into a Deployment for the component, and then turned back.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - as-deployment
  - ../component
patches:
  - target: {group: apps, kind: Deployment}
    patch: |-
      - {op: replace, path: /kind, value: DaemonSet}
    options: {allowKindChange: true}
  - target: {kind: PodDisruptionBudget, labelSelector: gossip-sidecar/group}
    patch: "{$patch: delete, kind: PodDisruptionBudget, metadata: {name: any}}"
