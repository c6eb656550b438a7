# ../../sidecar for a StatefulSet. List the other components as for a Deployment.
#
# After the rollout: kubectl exec statefulset/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A rollout replaces the pods one at a time, and each new pod copies the map from its peers before the next pod is stopped. With
# `replicas: 1`, every rollout loses the map, unless you add ../../snapshots/claim.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../internal/services
patches:
  - target: {kind: StatefulSet, annotationSelector: config.kubernetes.io/path!=bystander}
    patch: "{kind: any, metadata: {name: any, labels: {gossip-sidecar/workload: GROUP}}}"
transformers:
  - ../../internal/install
  - ../../internal/spread
