# Fails the build if a rollout stops the last pod before it starts a new one, and no persistent volume has the map. It changes nothing.
#
# List it under `transformers`, not `components`. It then runs last, and sees the snapshots, `replicas` and your patches in any order.
#
# It judges only the main workload, by what the build renders. It refuses:
#
#   - the strategy Recreate;
#   - a StatefulSet with one replica;
#   - a StatefulSet or DaemonSet whose `maxUnavailable` is 100%, or 5000 and more;
#   - a StatefulSet whose `maxUnavailable` reaches its replicas. Above 32 replicas, that can go unnoticed.
#
# If another workload or an autoscaler keeps a pod running, or you accept the loss, give the main one the label
# `gossip-sidecar/rollouts: unchecked`.
#
# A Deployment passes with any `maxUnavailable`, since the old pod waits for the new one, which starts at the same time. The build does not
# know how many nodes a DaemonSet has, so keep its `maxUnavailable` below that number yourself. A percentage of them is rounded up.
#
# ../helm/templates/_rollouts.tpl has the same rules.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - read.yaml
  - compare.yaml
  - judge.yaml
