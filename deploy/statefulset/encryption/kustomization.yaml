# ../../encryption for a StatefulSet. The comments in that folder say how to create the key.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../as-deployment
  - ../../encryption
  - ../as-statefulset
