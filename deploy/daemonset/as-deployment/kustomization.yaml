# Internal: turns the workload into a Deployment, the only kind that ../../component patches.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {group: apps, kind: DaemonSet}
    patch: |-
      - {op: replace, path: /kind, value: Deployment}
    options: {allowKindChange: true}
