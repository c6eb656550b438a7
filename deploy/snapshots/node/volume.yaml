# A folder of each node, behind one claim. The volume admits every node, so each pod mounts the folder of the node on which it runs.
# A hostPath in the pod would do the same, but the Pod Security Standard `baseline` forbids that.
#
# With Helm, replace NAMESPACE and GROUP in a copy of this file, apply the copy, and name its claim in snapshots.claim.existing.
#
# Deleting these objects leaves the files on the nodes. A volume whose claim alone was deleted, as with its namespace, stays Released
# until you free it: docs/PROBLEMS.md has the command.
#
# The volume cannot free itself. A manifest that clears claimRef.uid would do so at every apply, and a claim that is in use then turns Lost.
# One without claimRef would offer the map to the claims of other namespaces.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: gossip.NAMESPACE.GROUP
spec:
  local:
    path: /var/lib/gossip-sidecar/NAMESPACE/GROUP
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]
  # No other claim gets this volume, not even one of the same name in another namespace.
  claimRef:
    namespace: "NAMESPACE"
    name: GROUP-gossip-node
  accessModes: [ReadWriteMany]
  persistentVolumeReclaimPolicy: Retain
  # Kubernetes demands a size, but does not enforce it.
  capacity: {storage: 1Gi}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: GROUP-gossip-node
  namespace: "NAMESPACE"
spec:
  # With the default class, a provisioner could make another volume.
  storageClassName: ""
  volumeName: gossip.NAMESPACE.GROUP
  accessModes: [ReadWriteMany]
  resources:
    requests: {storage: 1Gi}
