# Internal: turns the group's workloads into Deployments, the only kind that ../../component patches.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  # ../as-statefulset would turn a real Deployment into a StatefulSet. This test fails, as in ../../component/roles.
  - target: {kind: Deployment, labelSelector: gossip-sidecar/role}
    patch: |-
      - {op: test, path: /a-workload-with-a-role-must-be-of-the-kind-that-the-component-is-for, value: true}

  - target: {group: apps, kind: StatefulSet, annotationSelector: config.kubernetes.io/path!=bystander}
    patch: |-
      - {op: replace, path: /kind, value: Deployment}
    options: {allowKindChange: true}
