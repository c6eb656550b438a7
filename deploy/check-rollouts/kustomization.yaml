# Fails the build if a rollout stops the last pod before it starts a new one, and no persistent volume has the map. It changes nothing.
#
# List it under `transformers`, not `components`. It then runs last, and sees the snapshots, `replicas` and your patches in any order.
#
# It judges only the main workload, by what the build renders: the strategy Recreate, or a StatefulSet with one replica. If another
# workload or an autoscaler keeps a pod running, or you accept the loss, give the main one the label `gossip-sidecar/rollouts: unchecked`.
# A `maxUnavailable` that covers all replicas passes, since the old pod waits for the new one, which starts at the same time.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - transformers.yaml
