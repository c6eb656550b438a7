# ../component for a DaemonSet. A new group should use ./sidecar instead, as ../README.md shows. Beside other workloads, list
# ../only-labelled first.
#
# After the roll-out: kubectl exec daemonset/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# By default, a roll-out stops the old pod on a node before it starts the new pod, and the pods on the other nodes keep the map
# meanwhile. With a single node the map would be lost, so set maxSurge as ../example/daemonset does. This component adds no
# PodDisruptionBudget, because a node drain does not evict the pods of DaemonSets.
#
# ../ready has no variant for DaemonSets. It would keep a pod from starting for as long as the pod's node is disconnected, or the
# cluster's DNS is down.
#
# ../component patches only Deployments, so this file turns the DaemonSet into a Deployment, and afterwards back again.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - ../component/policy
components:
  - as-deployment
  - ../component/core
  - as-daemonset
