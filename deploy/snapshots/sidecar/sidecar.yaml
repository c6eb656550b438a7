# This patch turns on snapshots in the sidecar that ../../component/core adds.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
  labels:
    # Tells ../../encryption how much memory to set.
    gossip-sidecar/snapshots: "true"
spec:
  template:
    spec:
      initContainers:
        - name: gossip-sidecar
          env:
            - name: SNAPSHOT_FILE
              value: /snapshot/map
          volumeMounts:
            # Mount a folder, not a file: the sidecar keeps other files beside the snapshot.
            - name: gossip-snapshot
              mountPath: /snapshot
          resources:
            # gossip-sidecar sizing --max-store-bytes 4MiB --snapshot-file any
            requests:
              memory: 32Mi
            limits:
              memory: 32Mi
