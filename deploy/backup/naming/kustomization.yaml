# Internal: gives the CronJobs and their claim the group's names, image and key.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../internal/after-sidecar
# Names and images come from the workload's pod, because a base may have changed them.
replacements:
  # For the patches of ../kustomization.yaml.
  - source: {kind: MainWorkload, fieldPath: spec.template.spec}
    targets:
      - select: &cronjob {kind: CronJob, labelSelector: gossip-sidecar/backup-of=GROUP}
        fieldPaths: [mainPod]
        options: {create: true}
  - source: {kind: MainWorkload, fieldPath: "spec.template.spec.initContainers.[name=gossip-sidecar].image"}
    targets:
      - select: *cronjob
        fieldPaths:
          - spec.jobTemplate.spec.template.spec.initContainers.0.image
          - spec.jobTemplate.spec.template.spec.containers.0.image
  - source: {kind: MainWorkload, fieldPath: "spec.template.spec.initContainers.[name=gossip-sidecar].imagePullPolicy"}
    targets:
      - select: *cronjob
        fieldPaths:
          - spec.jobTemplate.spec.template.spec.initContainers.0.imagePullPolicy
          - spec.jobTemplate.spec.template.spec.containers.0.imagePullPolicy
  - source: {kind: MainWorkload, fieldPath: "spec.template.spec.initContainers.[name=gossip-sidecar].env.[name=PEER_PORT]"}
    targets:
      - select: *cronjob
        fieldPaths: ["spec.jobTemplate.spec.template.spec.initContainers.0.env.[name=PEER_PORT]"]
  - source: {kind: MainWorkload, fieldPath: "spec.template.spec.volumes.[name=gossip-key]"}
    targets:
      - select: *cronjob
        fieldPaths: ["spec.jobTemplate.spec.template.spec.volumes.[name=gossip-key]"]
  - source: {kind: MainWorkload, fieldPath: spec.template.metadata.labels.gossip-sidecar/service}
    targets:
      - select: *cronjob
        fieldPaths: [spec.jobTemplate.spec.template.metadata.labels.gossip-sidecar/guest-service]
  - source: {kind: MainWorkload, fieldPath: spec.template.metadata.labels.gossip-sidecar/group}
    targets:
      - select: *cronjob
        fieldPaths: [spec.jobTemplate.spec.template.metadata.labels.gossip-sidecar/guest-of]
  - source: {kind: MainWorkload, fieldPath: metadata.name}
    targets:
      - select: *cronjob
        fieldPaths: ["spec.jobTemplate.spec.template.spec.volumes.[name=backup].persistentVolumeClaim.claimName"]
        # Replaces the part before the first hyphen.
        options: {delimiter: "-", index: 0}
      - select: &all {labelSelector: gossip-sidecar/backup-of=GROUP}
        fieldPaths: [metadata.name]
        options: {delimiter: "-", index: 0}
      # This annotation marks the objects for ../kustomization.yaml. The transformers in ../../internal/namespace remove it.
      - select: *all
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      - select: {kind: GroupWorkload}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      # The label comes last, since the rules above select by it.
      - select: *all
        fieldPaths: [metadata.labels.gossip-sidecar/backup-of]
