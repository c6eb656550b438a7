apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: GROUP-gossip
  labels:
    gossip-sidecar/group: GROUP
  annotations:
    # Reverting the commit that added the claim must not delete the map.
    argocd.argoproj.io/sync-options: Prune=false
spec:
  # ReadWriteOnce means one node, not one pod: all pods must run on the node that has the volume. For pods on several nodes, patch
  # in ReadWriteMany and a storageClassName that offers it, before the claim is created.
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      # Twice the map's size is enough, but many provisioners make nothing smaller than this.
      storage: 1Gi
