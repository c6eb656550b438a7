# Mounts a group's backups for an hour, to list and fetch them: see "Back up and restore" in docs/OPERATIONS.md.
#
# If the volume's node is tainted, or BusyBox comes from your own registry, add the toleration, or the image and its pull secret. On
# OpenShift, delete runAsUser and runAsGroup.
apiVersion: v1
kind: Pod
metadata:
  name: GROUP-backup-reader
  labels:
    gossip-sidecar/backup-of: GROUP
    sidecar.istio.io/inject: "false"
  annotations:
    linkerd.io/inject: disabled
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  containers:
    - name: reader
      image: busybox:1.37
      # The pod ends by itself, because meanwhile no backup on another node can mount the claim.
      command: [sleep, "3600"]
      workingDir: /backup
      volumeMounts:
        - {name: backup, mountPath: /backup, readOnly: true}
      resources: {requests: {cpu: 5m}, limits: {memory: 32Mi}}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: ["ALL"]}
        seccompProfile: {type: RuntimeDefault}
  volumes:
    - {name: backup, persistentVolumeClaim: {claimName: GROUP-gossip-backup}}
