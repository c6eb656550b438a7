# Gives no node a second pod of a workload until every node has one. For Deployments and StatefulSets; list it after ../sidecar. It
# does not set `replicas`: docs/INSTALL.md does that.
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A node counts even while it is down or cordoned, so that a drain does not leave two copies of the map on one node. The drained pod
# stays Pending instead. Kubernetes cannot tell such a node from one that is tainted for good, as a control plane often is. So with more
# replicas than usable nodes, exclude that node by the patch in docs/INSTALL.md, or a pod stays Pending for ever.
# `kubectl describe nodes | grep -E '^(Name|Taints):'` shows the taints.
#
# Like any topologySpreadConstraint, this one turns off the scheduler's own spreading over zones.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../internal/after-sidecar
patches:
  # The test always fails, and kustomize prints its path.
  - target: {kind: DaemonSet, labelSelector: gossip-sidecar/workload}
    patch: |-
      - {op: test, path: /remove-the-component-one-per-node-because-a-daemonset-is-spread-already, value: true}

  # With matchLabelKeys, only the pods of one ReplicaSet count. So a rollout can start a new pod beside each old one.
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

  # `kubectl apply` would merge the workload's own preference for the same key into the rule above, which says more anyway.
  # kustomize merges constraints by topologyKey and whenUnsatisfiable, and puts a new one at the front.
  - target: {labelSelector: gossip-sidecar/workload}
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            topologySpreadConstraints: [{topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, $patch: delete}]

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
