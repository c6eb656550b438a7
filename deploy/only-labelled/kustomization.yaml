# For a kustomization with several workloads: the sidecar goes only into the workloads that have the label
# gossip-sidecar/role. Give one workload the role `main`, and the role `member` to each other workload that shares its map:
#
#   components:
#     - ../gossip-sidecar/deploy/only-labelled   # first
#     - ../gossip-sidecar/deploy/sidecar
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# docs/INSTALL.md#several-workloads has the rules.
#
# ../sidecar cannot select by the label, because a lone workload needs none. So it skips the bystanders, the workloads that get the
# annotation below. That key is deprecated, but one of the few that kustomize removes at the end of a build.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  # This is a JSON patch, because a strategic merge patch would drop the workload's empty fields and repeated variables.
  - target: {kind: Deployment|StatefulSet|DaemonSet, labelSelector: "!gossip-sidecar/role"}
    patch: |-
      - {op: add, path: /metadata/annotations/config.kubernetes.io~1path, value: bystander}
  - target: {labelSelector: gossip-sidecar/role=member}
    patch: |-
      - {op: add, path: /metadata/annotations/config.kubernetes.io~1path, value: member}
