# Replacements must copy names from one workload, and cannot select their source by label or annotation. But they do find an object by
# any kind that the object has ever had. So these patches take the group's workloads through two invented kinds, and back:
#
#   GroupWorkload   each workload that gets the sidecar
#   MainWorkload    the one among those that is no `member`
#
# Those two kinds last through all overlays, but never reach the output. So a base that was rendered to a file needs them again.
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: mark-the-group}
target: {labelSelector: gossip-sidecar/workload}
options: {allowKindChange: true}
patch: |-
  - {op: copy, from: /kind, path: /ownKind}
  - {op: replace, path: /kind, value: GroupWorkload}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: mark-the-main-workload}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role!=member"}
options: {allowKindChange: true}
patch: |-
  - {op: replace, path: /kind, value: MainWorkload}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: restore-the-kind}
target: {labelSelector: gossip-sidecar/workload}
options: {allowKindChange: true}
patch: |-
  - {op: move, from: /ownKind, path: /kind}
---
# This replacement changes nothing, but fails unless there is exactly one main workload. kustomize then prints its delimiter.
apiVersion: builtin
kind: ReplacementTransformer
metadata: {name: require-one-main-workload}
replacements:
  - source:
      kind: MainWorkload
      fieldPath: metadata.labels.gossip-sidecar/workload
      options:
        delimiter: >-
          The group needs one main workload. Before the optional components, list sidecar for a Deployment, and otherwise
          statefulset/sidecar or daemonset/sidecar. If you have several of that kind, list only-labelled first, and label one with
          gossip-sidecar/role: main
    targets:
      - select: {kind: MainWorkload}
        fieldPaths: [metadata.labels.gossip-sidecar/workload]
---
# This workload would be passed over in silence. The test always fails, and kustomize prints its path.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: refuse-other-kinds}
target:
  kind: Deployment|StatefulSet|DaemonSet|ReplicaSet|Job|CronJob|Pod|Rollout
  labelSelector: gossip-sidecar/role,!gossip-sidecar/workload
patch: |-
  - {op: test, path: /a-workload-with-a-role-must-be-of-the-kind-that-the-component-is-for, value: true}
---
# Without ../../only-labelled, which marks the members too, a lone database beside them would pass for the main workload.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: require-only-labelled}
target: {labelSelector: "gossip-sidecar/workload=GROUP,gossip-sidecar/role=member", annotationSelector: config.kubernetes.io/path!=member}
patch: |-
  - {op: test, path: /a-member-needs-the-component-only-labelled-first, value: true}
