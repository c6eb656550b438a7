# In your own values, all of this goes under the key `gossip-sidecar`. docs/HELM.md has the lines for your templates.

# If false, the includes give nothing.
enabled: true

# The pods with one group share a map. It names the Service (GROUP-gossip), and everything selects by it. If empty, it is made
# of the names of the release and of your chart: `helm install eu ./my-shop` gives eu-my-shop. Changing it starts an empty map.
group: ""

# The namespace of your pods, if it is not the release's. If empty, your chart's own namespaceOverride.
namespaceOverride: ""

# For a subchart that you cannot edit: the paths of its values that take labels, container, volumes and, in a mesh, annotations.
copyTo: {}

image:
  repository: gossip-sidecar
  # If empty, the version of this chart.
  tag: ""
  # Such as sha256:…; it takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent

# The size of the map, such as 16Mi or 16MiB.
maxStoreBytes: 4MiB
# Request and limit. If empty, what a 4MiB map needs with the features below: 31Mi to 38Mi. For other sizes, take it from
# `gossip-sidecar sizing`. `check` says if it is too low.
memory: ""
cpu:
  request: 5m
  # None, since throttling would delay responses. A Guaranteed pod or a quota needs one.
  limit: ""

# Of the sidecar, the mirrors and the test. A field that is "" is left out, as OpenShift needs for both ids. Do not use null: Helm
# may ignore that, depending on its version and on the file that says it.
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
  seccompProfile:
    type: RuntimeDefault

livenessProbe:
  # Turn it off where Istio's proxy is an ordinary container: deploy/README.md.
  enabled: true

readyService:
  # A second Service, GROUP-ready. With it, a roll-out stalls instead of deleting the last copy of the map: docs/KUBERNETES.md.
  # Turn it on, except for a DaemonSet.
  enabled: false

# How long the sidecar may take to get the map. It is raised to 30 more than DNS_CACHE_TIME and READY_TIMEOUT, and to 960 with
# readyService or READY_DNS_NAME.
startupSeconds: 60

ports:
  # The application finds the map at http://localhost:4747/map.
  client: 4747
  # Changing it starts an empty map.
  peer: 46747
  # Probes and metrics.
  health: 46748

encryption:
  enabled: true
  # A Secret with the entry gossip.keys, from `gossip-sidecar keygen`. If empty, GROUP-gossip. The chart never makes one.
  existingSecret: ""
  # accept and send are for switching a group that is running: docs/ENCRYPTION.md.
  mode: require

token:
  # A Secret with the entry `tokens`. With it, the application has to send one of them.
  existingSecret: ""
  # A second such Secret, whose tokens can only read. The mirrors then get no other.
  existingReadSecret: ""

snapshots:
  # An emptyDir in each pod, unless there is a claim: docs/SNAPSHOTS.md says which survives what.
  enabled: false
  claim:
    # One volume for all pods: yours, or a new one called GROUP-gossip, which neither `helm uninstall` nor Argo CD deletes.
    # A new volume often needs `fsGroup: 65532` in the pod's securityContext.
    existing: ""
    create: false
    size: 1Gi
    storageClassName: ""
    # ReadWriteOnce means one node, not one pod.
    accessMode: ReadWriteOnce

# ConfigMaps whose entries are the defaults of keys. Here its entry new-shop is that of flags/new-shop:
#   - {configMap: my-shop-flags, prefix: flags/}
defaults: []

# Key prefixes under which each write and deletion is logged, with its values: docs/OPERATIONS.md. Such as [flags/].
logChanges: []

# Folders that hold the keys under a prefix as files. Your container mounts the volume gossip-mirror, or gossip-mirror-NAME:
#   - {prefix: nginx/}
#   - prefix: tls/
#     name: tls
#     memory: 32Mi         # follows settings.MAX_VALUE_BYTES by default
#     settle: 50ms         # at most 30s
#     plainFiles: true     # for programs that cannot live with links
#     fileMode: "0644"     # by default the runtime's umask decides
#     reload: {url: "http://localhost:9090/-/reload", process: nginx, signal: HUP}    # either or both: docs/HELM.md
#     runAsUser: 101       # that of the process, or the mirror may not signal it
mirror: []

socket:
  # Serves the map at /run/gossip/http.sock instead of the client port. Your container mounts the volume gossip-socket, and the
  # pod needs `supplementalGroups: [65532]`.
  enabled: false

mesh:
  # Takes the sidecar's ports out of Istio and Linkerd. It needs encryption, and the include of gossip-sidecar.annotations.
  enabled: false
  # Those that you exclude already, since the annotations replace yours.
  otherInboundPorts: []
  otherOutboundPorts: []

clusterDomain: cluster.local

monitoring:
  # For the Prometheus operator. The alerts are installed once for each cluster: deploy/monitoring.
  podMonitor: false
  # Those by which your Prometheus selects it.
  labels: {}

networkPolicy:
  enabled: true
  # Your application's TCP ports, for network plugins that ignore ranges: docs/KUBERNETES.md.
  extraPorts: []

podDisruptionBudget:
  # Turn it off for a DaemonSet, and if you have a budget for these pods already.
  enabled: true

helmTest:
  enabled: true
  # Added to the spec of the test's pod, such as tolerations. It gets your chart's imagePullSecrets by itself.
  podSpec: {}

# Any other setting of docs/SETTINGS.md, such as `TOMBSTONE_TTL: 1h`.
settings: {}
