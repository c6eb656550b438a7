# ../../mesh for a DaemonSet. It includes the encryption component.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../as-deployment
  - ../../mesh
  - ../as-daemonset
