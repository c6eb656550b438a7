# A node drain evicts only one pod at a time, so that each pod can hand its writes to the others.
#
# If two budgets select the same pod, evictions fail ("This pod has more than one PodDisruptionBudget, which the eviction
# subresource does not support"). If you use ../component and have a budget of your own, remove this one in your kustomization.yaml:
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
      # Variants of a Deployment that differ by namePrefix or nameSuffix form one group, but each has its own Service and budget.
      gossip-sidecar/service: GROUP-gossip
    # Excludes the pods of Jobs. Such a pod with the group's label would block every eviction for as long as it exists.
    matchExpressions:
      - {key: batch.kubernetes.io/job-name, operator: DoesNotExist}
