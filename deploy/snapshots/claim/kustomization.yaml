# Keeps the map on a persistent volume that all pods share, so that it also survives when no pod is left. In the kustomization.yaml of
# your application, in place of deploy/snapshots:
#
#   components:
#     - ../gossip-sidecar/deploy/component
#     - ../gossip-sidecar/deploy/ready
#     - ../gossip-sidecar/deploy/snapshots/claim   # before or after ../../encryption
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# For a Deployment `shop` this adds the PersistentVolumeClaim shop-gossip, of the default storage class. One pod writes to it, and
# another takes over when that one goes. The claim is ReadWriteOnce, which means one node: see claim.yaml.
#
# Common problems
#   `check` says snapshot_failing: a new volume often belongs to root, and the sidecar is not root. Set `fsGroup: 65532` in the
#   pod's securityContext. This component does not, since that changes the group of your application's volumes too.
#   Set it before the first roll-out: the kubelet does not apply it to a `local` volume while an older pod has that mounted.
#   Later, `chown 65532` the volume's folder on the node instead, then `kubectl rollout restart`. That keeps the map.
#   `kubectl delete -k` deletes the claim, and with most storage classes the map.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - claim.yaml
components:
  - ../sidecar
patches:
  - target: {kind: Deployment}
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
  - source:
      kind: Deployment
      fieldPath: metadata.name
    targets:
      - select: {kind: PersistentVolumeClaim, name: GROUP-gossip}
        fieldPaths: [metadata.labels.gossip-sidecar/group]
      # For ../../component/namespace, which removes the annotation again.
      - select: {kind: Deployment}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      - select: {kind: PersistentVolumeClaim, name: GROUP-gossip}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      - select: {kind: Deployment}
        fieldPaths: ["spec.template.spec.volumes.[name=gossip-snapshot].persistentVolumeClaim.claimName"]
        # Replaces the part before the first hyphen.
        options: {delimiter: "-", index: 0}
      # Rename last, since the rules above select by name.
      - select: {kind: PersistentVolumeClaim, name: GROUP-gossip}
        fieldPaths: [metadata.name]
        options: {delimiter: "-", index: 0}
# These run after the replacements.
transformers:
  - ../../component/namespace
