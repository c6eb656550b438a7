# Every optional component begins with this one. Such a component finds the group's workloads by their label, and so would do nothing if
# listed before ../../sidecar. This fails the build instead.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
transformers:
  - ../roles
