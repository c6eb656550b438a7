# An existing Deployment, unchanged: an image that runs as root and listens on port 80 itself.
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
      initContainers:
        - name: migrate
          image: registry.example.com/my-shop:7
          command: ["/migrate"]
      containers:
        - name: my-shop
          image: registry.example.com/my-shop:7
          ports:
            - containerPort: 80
          env:
            - name: MAP_URL
              value: http://localhost:4747/map
