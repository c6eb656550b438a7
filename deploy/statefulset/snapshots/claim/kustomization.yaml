# ../../../snapshots/claim for a StatefulSet. All pods share the one claim; volumeClaimTemplates stay as they are.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../as-deployment
  - ../../../snapshots/claim
  - ../../as-statefulset
