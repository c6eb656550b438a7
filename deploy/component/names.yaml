# The fields that refer to the Service by name.
nameReference:
  - kind: Service
    version: v1
    fieldSpecs:
      - {kind: Deployment, path: spec/template/spec/initContainers/env/value}
      - {kind: StatefulSet, path: spec/template/spec/initContainers/env/value}
      - {kind: DaemonSet, path: spec/template/spec/initContainers/env/value}
