# Selectors see only labels and annotations. So the fields that matter are copied into temporary annotations of the main workload.
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: set-the-spec-aside}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role!=member"}
patch: |-
  - {op: copy, from: /spec, path: /ownSpec}
---
# A missing field is copied as null only if its parent exists. This patch adds the parents, and moves the volume to the front.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: add-the-parents}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role!=member"}
patch: |-
  kind: any
  metadata: {name: any}
  spec:
    strategy: {}
    template: {spec: {volumes: [{name: gossip-snapshot, persistentVolumeClaim: {}}]}}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: read-the-fields}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role!=member"}
patch: |-
  - {op: copy, from: /spec/template/spec/volumes/0/persistentVolumeClaim/claimName, path: /metadata/annotations/gossip-claim}
  - {op: copy, from: /spec/replicas, path: /metadata/annotations/gossip-replicas}
  - {op: copy, from: /spec/strategy/type, path: /metadata/annotations/gossip-strategy}
  - {op: move, from: /ownSpec, path: /spec}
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
      /With the strategy Recreate, or a StatefulSet of one, every rollout loses the map. Keep a pod running, or add the components
      snapshots/claim and fs-group; for several replicas, make that claim ReadWriteMany. To accept the loss, add
      gossip-sidecar/rollouts: unchecked to the labels of your workload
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
