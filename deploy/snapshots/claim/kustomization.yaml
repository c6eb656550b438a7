# Saves the map on a persistent volume that all pods share, so that the map survives even when no pod is left. In the
# install's kustomization.yaml, in place of deploy/snapshots:
#
#   components:
#     - ../gossip-sidecar/deploy/sidecar
#     - ../gossip-sidecar/deploy/snapshots/claim
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# For a Deployment `shop`, this component adds the PersistentVolumeClaim shop-gossip, of the default storage class. One pod writes
# to the volume, and another takes over when that pod stops. The claim is ReadWriteOnce, so all pods must run on one node: see
# claim.yaml.
#
# Common problems
#   `check` reports snapshot_failing: a new volume often belongs to root, and the sidecar does not run as root. Add ../../fs-group.
#   It is a separate component, since fsGroup also changes the group that owns your application's volumes.
#   Add it before the first rollout: the kubelet does not apply fsGroup to a `local` volume that an older pod still has mounted. If
#   pods are already running, `chown 65532` the volume's folder on the node instead, and then run `kubectl rollout restart`. The map
#   survives this repair.
#   `kubectl delete -k` deletes the claim. Most storage classes then delete the volume, and the map is lost.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - claim.yaml
components:
  - ../sidecar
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
                persistentVolumeClaim:
                  claimName: GROUP-gossip
replacements:
  - source: {kind: MainWorkload, fieldPath: metadata.name}
    targets:
      - select: {kind: GroupWorkload}
        fieldPaths: ["spec.template.spec.volumes.[name=gossip-snapshot].persistentVolumeClaim.claimName"]
        # Replaces the part before the first hyphen.
        options: {delimiter: "-", index: 0}
transformers:
  - ../../internal/naming
  - ../../internal/namespace
