# ../../../snapshots/node for a DaemonSet, which needs no one-per-node.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../as-deployment
  - ../../../snapshots/node/volume
  - ../../as-daemonset
