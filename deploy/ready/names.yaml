# The field that refers to the ready Service by name, as in ../component/core/names.yaml.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - {kind: Deployment, path: spec/template/metadata/labels/gossip-sidecar\/ready-service}
      - {kind: StatefulSet, path: spec/template/metadata/labels/gossip-sidecar\/ready-service}
