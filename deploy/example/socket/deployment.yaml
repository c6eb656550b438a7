# An application that shares a volume with the sidecar, for its socket.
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
        # The sidecar's group, which may connect (CLIENT_SOCKET_MODE is 660). If your entrypoint switches users and drops this
        # group, as nginx does, set the mode to "666".
        supplementalGroups: [65532]
      containers:
        - name: my-shop
          image: registry.example.com/my-shop:7
          volumeMounts:
            - {name: gossip-socket, mountPath: /run/gossip}
      volumes:
        - {name: gossip-socket, emptyDir: {}}
