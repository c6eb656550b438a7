apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: GROUP-gossip
  labels:
    gossip-sidecar/group: GROUP
  annotations:
    # Removing the component or the application must not delete the map. Argo CD heeds Helm's annotation too.
    argocd.argoproj.io/sync-options: Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
    helm.sh/resource-policy: keep
spec:
  # ReadWriteOnce means one node, not one pod: all pods must run on the node that has the volume. For pods on several nodes, patch
  # the claim before it is created: set ReadWriteMany, and a storageClassName that supports that mode.
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      # Twice the map's size is enough, but many provisioners create no volume smaller than 1Gi.
      storage: 1Gi
