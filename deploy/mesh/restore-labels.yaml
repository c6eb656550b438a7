# Gives the workloads back the labels that kustomization.yaml has set aside. Meanwhile, a pod annotation selects them.
apiVersion: builtin
kind: PatchTransformer
metadata: {name: restore-labels}
target: {labelSelector: gossip-sidecar/unmeshed-ports}
patch: |-
  - {op: move, from: /ownLabels, path: /metadata/labels}
