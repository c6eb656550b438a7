# A daily backup of a group. Without kustomize, apply a copy of this file, with your group's name for GROUP and your image of the sidecar.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: GROUP-gossip-backup
  labels:
    # Not gossip-sidecar/group, by which overlays patch the snapshots' claim.
    gossip-sidecar/backup-of: GROUP
  annotations:
    # Removing the component must not delete the backups.
    argocd.argoproj.io/sync-options: Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      # A run needs room for 15 files, each about as large as the map.
      storage: 1Gi
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: GROUP-gossip-backup
  labels:
    gossip-sidecar/backup-of: GROUP
spec:
  # A cluster that is off at this time makes up for the run when it is back.
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # Ends a Job whose pod never starts, which would hold up all later runs.
      activeDeadlineSeconds: 3600
      backoffLimit: 2
      # Only the export is tried again. Each retry of a failed upload would push out one more backup.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: {containerName: keep, operator: NotIn, values: [0]}
      template:
        metadata:
          labels:
            # The pod is a guest, as in ../job.yaml.
            gossip-sidecar/guest-of: GROUP
            gossip-sidecar/guest-service: GROUP-gossip
            # A mesh's proxy could keep the Job from ending, and the group's peer port is outside the mesh.
            sidecar.istio.io/inject: "false"
          annotations:
            linkerd.io/inject: disabled
            kubectl.kubernetes.io/default-container: export
        spec:
          restartPolicy: Never
          # Unlike the Job's deadline, this one leaves the pod and its logs.
          activeDeadlineSeconds: 900
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            # A new volume belongs to root. The policy keeps the kubelet from opening earlier backups to the group.
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          initContainers:
            - name: gossip-sidecar
              image: gossip-sidecar:0.11.0
              imagePullPolicy: IfNotPresent
              restartPolicy: Always
              env:
                - {name: GUEST, value: "true"}
                - {name: CLIENT_PORT, value: "4747"}
                - {name: PEER_PORT, value: "46747"}
                - name: CLUSTER
                  valueFrom: {fieldRef: {fieldPath: "metadata.labels['gossip-sidecar/guest-of']"}}
                - name: SERVICE_DNS_NAME
                  valueFrom: {fieldRef: {fieldPath: "metadata.labels['gossip-sidecar/guest-service']"}}
                - {name: DNS_CACHE_TIME, value: 30s}
                - {name: GOSSIP_KEY_FILE, value: /etc/gossip/gossip.keys}
                # Far more than the group's own limit, so that enlarging the map needs no change here. The pod takes only the memory
                # that the map needs.
                - {name: MAX_STORE_BYTES, value: 256MiB}
                # After this time the export starts even without the map, so that it can fail and say why.
                - {name: READY_TIMEOUT, value: 2m}
                - {name: MY_JOB_NAME, valueFrom: {fieldRef: {fieldPath: "metadata.labels['batch.kubernetes.io/job-name']"}}}
                # With this, the sidecar refuses a copy of the group in another namespace.
                - {name: MY_POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
              volumeMounts:
                - {name: gossip-key, mountPath: /etc/gossip, readOnly: true}
              resources: {requests: {cpu: 5m, memory: 32Mi}, limits: {memory: 512Mi}}
              startupProbe:
                exec:
                  command: ["/gossip-sidecar", "health", "--ready"]
                periodSeconds: 1
                timeoutSeconds: 2
                failureThreshold: 900
              securityContext: &restricted
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: ["ALL"]}
            - name: export
              image: gossip-sidecar:0.11.0
              imagePullPolicy: IfNotPresent
              # Each pod has a file of its own, because a Job that is started by hand ignores concurrencyPolicy.
              args: [export, --no-defaults, --output, /backup/.new-$(POD), --server, "127.0.0.1:4747"]
              env:
                - &pod {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
              volumeMounts:
                - {name: backup, mountPath: /backup}
              resources: {requests: {cpu: 5m, memory: 16Mi}, limits: {memory: 128Mi}}
              terminationMessagePolicy: FallbackToLogsOnError
              securityContext: *restricted
          containers:
            - name: keep
              image: busybox:1.37
              workingDir: /backup
              env:
                - *pod
                - {name: KEEP, value: "14"}
                # A shell command, which finds the new backup's name in $FILE.
                - {name: UPLOAD, value: ""}
              # The script has no variable in braces, which Flux would substitute.
              command:
                - sh
                - -ec
                - |
                  if [ ! -s ".new-$POD" ]; then
                    rm -f ".new-$POD"
                    echo "no backup was made, because the map is empty" >&2
                    exit 1
                  fi

                  # A serial number orders the files, since the clock may be wrong.
                  newest_first() { ls | grep '^[0-9]*_.*Z\.ndjson$' | sort -rn; }
                  serial=$(expr "0$(newest_first | sed 's/_.*//; q')" + 1)
                  export FILE="$(printf %05d "$serial")_$(date -u +%FT%H%MZ).ndjson"
                  mv ".new-$POD" "$FILE"
                  sync .
                  echo "saved $(wc -l <"$FILE") keys as $FILE"

                  surplus=$(newest_first | grep -vx "$FILE" | tail -n "+$KEEP")
                  rm -f $surplus
                  # Runs that were killed leave such files.
                  find . -maxdepth 1 '(' -name '.new-*' -o -name '.gossip-sidecar-*' ')' -mmin +120 -exec rm -f {} +

                  eval "$UPLOAD"
              volumeMounts:
                - {name: backup, mountPath: /backup}
              resources: {requests: {cpu: 5m, memory: 16Mi}, limits: {memory: 128Mi}}
              terminationMessagePolicy: FallbackToLogsOnError
              securityContext: *restricted
          volumes:
            - {name: gossip-key, secret: {secretName: GROUP-gossip}}
            - {name: backup, persistentVolumeClaim: {claimName: GROUP-gossip-backup}}
