# What is added to the Deployment. Needs Kubernetes 1.29 or later (native sidecars).
#
# Nothing is set for the pod as a whole: runAsNonRoot there would keep an image from starting that runs as root, and the
# sidecar needs neither a sysctl nor a service account. Its own container has all that it needs.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    metadata:
      labels:
        gossip-sidecar/group: GROUP
        # kustomize changes it together with the Service's name (namePrefix, nameSuffix).
        gossip-sidecar/service: GROUP-gossip
    spec:
      initContainers:
        # A native sidecar: with restartPolicy Always it starts before the application, runs beside it and stops after it.
        - name: gossip-sidecar
          image: gossip-sidecar:0.5.0
          imagePullPolicy: IfNotPresent
          restartPolicy: Always
          # Keeps the probes' port open if your overlay sets METRICS_BIND to another address.
          args: ["--metrics-bind=$(METRICS_BIND),[::]:46748,0.0.0.0:46748"]
          ports:
            # Informational; the sidecar listens on PEER_PORT.
            - name: gossip
              protocol: TCP
              containerPort: 46747
            - name: health
              protocol: TCP
              containerPort: 46748
          # JSON patches address these by position, so new ones go last.
          env:
            # The map is at http://localhost:4747/map. Neither 80 nor 8080, where applications listen; whatever you choose
            # must be free in the pod. Below 1024 the pod needs the sysctl net.ipv4.ip_unprivileged_port_start=0.
            - name: CLIENT_PORT
              value: "4747"
            # Peers connect to it directly, so it must be the same on all pods, also during a rolling update.
            - name: PEER_PORT
              value: "46747"
            # Peers with another value are refused, in case a pod's address is reused by another application.
            - name: CLUSTER
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['gossip-sidecar/group']
            - name: MY_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: MY_POD_SERVICE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['gossip-sidecar/service']
            - name: MY_POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # A plain value, so that an overlay can name another Service.
            - name: GOSSIP_SERVICE
              value: $(MY_POD_SERVICE)
            # Fully qualified, with the trailing dot: 2 DNS queries per look-up instead of 8. Change cluster.local if your
            # cluster's domain is another.
            - name: SERVICE_DNS_NAME
              value: $(GOSSIP_SERVICE).$(MY_POD_NAMESPACE).svc.cluster.local.
            # Serves probes and metrics, but not the map. Periodic exec probes would use ten times the CPU of the idle sidecar.
            - name: METRICS_BIND
              value: "[::]:46748,0.0.0.0:46748"
            # The memory limit below follows from this and MAX_VALUE_BYTES: gossip-sidecar sizing --max-store-bytes 4MiB
            - name: MAX_STORE_BYTES
              value: 4MiB
            - name: MY_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # How old DNS's answers can be. A pod that DNS does not list waits that long, and 5 s more, before it serves alone. The
            # startup probe must allow for it.
            - name: DNS_CACHE_TIME
              value: 30s
            # To survive a reboot of all nodes, add the component ../snapshots.
          resources:
            requests:
              cpu: 5m
              memory: 31Mi
            # No CPU limit: throttling would delay responses, and the sidecar uses next to no CPU.
            limits:
              memory: 31Mi
          # The application starts once this succeeds: when the map has arrived, or after at most 35 s without peers.
          # It runs only during startup, so exec is cheap here.
          startupProbe:
            exec:
              command: ["/gossip-sidecar", "health", "--ready"]
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet: {path: /readyz, port: 46748}
            periodSeconds: 5
            timeoutSeconds: 2
            failureThreshold: 2
          # Not /readyz: a sidecar that has lost its peers must not be restarted, or its copy of the map is lost too.
          livenessProbe:
            httpGet: {path: /healthz, port: 46748}
            periodSeconds: 10
            timeoutSeconds: 3
            failureThreshold: 3
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: ["ALL"]
            seccompProfile:
              type: RuntimeDefault
