# An existing DaemonSet, unchanged.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: my-agent
spec:
  selector:
    matchLabels:
      app: my-agent
  # The new pod of a node takes the map before the old one ends. Not with hostNetwork or a hostPort: both pods would need the port.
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
