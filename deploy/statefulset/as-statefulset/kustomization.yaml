# Internal: undoes ../as-deployment.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {group: apps, kind: Deployment, annotationSelector: config.kubernetes.io/path!=bystander}
    patch: |-
      - {op: replace, path: /kind, value: StatefulSet}
    options: {allowKindChange: true}
