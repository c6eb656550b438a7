# Gives no node a second pod of a workload until every node has one. For Deployments and StatefulSets; list it after ../sidecar. It
# does not set `replicas`: docs/EDGE.md does that.
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A node counts even while it is down, cordoned or tainted. So a pod stays Pending rather than join another, and with more replicas
# than usable nodes it stays Pending for good. ../spread only prefers.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../component/after-sidecar
patches:
  # The test always fails, and kustomize prints its path.
  - target: {kind: DaemonSet, labelSelector: gossip-sidecar/workload}
    patch: |-
      - {op: test, path: /a-daemonset-is-spread-already, value: true}

  # With matchLabelKeys, only the pods of one ReplicaSet count. So a roll-out can start a new pod beside each old one.
  - target: {labelSelector: gossip-sidecar/workload}
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            topologySpreadConstraints:
              - maxSkew: 1
                topologyKey: kubernetes.io/hostname
                whenUnsatisfiable: DoNotSchedule
                labelSelector: {matchExpressions: [{key: gossip-sidecar/group, operator: Exists}]}
                matchLabelKeys: [pod-template-hash]

  # A StatefulSet's pods have no such hash, so the pods of all groups would count.
  - target: {kind: StatefulSet, labelSelector: gossip-sidecar/workload}
    patch: |-
      kind: StatefulSet
      metadata: {name: any}
      spec:
        template:
          spec:
            topologySpreadConstraints:
              - {topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, matchLabelKeys: [gossip-sidecar/service]}
