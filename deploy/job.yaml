# A Job that writes to the map of the group my-shop. The same pod template serves in a CronJob.
#
#   kubectl apply -f deploy/job.yaml    # with your image, and your group in place of my-shop
#   kubectl wait --for=condition=complete job/my-shop-publish --timeout=120s
#   kubectl exec deployment/my-shop -c gossip-sidecar -- /gossip-sidecar check
#
# Its pod is a guest: its sidecar calls the group, but the Service does not list it. A member would stay in cached DNS answers after
# it has finished, and every write with replicas=all would wait for it.
#
# If the group is in a service mesh, give this pod the annotations of mesh/kustomization.yaml too, or keep the proxy out of it.
apiVersion: batch/v1
kind: Job
metadata:
  name: my-shop-publish
spec:
  template:
    metadata:
      labels:
        # Lets it through the group's network policy. Do not add gossip-sidecar/group.
        gossip-sidecar/guest-of: my-shop
    spec:
      restartPolicy: Never
      containers:
        # Or your own program, which finds the map at http://localhost:4747/map. With replicas=1 the Job succeeds only once a pod of
        # the group has the write.
        - name: publish
          image: registry.example.com/gossip-sidecar:0.5.0
          args: [put, flags/new-shop, "on", --replicas, "1", --wait, 30s, --server, "localhost:4747"]
          securityContext: &restricted
            runAsNonRoot: true
            runAsUser: 65532
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
            seccompProfile:
              type: RuntimeDefault
      initContainers:
        - name: gossip-sidecar
          image: registry.example.com/gossip-sidecar:0.5.0
          restartPolicy: Always
          # No MY_POD_IP: a sidecar that knows its address expects DNS to list it.
          env:
            # Without this, stopping pods may hand the map to the Job, which takes it along.
            - {name: GUEST, value: "true"}
            - {name: CLIENT_PORT, value: "4747"}
            - {name: SERVICE_DNS_NAME, value: my-shop-gossip}
            - {name: CLUSTER, value: my-shop}
            - {name: DNS_CACHE_TIME, value: 30s}
            # As in the group, and so is the memory: a guest fetches the whole map.
            - {name: MAX_STORE_BYTES, value: 4MiB}
            # If the group has a key, uncomment the key lines here and below.
            # - {name: GOSSIP_KEY_FILE, value: /etc/gossip/gossip.keys}
          # volumeMounts:
          #   - {name: gossip-key, mountPath: /etc/gossip, readOnly: true}
          resources:
            requests:
              cpu: 5m
              memory: 32Mi
            limits:
              memory: 32Mi
          startupProbe:
            exec:
              command: ["/gossip-sidecar", "health", "--ready"]
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 60
          securityContext: *restricted
      # volumes:
      #   - {name: gossip-key, secret: {secretName: my-shop-gossip}}
