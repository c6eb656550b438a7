# This patch adds the mirror's two containers. kustomization.yaml gives both the sidecar's image, security context and port.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      initContainers:
        # kustomize moves the containers that a patch names to the front. The sidecar is named here so that it still starts first.
        - name: gossip-sidecar
        # An ordinary init container: later containers do not start until it has written the files.
        - name: gossip-mirror-once
          args: [mirror, files/, /mirror, --once]
          env:
            - name: CLIENT_PORT
          volumeMounts:
            - {name: gossip-mirror, mountPath: /mirror}
          resources:
            requests: {cpu: 5m, memory: 32Mi}
            limits: {memory: 32Mi}
        # Keeps the files up to date. This container has no probes, because while the sidecar is down, the application should keep
        # running with the files that it has.
        - name: gossip-mirror
          restartPolicy: Always
          args: [mirror, files/, /mirror]
          env:
            - name: CLIENT_PORT
          volumeMounts:
            - {name: gossip-mirror, mountPath: /mirror}
          resources:
            # This memory is mostly for the kernel's caches of the files, which are charged to the container that writes the files.
            # Add 6Mi for each MiB by which the sidecar's MAX_VALUE_BYTES exceeds 1MiB.
            requests: {cpu: 5m, memory: 32Mi}
            limits: {memory: 32Mi}
      volumes:
        # The volume is on disk. With medium: Memory, each key would permanently take at least 8 KiB of the memory limit, or 5 KiB
        # with --plain-files: its value in whole pages of 4 KiB, plus 4 KiB for its file and three links, or 1.2 KiB for a plain file.
        - name: gossip-mirror
          emptyDir: {}
