# ../../../snapshots/claim for a DaemonSet. If the pods run on more than one node, patch the claim to ReadWriteMany.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../as-deployment
  - ../../../snapshots/claim
  - ../../as-daemonset
