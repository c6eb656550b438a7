# An existing StatefulSet, unchanged.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: my-queue
spec:
  serviceName: my-queue
  replicas: 3
  selector:
    matchLabels:
      app: my-queue
  template:
    metadata:
      labels:
        app: my-queue
    spec:
      containers:
        - name: my-queue
          image: registry.example.com/my-queue:3
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
