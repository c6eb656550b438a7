# ../../../snapshots/node for a StatefulSet.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../as-deployment
  - ../../../snapshots/node
  - ../../as-statefulset
