# Each rule gives the annotation gossip-strategy the value Recreate. That fails the build, unless a claim or the label excuses it.
---
# These two start a new pod only after the old one has stopped. Pods below a partition stay. A DaemonSet's maxSurge does not matter,
# since Kubernetes refuses it beside a maxUnavailable.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: judge-max-unavailable}
target:
  kind: StatefulSet|DaemonSet
  annotationSelector: gossip-unavailable=all,gossip-replicas!=0,gossip-update-strategy!=OnDelete,gossip-partition in (0,null)
patch: |-
  - {op: add, path: /metadata/annotations/gossip-strategy, value: Recreate}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: judge-a-statefulsets-strategy}
target: {kind: StatefulSet, annotationSelector: gossip-update-strategy=Recreate}
patch: |-
  - {op: add, path: /metadata/annotations/gossip-strategy, value: Recreate}
---
# A StatefulSet replaces a pod only after it has stopped. With one replica, that is the same as Recreate.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: judge-a-statefulset-of-one}
target: {kind: StatefulSet, annotationSelector: "gossip-replicas in (1,null)"}
patch: |-
  - {op: add, path: /metadata/annotations/gossip-strategy, value: Recreate}
---
# The test always fails, and kustomize prints its path.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: refuse-the-loss}
target: {labelSelector: gossip-sidecar/rollouts!=unchecked, annotationSelector: "gossip-strategy=Recreate,gossip-claim=null"}
patch: |-
  - op: test
    path: >-
      /With the strategy Recreate, a StatefulSet of one, or a maxUnavailable that covers all pods, every rollout loses the map. Keep a
      pod running, or add the components snapshots/claim and fs-group; for several pods, make that claim ReadWriteMany. To accept the
      loss, add gossip-sidecar/rollouts: unchecked to the labels of your workload
    value: true
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: remove-the-annotations}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role!=member"}
patch: |-
  - {op: remove, path: /metadata/annotations/gossip-claim}
  - {op: remove, path: /metadata/annotations/gossip-replicas}
  - {op: remove, path: /metadata/annotations/gossip-strategy}
  - {op: remove, path: /metadata/annotations/gossip-update-strategy}
  - {op: remove, path: /metadata/annotations/gossip-unavailable}
  - {op: remove, path: /metadata/annotations/gossip-partition}
  - {op: remove, path: /metadata/annotations/gossip-count}
