# For the Prometheus operator. Scrapes every container named gossip-sidecar on the port named `health`. That port serves
# /metrics, /healthz and /readyz, but not the map.
# kube-prometheus-stack ignores this object unless you add its label `release`: see docs/OPERATIONS.md#alerts.
#
# Without the operator, add these annotations to the pod template. Prometheus must be configured to discover pods by annotations, as
# it is in its Helm chart:
#
#   annotations:
#     prometheus.io/scrape: "true"
#     prometheus.io/port: "46748"
#
# That configuration skips pods that are still Pending, so no alert reports a stalled rollout.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: gossip-sidecar
spec:
  # Without this line, only pods in the PodMonitor's own namespace are found.
  namespaceSelector: {any: true}
  selector:
    matchExpressions:
      - key: gossip-sidecar/group
        operator: Exists
  # The alerts tell the groups apart by this label.
  podTargetLabels: [gossip-sidecar/group]
  podMetricsEndpoints:
    - port: health
      interval: 15s
      # Keeps only the sidecar's container, since the application may also have a port named health.
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_container_name], regex: gossip-sidecar}
