# An application that shares a volume with the sidecar. The volume holds the sidecar's Unix socket.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: my-shop
spec:
  replicas: 3
  selector:
    matchLabels:
      app: my-shop
  template:
    metadata:
      labels:
        app: my-shop
    spec:
      securityContext:
        # Members of the sidecar's Unix group may connect to the socket (CLIENT_SOCKET_MODE is 660). If your entrypoint switches
        # users and drops this group, as nginx does, set CLIENT_SOCKET_MODE to "666".
        supplementalGroups: [65532]
      containers:
        - name: my-shop
          image: registry.example.com/my-shop:7
          volumeMounts:
            - {name: gossip-socket, mountPath: /run/gossip}
      volumes:
        - {name: gossip-socket, emptyDir: {}}
