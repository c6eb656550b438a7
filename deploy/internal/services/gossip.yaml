# A headless Service: its name resolves to the address of every pod of the group. publishNotReadyAddresses lists pods before they
# are ready. Without that field, the first pods would not find each other. Each would time out and start with a separate map.
#
# On a dual-stack cluster this Service lists one address per pod, of the cluster's primary IP family, which is enough. With
# ipFamilyPolicy: PreferDualStack, every pod would be listed, and contacted, twice.
apiVersion: v1
kind: Service
metadata:
  name: GROUP-gossip
  labels:
    gossip-sidecar/group: GROUP
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    gossip-sidecar/group: GROUP
  ports:
    - name: gossip
      protocol: TCP
      port: 46747
      targetPort: 46747
      # Tells a service mesh not to guess the protocol.
      appProtocol: tcp
