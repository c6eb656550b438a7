# An existing DaemonSet, unchanged.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: my-agent
spec:
  selector:
    matchLabels:
      app: my-agent
  # On each node, the new pod copies the map before the old pod stops. This does not work with hostNetwork or a hostPort, because
  # both pods would need the same port.
  updateStrategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app: my-agent
    spec:
      containers:
        - name: my-agent
          image: registry.example.com/my-agent:3
