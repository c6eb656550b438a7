# Internal: tells the workloads of a kustomization apart, by two marks that last through all overlays but never reach the output.
#
# Patches must skip the bystanders, the workloads outside the group. A patch cannot select by the label gossip-sidecar/role, because a
# lone workload needs no label. So ../../only-labelled gives each bystander the annotation `config.kubernetes.io/path: bystander`, which
# the target of every patch excludes. That key is one of the few that kustomize removes at the end of a build.
#
# Replacements must copy names from one workload, and cannot select their source by label or annotation. But they do find an object by
# any kind that the object has ever had. So the patches below take the workloads through two invented kinds, and back:
#
#   GroupWorkload   each workload that gets the sidecar
#   MainWorkload    the one among those that is no `member`. If there is none, or a second one, a replacement fails.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  # The components would pass over these workloads in silence. The test always fails, and kustomize prints its path.
  - target: {kind: StatefulSet|DaemonSet|ReplicaSet|Job|CronJob|Pod|Rollout, labelSelector: gossip-sidecar/role}
    patch: |-
      - {op: test, path: /a-workload-with-a-role-must-be-of-the-kind-that-the-component-is-for, value: true}
  # Without ../../only-labelled, which marks the members too, a lone database beside them would pass for the main workload.
  - target: {labelSelector: "gossip-sidecar/role=member,!gossip-sidecar/workload", annotationSelector: config.kubernetes.io/path!=member}
    patch: |-
      - {op: test, path: /a-member-needs-the-component-only-labelled-first, value: true}

  - target: {kind: Deployment, annotationSelector: config.kubernetes.io/path!=bystander}
    patch: |-
      - {op: replace, path: /kind, value: GroupWorkload}
    options: {allowKindChange: true}
  - target: {kind: GroupWorkload, labelSelector: gossip-sidecar/role!=member}
    patch: |-
      - {op: replace, path: /kind, value: MainWorkload}
    options: {allowKindChange: true}
  - target: {kind: GroupWorkload|MainWorkload}
    patch: |-
      - {op: replace, path: /kind, value: Deployment}
    options: {allowKindChange: true}
