# A node drain evicts only one pod at a time, so that each pod can hand its writes to the others.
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
