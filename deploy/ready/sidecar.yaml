# What is changed in the sidecar that ../component adds, apart from the variables in variables.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels:
        # kustomize changes it together with the Service's name (namePrefix, nameSuffix).
        gossip-sidecar/ready-service: GROUP-ready
    spec:
      initContainers:
        - name: gossip-sidecar
          # The sidecar waits for up to 15 minutes, and a restart would begin that wait anew. The other probes start afterwards.
          startupProbe:
            periodSeconds: 1
            failureThreshold: 960
