# Asks the scheduler to put the group's pods on different nodes, so that a node's death does not take every copy of the map. This is
# only a preference, so no pod ever stays Pending for it.
#
# With matchLabelKeys, only the pods of one ReplicaSet count. Otherwise a rollout's new pods would flee from the nodes of the old ones,
# and so crowd the other nodes, or leave a ReadWriteOnce volume behind. A StatefulSet's pods lack that label, so Kubernetes ignores the
# key, and counts the whole group. That suits them, since each old pod is gone before its replacement is placed.
#
# A topologySpreadConstraint would do harm. It turns off the scheduler's own spreading over zones, and `kubectl apply` merges it with the
# workload's own constraint for the same key.
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: add-anti-affinity}
target: {labelSelector: gossip-sidecar/workload}
patch: |-
  kind: any
  metadata: {name: any}
  spec: {template: {spec: {affinity: {podAntiAffinity: {}}}}}
---
# A merge patch would replace the workload's own terms, and a JSON patch needs a list to add to. A temporary annotation tells whether
# there is one, since copying a missing field gives null.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: look-for-own-terms}
target: {labelSelector: gossip-sidecar/workload}
patch: |-
  - op: copy
    from: /spec/template/spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution
    path: /metadata/annotations/gossip-sidecar~1own
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: add-the-list}
target: {annotationSelector: gossip-sidecar/own=null}
patch: |-
  - {op: add, path: /spec/template/spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution, value: []}
---
# The term goes last, so that a later patch still finds the workload's own terms at their positions.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: add-the-term}
target: {labelSelector: gossip-sidecar/workload}
patch: |-
  - {op: remove, path: /metadata/annotations/gossip-sidecar~1own}
  - op: add
    path: /term
    value:
      weight: 100
      podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {}}, matchLabelKeys: [pod-template-hash]}
  - op: copy
    from: /spec/template/metadata/labels/gossip-sidecar~1group
    path: /term/podAffinityTerm/labelSelector/matchLabels/gossip-sidecar~1group
  - {op: move, from: /term, path: /spec/template/spec/affinity/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution/-}
