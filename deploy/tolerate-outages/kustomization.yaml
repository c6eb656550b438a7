# Keeps the group's pods on a node that is down, however long. Otherwise Kubernetes evicts them after about six minutes, and deletes the
# emptyDirs of ../snapshots with them. With ../snapshots/node, it only spares the pods a restart after their node has lost its link to the
# control plane for that long. List it after ../sidecar.
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A dead node's pod is then not replaced until you delete the Node: see docs/OPERATIONS.md#when-a-node-dies.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../internal/after-sidecar
patches:
  # A merge patch would replace the workload's own tolerations, and a JSON patch needs a list to add to. A temporary annotation tells
  # whether there is one, since copying a missing field gives null.
  - target: &workloads {labelSelector: gossip-sidecar/workload}
    patch: |-
      - {op: copy, from: /spec/template/spec/tolerations, path: /metadata/annotations/gossip-sidecar~1own}
  - target: {annotationSelector: gossip-sidecar/own=null}
    patch: |-
      - {op: add, path: /spec/template/spec/tolerations, value: []}

  # These two go first, because Kubernetes goes by the first toleration that matches a taint.
  - target: *workloads
    patch: |-
      - {op: remove, path: /metadata/annotations/gossip-sidecar~1own}
      - op: add
        path: /spec/template/spec/tolerations/0
        value: {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute}
      - op: add
        path: /spec/template/spec/tolerations/0
        value: {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute}
