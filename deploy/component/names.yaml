# The fields that refer to the Service by name. A path cannot single out one variable of one container, so the name is kept in a
# label of the pods. An annotation would be lost to each JSON patch that adds /spec/template/metadata/annotations.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - {kind: Deployment, path: spec/template/metadata/labels/gossip-sidecar\/service}
      - {kind: StatefulSet, path: spec/template/metadata/labels/gossip-sidecar\/service}
      - {kind: DaemonSet, path: spec/template/metadata/labels/gossip-sidecar\/service}
      - {kind: PodDisruptionBudget, path: spec/selector/matchLabels/gossip-sidecar\/service}
