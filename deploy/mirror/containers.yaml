# What is added beside the sidecar. kustomization.yaml gives both containers the sidecar's image, security context and port.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        # kustomize puts the containers that a patch names first, and the sidecar must stay ahead of these two.
        - name: gossip-sidecar
        # An ordinary init container: nothing after it starts until the files are there.
        - name: gossip-mirror-once
          args: [mirror, files/, /mirror, --once]
          env:
            - name: CLIENT_PORT
          volumeMounts:
            - {name: gossip-mirror, mountPath: /mirror}
          resources:
            requests: {cpu: 5m, memory: 32Mi}
            limits: {memory: 32Mi}
        # Keeps them up to date. It has no probes: while the sidecar is away, the application is best served by the last files.
        - name: gossip-mirror
          restartPolicy: Always
          args: [mirror, files/, /mirror]
          env:
            - name: CLIENT_PORT
          volumeMounts:
            - {name: gossip-mirror, mountPath: /mirror}
          resources:
            # Mostly for the kernel's caches of the files, which are charged to the container that writes them. Add 6Mi for each
            # MiB by which the sidecar's MAX_VALUE_BYTES exceeds 1MiB.
            requests: {cpu: 5m, memory: 32Mi}
            limits: {memory: 32Mi}
      volumes:
        # On disk: in memory, each file would take at least 4 KiB of the limit for good.
        - name: gossip-mirror
          emptyDir: {}
