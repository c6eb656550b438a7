# Puts the objects that a component adds into the Deployment's namespace, if the Deployment names one. The component has marked
# those objects and the Deployment with the annotation gossip-sidecar/place. Objects without the annotation stay unchanged.
#
# A kustomize replacement cannot read a missing field, but it can prepend text to one. So the Deployment's namespace temporarily
# gets a placeholder as its prefix. If nothing follows the placeholder, the Deployment had no namespace.
---
# With a JSON patch, kustomize remembers that an object originally had no namespace. So your own patches still find the object if
# they name no namespace. The quoted "0" makes the field a string, so that a namespace such as "2024" does not become a number.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: add-namespace}
target: {kind: Service|PodDisruptionBudget|NetworkPolicy|PersistentVolumeClaim, annotationSelector: gossip-sidecar/place}
patch: |-
  - {op: add, path: /metadata/namespace, value: "0"}
---
apiVersion: builtin
kind: ReplacementTransformer
metadata: {name: copy-namespace}
replacements:
  # "prod" becomes "Deployment_IN_NAMESPACEprod".
  - source: {kind: Deployment, fieldPath: kind}
    targets:
      - select: {kind: Deployment}
        fieldPaths: [metadata.namespace]
        options: {create: true, delimiter: _IN_NAMESPACE, index: -1}
  - source: {kind: Deployment, fieldPath: metadata.namespace}
    targets:
      - select: {annotationSelector: gossip-sidecar/place}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
  # All marked objects, including the Deployment, get the namespace "prod".
  - source:
      kind: Deployment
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
target: {annotationSelector: gossip-sidecar/place=Deployment_IN_NAMESPACE}
patch: |-
  - {op: remove, path: /metadata/namespace}
---
apiVersion: builtin
kind: PatchTransformer
metadata: {name: remove-annotation}
target: {annotationSelector: gossip-sidecar/place}
patch: |-
  - {op: remove, path: /metadata/annotations/gossip-sidecar~1place}
