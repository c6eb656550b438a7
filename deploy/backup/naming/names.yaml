# The field that refers to the gossip Service by name, as in ../../component/core/names.yaml.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - {kind: CronJob, path: spec/jobTemplate/spec/template/metadata/labels/gossip-sidecar\/guest-service}
