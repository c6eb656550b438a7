# Asks the scheduler to put the group's pods on different nodes, so that a node's death does not take every copy of the map. For
# Deployments and StatefulSets; list it after ../sidecar.
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# This is only a preference, so no pod ever stays Pending for it. But after a drain, all pods can be on one node until the next
# roll-out. ../one-per-node insists.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../component/after-sidecar
patches:
  # The test always fails, and kustomize prints its path.
  - target: {kind: DaemonSet, labelSelector: gossip-sidecar/workload}
    patch: |-
      - {op: test, path: /a-daemonset-is-spread-already, value: true}

  # With matchLabelKeys, a roll-out spreads the new pods, wherever the old ones are.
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
                whenUnsatisfiable: ScheduleAnyway
                labelSelector: {matchLabels: {gossip-sidecar/group: GROUP}}
                matchLabelKeys: [pod-template-hash]
                # Marks this constraint among the workload's own, for the replacement below.
                gossipTemporary: spread
replacements:
  - source: {kind: MainWorkload, fieldPath: spec.template.metadata.labels.gossip-sidecar/group}
    targets:
      - select: {kind: GroupWorkload}
        fieldPaths: ["spec.template.spec.topologySpreadConstraints.[gossipTemporary=spread].labelSelector.matchLabels.gossip-sidecar/group"]
# kustomize runs transformers after replacements.
transformers:
  - |-
    apiVersion: builtin
    kind: PatchTransformer
    metadata: {name: remove-mark}
    target: {labelSelector: gossip-sidecar/workload}
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            topologySpreadConstraints: [{topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, gossipTemporary: null}]
