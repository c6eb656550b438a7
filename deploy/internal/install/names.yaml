# Replaces the placeholder GROUP in the workloads and in the ready Service. ../naming does that for the gossip Service.
apiVersion: builtin
kind: ReplacementTransformer
metadata: {name: name-the-group}
replacements:
  - source: {kind: MainWorkload, fieldPath: metadata.name}
    targets:
      # The workloads must not get the label gossip-sidecar/group themselves, because overlays delete objects by that label.
      - select: {kind: GroupWorkload}
        fieldPaths:
          - metadata.labels.gossip-sidecar/workload
          - spec.template.metadata.labels.gossip-sidecar/group
      - select: {kind: GroupWorkload}
        fieldPaths:
          - spec.template.metadata.labels.gossip-sidecar/service
          - spec.template.metadata.labels.gossip-sidecar/ready-service
          - spec.template.spec.volumes.[name=gossip-key].secret.secretName
        options: &before-the-hyphen {delimiter: "-", index: 0}

      - select: &ready {labelSelector: gossip-sidecar/ready-of=GROUP}
        fieldPaths: [metadata.name]
        options: *before-the-hyphen
      # This annotation marks the Service for the transformers in ../namespace, which remove it afterwards.
      - select: *ready
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      # The label comes last, since the rules above select by it.
      - select: *ready
        fieldPaths: [spec.selector.gossip-sidecar/group, metadata.labels.gossip-sidecar/ready-of]
