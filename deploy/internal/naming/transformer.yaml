# Replaces the placeholder GROUP in the gossip Service, the budget, the policy or the claim that a component has just added.
#
# The objects are selected by their label, not by their name. kustomize remembers the former name of an object that a JSON patch has
# changed, and would rename that object again.
apiVersion: builtin
kind: ReplacementTransformer
metadata: {name: name-objects}
replacements:
  - source: {kind: MainWorkload, fieldPath: metadata.name}
    targets:
      - select: {labelSelector: gossip-sidecar/group=GROUP}
        fieldPaths: [metadata.name]
        # Replaces the part before the first hyphen.
        options: {delimiter: "-", index: 0}
      # This annotation marks the objects for the transformers in ../namespace, which remove it afterwards.
      - select: {labelSelector: gossip-sidecar/group=GROUP}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      - select: {kind: GroupWorkload}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
  # The selectors come from the pods' labels, not from the workload's name, because a base may have changed either of them.
  - source: {kind: MainWorkload, fieldPath: spec.template.metadata.labels.gossip-sidecar/service}
    targets:
      - select: {kind: PodDisruptionBudget, labelSelector: gossip-sidecar/group=GROUP}
        fieldPaths: [spec.selector.matchLabels.gossip-sidecar/service]
  - source: {kind: MainWorkload, fieldPath: spec.template.metadata.labels.gossip-sidecar/group}
    targets:
      - select: {kind: Service, labelSelector: gossip-sidecar/group=GROUP}
        fieldPaths: [spec.selector.gossip-sidecar/group]
      - select: {kind: PodDisruptionBudget, labelSelector: gossip-sidecar/group=GROUP}
        fieldPaths: [spec.selector.matchLabels.gossip-sidecar/group]
      - select: {kind: NetworkPolicy, labelSelector: gossip-sidecar/group=GROUP}
        fieldPaths:
          - spec.podSelector.matchLabels.gossip-sidecar/group
          - spec.ingress.0.from.0.podSelector.matchLabels.gossip-sidecar/group
          - spec.ingress.0.from.1.podSelector.matchExpressions.0.values.0
      # The label comes last, since the rules above select by it.
      - select: {labelSelector: gossip-sidecar/group=GROUP}
        fieldPaths: [metadata.labels.gossip-sidecar/group]
