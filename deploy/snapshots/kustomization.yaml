# Saves the map in an emptyDir of each pod, so that the map survives a power cut of all nodes. This is for a site that cannot make the
# folders of ./node. In the install's kustomization.yaml:
#
#   components:
#     - ../gossip-sidecar/deploy/sidecar
#     - ../gossip-sidecar/deploy/tolerate-outages
#     - ../gossip-sidecar/deploy/snapshots
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# An emptyDir is deleted with its pod. So the map is lost if you scale to zero, or if the kubelets shut all nodes down gracefully, as
# Talos does by default. Without ../tolerate-outages, it is also lost in a power cut of more than six minutes.
# With an emptyDir, `kubectl drain` needs --delete-emptydir-data, and the Cluster Autoscaler an annotation. See
# docs/PLATFORMS.md#autoscalers-and-argo-rollouts.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - sidecar
patches:
  - target: {labelSelector: gossip-sidecar/workload}
    patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            volumes:
              - name: gossip-snapshot
                emptyDir: {}
