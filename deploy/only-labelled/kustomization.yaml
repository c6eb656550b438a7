# For a kustomization with several workloads: the components after this one change only the workloads that have the label
# gossip-sidecar/role. Give one workload the role `main`, and the role `member` to each other workload that shares its map:
#
#   components:
#     - ../gossip-sidecar/deploy/only-labelled   # first; the same folder serves StatefulSets and DaemonSets
#     - ../gossip-sidecar/deploy/sidecar
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# docs/KUBERNETES.md has the rules, and ../component/roles explains the annotation below.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  # A workload that got the sidecar in a base is no bystander, even without a role: the optional components must still reach it.
  # This is a JSON patch, because a strategic merge patch would drop the workload's empty fields and repeated variables.
  - target: {kind: Deployment|StatefulSet|DaemonSet, labelSelector: "!gossip-sidecar/role,!gossip-sidecar/workload"}
    patch: |-
      - {op: add, path: /metadata/annotations/config.kubernetes.io~1path, value: bystander}
  - target: {labelSelector: gossip-sidecar/role=member}
    patch: |-
      - {op: add, path: /metadata/annotations/config.kubernetes.io~1path, value: member}
