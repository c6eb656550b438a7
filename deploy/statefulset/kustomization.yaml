# ../component for a StatefulSet. A new group should use ./sidecar instead, as ../README.md shows. Beside other workloads, list
# ../only-labelled first.
#
# After the roll-out: kubectl exec statefulset/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A roll-out replaces the pods one at a time, and each new pod copies the map from its peers before the next pod is stopped. With
# `replicas: 1`, every roll-out loses the map.
#
# ../component patches only Deployments, so this file turns the StatefulSet into a Deployment, and afterwards back again.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - as-deployment
  - ../component
  - as-statefulset
