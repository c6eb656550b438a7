# Alert rules for Prometheus. With the Prometheus operator, put `groups` under the spec of a PrometheusRule.
# kube-prometheus-stack ignores that object unless you add its label `release`: see docs/METRICS.md.
# `promtool test rules deploy/monitoring/alerts-test.yaml` tests that each alert fires when it should, and only then.
# If a central Prometheus monitors several sites, the label `cluster` tells them apart. Series without that label count as one site.
groups:
  - name: gossip-sidecar
    rules:
      - alert: GossipSidecarProblem
        expr: gossip_sidecar_problem == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} has the problem {{ $labels.name }}"
          description: Run `gossip-sidecar check` in the pod to read what was seen and what to do.
      # gossip_sidecar_group is the pod label gossip-sidecar/group: see podmonitor.yaml. A group of one pod raises no alert.
      - alert: GossipSidecarAlone
        expr: >-
          gossip_sidecar_peers == 0
          and on (cluster, namespace, gossip_sidecar_group) count by (cluster, namespace, gossip_sidecar_group) (gossip_sidecar_peers) > 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} knows no other pod, though its group has others"
          description: Its writes stay with it. SERVICE_DNS_NAME may be wrong, or the Service selects other pods; its log says which look-up fails.
      - alert: GossipSidecarPeersOutOfReach
        expr: gossip_sidecar_peers_failing > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} cannot reach {{ $value }} of its peers"
          description: A network policy, a partition, or another cluster at that address; its log names the peers and the reason.
      # This alert does not use gossip_sidecar_peers_agreeing. Under steady writes, every exchange with a peer finds a new write, so
      # that gauge is 0 even in a healthy group. The range [2m] must cover several scrapes and several times SYNC_INTERVAL.
      - alert: GossipSidecarCutOff
        expr: >-
          gossip_sidecar_peers > 0
          and ignoring (opened_by, outcome)
          increase(gossip_sidecar_exchanges_total{opened_by="this", outcome="completed"}[2m]) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.pod }} has completed no exchange with a peer for 5 minutes"
          description: It serves an old map, and its writes stay with it. Its log names the peers and the reason.
      - alert: GossipSidecarSlowPropagation
        expr: >-
          histogram_quantile(0.99, sum by (cluster, le) (rate(gossip_sidecar_propagation_delay_seconds_bucket[5m]))) > 2.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: one write in a hundred takes {{ $value | humanizeDuration }} to arrive
          description: Overloaded pods, a slow network, or clocks that differ (gossip_sidecar_clock_offset_max_seconds).
      - alert: GossipSidecarStoreNearlyFull
        expr: gossip_sidecar_store_bytes / gossip_sidecar_store_max_bytes > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: the map of {{ $labels.pod }} uses {{ $value | humanizePercentage }} of MAX_STORE_BYTES
          description: Writes that make it larger will get 507. Raise it together with the memory limit, or delete large values. Deletions count too, until TOMBSTONE_TTL has passed.
      - alert: GossipSidecarNotReady
        expr: gossip_sidecar_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} is not ready"
          description: It has not caught up with a peer since its start, or it drains and does not end.
      - alert: GossipSidecarClockOff
        expr: gossip_sidecar_clock_offset_max_seconds > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: clocks differ by {{ $value | humanizeDuration }}
          description: The pod whose clock is ahead wins concurrent writes.
      - alert: GossipSidecarSecretFileInvalid
        expr: increase(gossip_sidecar_secret_file_failures_total[2m]) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} cannot use a file of keys or tokens as it is now"
          description: It goes on with what the file said before, and would not start again. Its log says what is wrong with the file.
      - alert: GossipSidecarPanicked
        expr: increase(gossip_sidecar_panics_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} caught a panic"
          description: That is a bug. It went on; its log has the place.
