# Puts the objects that a component adds into the main workload's namespace, if that workload names one. The component has marked
# those objects and the group's workloads with the annotation gossip-sidecar/place. Objects without the annotation stay unchanged.
#
# A kustomize replacement cannot read a missing field, but it can prepend text to one. So the workload's namespace temporarily
# gets a placeholder as its prefix. If nothing follows the placeholder, the workload had no namespace.
---
# With a JSON patch, kustomize remembers that an object originally had no namespace. So your own patches still find the object if
# they name no namespace. The quoted "0" makes the field a string, so that a namespace such as "2024" does not become a number.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: add-namespace}
target: {kind: Service|PodDisruptionBudget|NetworkPolicy|PersistentVolumeClaim|CronJob, annotationSelector: gossip-sidecar/place}
patch: |-
  - {op: add, path: /metadata/namespace, value: "0"}
---
apiVersion: builtin
kind: ReplacementTransformer
metadata: {name: read-namespace}
replacements:
  # "prod" becomes "Deployment_IN_NAMESPACEprod".
  - source: {kind: MainWorkload, fieldPath: kind}
    targets:
      - select: {kind: GroupWorkload}
        fieldPaths: [metadata.namespace]
        options: {create: true, delimiter: _IN_NAMESPACE, index: -1}
  - source: {kind: MainWorkload, fieldPath: metadata.namespace}
    targets:
      - select: {annotationSelector: gossip-sidecar/place}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
---
# A Service selects only pods of its own namespace, so a member elsewhere must fail the build. kustomize cannot compare two fields, but a
# strategic merge patch merges variables of the same name. So the next three patches name two variables of a temporary container after
# the two namespaces, merge them, and test that only one is left.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: list-both-namespaces}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role=member"}
patch: |-
  - {op: add, path: /spec/template/spec/initContainers/0, value: {name: gossip-temporary, env: [{}, {}]}}
  - {op: copy, from: /metadata/namespace, path: /spec/template/spec/initContainers/0/env/0/name}
  - {op: copy, from: /metadata/annotations/gossip-sidecar~1place, path: /spec/template/spec/initContainers/0/env/1/name}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: merge-equal-namespaces}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role=member"}
patch: |-
  kind: Deployment
  metadata: {name: any}
  spec: {template: {spec: {initContainers: [{name: gossip-temporary, env: []}]}}}
---
# kustomize prints the path of a failed test, so the path is the error message.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: require-one-namespace}
target: {labelSelector: "gossip-sidecar/workload,gossip-sidecar/role=member"}
patch: |-
  - {op: add, path: /spec/template/spec/initContainers/0/env/-, value: end}
  - {op: move, from: /spec/template/spec/initContainers/0/env/1, path: /a-member-must-name-the-same-namespace-as-the-main-workload}
  - {op: test, path: /a-member-must-name-the-same-namespace-as-the-main-workload, value: end}
  - {op: remove, path: /a-member-must-name-the-same-namespace-as-the-main-workload}
  - {op: remove, path: /spec/template/spec/initContainers/0}
---
apiVersion: builtin
kind: ReplacementTransformer
metadata: {name: copy-namespace}
replacements:
  # All marked objects, including the workloads, get the namespace "prod".
  - source:
      kind: MainWorkload
      fieldPath: metadata.namespace
      options: {delimiter: _IN_NAMESPACE, index: 1}
    targets:
      - select: {annotationSelector: gossip-sidecar/place}
        fieldPaths: [metadata.namespace]
        options: {create: true}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: remove-empty-namespace}
target: {annotationSelector: "gossip-sidecar/place in (Deployment_IN_NAMESPACE, StatefulSet_IN_NAMESPACE, DaemonSet_IN_NAMESPACE)"}
patch: |-
  - {op: remove, path: /metadata/namespace}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: remove-annotation}
target: {annotationSelector: gossip-sidecar/place}
patch: |-
  - {op: remove, path: /metadata/annotations/gossip-sidecar~1place}
