# ../../backup for a StatefulSet.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../as-deployment
  - ../../backup
  - ../as-statefulset
