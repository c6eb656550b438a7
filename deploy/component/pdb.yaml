# While nodes are drained, pods stop one at a time, so that each can hand its writes to others.
#
# If you have a budget for these pods already, drop this one: with two that select the same pod, evictions fail ("This pod has
# more than one PodDisruptionBudget, which the eviction subresource does not support"). In your kustomization.yaml:
#   patches:
#     - target: {kind: PodDisruptionBudget, labelSelector: gossip-sidecar/group}
#       patch: "{$patch: delete, kind: PodDisruptionBudget, metadata: {name: any}}"
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: GROUP-gossip
  labels:
    gossip-sidecar/group: GROUP
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      gossip-sidecar/group: GROUP
      # Variants by namePrefix or nameSuffix are one group, but each has its own Service and budget.
      gossip-sidecar/service: GROUP-gossip
    # A Job's pod with the group's label would forbid every eviction for as long as it exists.
    matchExpressions:
      - {key: batch.kubernetes.io/job-name, operator: DoesNotExist}
