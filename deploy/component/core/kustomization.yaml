# Internal: the sidecar and its headless Service, which every install has. Nothing here guards the peer port.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - service.yaml
components:
  - ../roles
patches:
  - path: sidecar.yaml
    target: {kind: Deployment, annotationSelector: config.kubernetes.io/path!=bystander}
# If namePrefix or nameSuffix renames the Service, kustomize must also update the label gossip-sidecar/service. The sidecar reads
# the Service's name from that label, and the PodDisruptionBudget selects pods by it.
configurations:
  - names.yaml
replacements:
  - source:
      kind: MainWorkload
      fieldPath: metadata.name
    targets:
      - select: {kind: GroupWorkload}
        fieldPaths: [spec.template.metadata.labels.gossip-sidecar/group]
      - select: {kind: GroupWorkload}
        fieldPaths: [spec.template.metadata.labels.gossip-sidecar/service]
        # Replaces the part before the first hyphen.
        options: {delimiter: "-", index: 0}
      # This label lets a patch target the group's workloads, whatever their kind. They must not get the label gossip-sidecar/group
      # instead, because overlays delete objects by that label.
      - select: {kind: GroupWorkload}
        fieldPaths: [metadata.labels.gossip-sidecar/workload]
        options: {create: true}
# kustomize runs transformers after replacements.
transformers:
  - ../naming
  - ../namespace
