# A second headless Service, without publishNotReadyAddresses: its name lists only the pods that are serving. So a new pod that
# reaches nobody can tell whether somebody has the map.
apiVersion: v1
kind: Service
metadata:
  # No longer than GROUP-gossip, so it fits wherever that does.
  name: GROUP-ready
  labels:
    # Not the group's label: overlays rename the first Service by that one.
    gossip-sidecar/ready-of: GROUP
spec:
  clusterIP: None
  selector:
    gossip-sidecar/group: GROUP
  ports:
    - name: gossip
      protocol: TCP
      port: 46747
      targetPort: 46747
      appProtocol: tcp
