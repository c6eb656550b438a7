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
    updateStrategy: {rollingUpdate: {}}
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
  - {op: copy, from: /spec/updateStrategy/type, path: /metadata/annotations/gossip-update-strategy}
  - {op: copy, from: /spec/updateStrategy/rollingUpdate/maxUnavailable, path: /metadata/annotations/gossip-unavailable}
  - {op: copy, from: /spec/updateStrategy/rollingUpdate/partition, path: /metadata/annotations/gossip-partition}
  - {op: add, path: /metadata/annotations/gossip-count, value: "0"}
  - {op: move, from: /ownSpec, path: /spec}
---
# No selector may contain a percent sign, but a target's version, a regular expression, may. A patch may put any text into
# apiVersion, so maxUnavailable stands in for the version for a while.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: set-the-version-aside}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role!=member"}
patch: |-
  - {op: copy, from: /apiVersion, path: /ownVersion}
  - {op: copy, from: /metadata/annotations/gossip-unavailable, path: /apiVersion}
---
# For compare.yaml. A comparison logs a complaint about anything but a number, and a selector tests gossip-count first.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: read-a-count}
target: {kind: StatefulSet, version: "[0-9]+", annotationSelector: gossip-replicas!=null}
patch: |-
  - {op: copy, from: /metadata/annotations/gossip-unavailable, path: /metadata/annotations/gossip-count}
---
# A StatefulSet rounds a percentage down, so a smaller one leaves a pod of several. A DaemonSet rounds up, but its size is not known.
# Kubernetes supports at most 5000 nodes. kustomize writes a million or more with an exponent.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: read-what-covers-any-size}
target: {version: "100%|[5-9][0-9]{3}|[0-9]{5,}|[0-9.]+e[+][0-9]+"}
patch: |-
  - {op: add, path: /metadata/annotations/gossip-unavailable, value: all}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: restore-the-version}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role!=member"}
patch: |-
  - {op: move, from: /ownVersion, path: /apiVersion}
