# ../../sidecar for a DaemonSet. List the other components as for a Deployment, except `budget` and `one-per-node`.
#
# After the rollout: kubectl exec daemonset/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A pod without a snapshot waits for the cluster's DNS without end, since other pods may have the map. So if DNS or the network itself
# needs this DaemonSet, set READY_TIMEOUT: docs/PLATFORMS.md#a-daemonset-that-the-network-needs.
#
# By default, a rollout stops the old pod on a node before it starts the new pod, and the pods on the other nodes keep the map
# meanwhile. With a single node the map would be lost, so set maxSurge as ../../example/daemonset does.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../internal/services
patches:
  - target: {kind: DaemonSet, annotationSelector: config.kubernetes.io/path!=bystander}
    patch: "{kind: any, metadata: {name: any, labels: {gossip-sidecar/workload: GROUP}}}"
transformers:
  - ../../internal/install
