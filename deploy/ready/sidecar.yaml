# This patch changes the sidecar that ../component/core adds. The environment variables are in a separate patch, variables.yaml.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels:
        # kustomize updates this label when namePrefix or nameSuffix renames the Service.
        gossip-sidecar/ready-service: GROUP-ready
    spec:
      initContainers:
        - name: gossip-sidecar
          # Behind frozen lists in DNS the sidecar waits for 15 minutes, and that wait would start over if this probe restarted the
          # sidecar. The other probes begin only after this one has succeeded.
          startupProbe:
            periodSeconds: 1
            failureThreshold: 960
