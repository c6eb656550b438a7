# ../../sidecar for a DaemonSet, without the ready Service. ../kustomization.yaml says why, and what a roll-out does.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../as-deployment
  - ../../component/core
  - ../../encryption
  - ../as-daemonset
