# Adds a PodDisruptionBudget for the group's pods. List it after ../sidecar.
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# Two budgets on one pod block every eviction, so the build fails if your resources have a budget too:
#   If that budget covers the group's pods, remove this component. Yours does the same job if it leaves one pod running.
#   If it covers only other pods, such as a database's, give it the label `gossip-sidecar/covers: other-pods`.
# The build cannot see a budget that is applied separately, or that an outer overlay adds.
#
# With snapshots on a persistent volume, you can give the budget `unhealthyPodEvictionPolicy: AlwaysAllow`. That lets a drain evict unready
# pods, even if they hold the only copies of the map.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - pdb.yaml
components:
  - ../internal/after-sidecar
# These tests always fail, and kustomize prints their path.
patches:
  - target: {kind: DaemonSet, labelSelector: gossip-sidecar/workload}
    patch: |-
      - {op: test, path: /remove-the-component-budget-because-a-drain-evicts-no-pod-of-a-daemonset, value: true}
  - target: {kind: PodDisruptionBudget, labelSelector: "gossip-sidecar/group!=GROUP,gossip-sidecar/covers!=other-pods"}
    patch: |-
      - op: test
        path: >-
          /You have a PodDisruptionBudget already, and two on one pod block every eviction. If yours covers the group's pods, remove the
          component budget. Otherwise add gossip-sidecar/covers: other-pods to the labels of yours
        value: true
transformers:
  - ../internal/naming
  - ../internal/namespace
