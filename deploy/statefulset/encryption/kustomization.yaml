# ../../encryption for a StatefulSet. The comments in that folder say how to create the key.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../as-deployment
  - ../../encryption
patches:
  - target: {group: apps, kind: Deployment}
    patch: |-
      - {op: replace, path: /kind, value: StatefulSet}
    options: {allowKindChange: true}
