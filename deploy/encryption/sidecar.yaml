# This patch turns on encryption in the sidecar that ../component/core adds.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
  labels:
    # Tells ../snapshots how much memory to set.
    gossip-sidecar/encryption: "true"
spec:
  template:
    spec:
      initContainers:
        - name: gossip-sidecar
          env:
            - name: GOSSIP_KEY_FILE
              value: /etc/gossip/gossip.keys
            # The other modes, accept and send, are for turning on encryption in a running group.
            - name: GOSSIP_KEY_MODE
              value: require
          volumeMounts:
            # Mount the whole Secret: Kubernetes does not update a subPath mount when the Secret changes.
            - name: gossip-key
              mountPath: /etc/gossip
              readOnly: true
          resources:
            # gossip-sidecar sizing --max-store-bytes 4MiB --gossip-key-file any
            requests:
              memory: 32Mi
            limits:
              memory: 32Mi
      volumes:
        - name: gossip-key
          secret:
            # Keep the default mode, 0644, since the sidecar is not root. Only the sidecar mounts the volume.
            secretName: GROUP-gossip
