# Gives the workloads back the labels that kustomization.yaml has set aside.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: restore-labels}
target: {kind: Deployment, annotationSelector: config.kubernetes.io/path!=bystander}
patch: |-
  - {op: move, from: /ownLabels, path: /metadata/labels}
