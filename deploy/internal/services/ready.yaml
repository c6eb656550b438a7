# The ready Service is headless too, and lists only ready pods. A new pod waits until it has copied the map from one of them, so a
# rollout stalls instead of deleting the last pod that has the map.
apiVersion: v1
kind: Service
metadata:
  # This name is shorter than GROUP-gossip, so it is within the length limit whenever that name is.
  name: GROUP-ready
  labels:
    # This Service must not have the label gossip-sidecar/group, because overlays use that label to rename the gossip Service.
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
