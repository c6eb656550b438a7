# The fields that refer to a Service by name, which kustomize updates if namePrefix or nameSuffix renames the Service.
#
# A path here cannot select one environment variable of one container, so each Service's name is kept in a pod label. An annotation
# would not do: any JSON patch that adds /spec/template/metadata/annotations would overwrite it.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - {kind: Deployment, path: spec/template/metadata/labels/gossip-sidecar\/service}
      - {kind: StatefulSet, path: spec/template/metadata/labels/gossip-sidecar\/service}
      - {kind: DaemonSet, path: spec/template/metadata/labels/gossip-sidecar\/service}
      - {kind: PodDisruptionBudget, path: spec/selector/matchLabels/gossip-sidecar\/service}
      - {kind: CronJob, path: spec/jobTemplate/spec/template/metadata/labels/gossip-sidecar\/guest-service}
      - {kind: Deployment, path: spec/template/metadata/labels/gossip-sidecar\/ready-service}
      - {kind: StatefulSet, path: spec/template/metadata/labels/gossip-sidecar\/ready-service}
      - {kind: DaemonSet, path: spec/template/metadata/labels/gossip-sidecar\/ready-service}
