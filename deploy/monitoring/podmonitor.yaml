# For the Prometheus operator: scrapes every container named gossip-sidecar on the port that the manifests call `health`, or
# `metrics` where an older one of yours does. It serves /metrics, /healthz and /readyz, and nothing of the map.
#
# Without the operator, Prometheus finds the pods by annotations of the pod template, if it is configured for them as its Helm chart is:
#
#   annotations:
#     prometheus.io/scrape: "true"
#     prometheus.io/port: "46748"
#
# That configuration skips pods that are still Pending, so no alert tells of a stalled roll-out.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: gossip-sidecar
spec:
  # Without it, only pods in the PodMonitor's own namespace are found.
  namespaceSelector: {any: true}
  selector:
    matchExpressions:
      - key: gossip-sidecar/group
        operator: Exists
  # The alerts tell the groups apart by it.
  podTargetLabels: [gossip-sidecar/group]
  podMetricsEndpoints:
    - port: health
      interval: 15s
      # The application may have ports of these names too.
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_container_name], regex: gossip-sidecar}
    - port: metrics
      interval: 15s
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_container_name], regex: gossip-sidecar}
