# For pods in Istio or Linkerd: excludes the sidecar's ports from the mesh. In the install's kustomization.yaml:
#
#   components:
#     - ../gossip-sidecar/deploy/sidecar
#     - ../gossip-sidecar/deploy/mesh
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# If the mesh's proxy runs as an ordinary container, it starts after the sidecar and stops before the sidecar. Through such a proxy,
# a new pod could not copy the map, and an old pod could not hand over its last writes.
# The probes' port is excluded too, but Istio still sends the probes through its proxy. So once a slow init container delays such a
# proxy by 20 s, the liveness probe fails, and Kubernetes restarts the sidecar. docs/PLATFORMS.md has a patch that removes the probe.
#
# The mesh does not encrypt an excluded port, so only the group's key protects this traffic.
#
# Ports that your pod template already excludes stay excluded. But the annotations override exclusions for a whole mesh or
# namespace, so repeat those ports in the pod template. The annotations follow the documentation of both meshes, and were tested
# with a mock proxy, not with a real mesh.
#
# Without kustomize, add "46747,46748" to the four annotations of the pod template that are listed below.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../internal/after-sidecar
patches:
  - target: &workloads {labelSelector: gossip-sidecar/workload}
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          metadata:
            annotations:
              gossip-sidecar/unmeshed-ports: "46747,46748"
  # Each workload has lists of its own, or none, and a selector cannot see the pods' annotations. So those annotations stand in for the
  # workload's labels until restore-labels.yaml runs.
  - target: *workloads
    patch: |-
      - {op: move, from: /metadata/labels, path: /ownLabels}
      - {op: copy, from: /spec/template/metadata/annotations, path: /metadata/labels}
replacements:
  - source: {kind: MainWorkload, fieldPath: spec.template.metadata.annotations.gossip-sidecar/unmeshed-ports}
    targets:
      # A list "5432" becomes "46747,46748,5432", and a missing one "46747,46748,".
      - select: {kind: GroupWorkload}
        fieldPaths:
          - &istio-in spec.template.metadata.annotations.[traffic.sidecar.istio.io/excludeInboundPorts]
          - &istio-out spec.template.metadata.annotations.[traffic.sidecar.istio.io/excludeOutboundPorts]
          - &linkerd-in spec.template.metadata.annotations.[config.linkerd.io/skip-inbound-ports]
          - &linkerd-out spec.template.metadata.annotations.[config.linkerd.io/skip-outbound-ports]
        options: {create: true, delimiter: ",", index: -1}
      # A list must not end with a comma. So overwrite each list, unless the workload had that list (KEY) with a port in it (KEY!=).
      - select: {kind: GroupWorkload}
        reject: [{labelSelector: "traffic.sidecar.istio.io/excludeInboundPorts,traffic.sidecar.istio.io/excludeInboundPorts!="}]
        fieldPaths: [*istio-in]
      - select: {kind: GroupWorkload}
        reject: [{labelSelector: "traffic.sidecar.istio.io/excludeOutboundPorts,traffic.sidecar.istio.io/excludeOutboundPorts!="}]
        fieldPaths: [*istio-out]
      - select: {kind: GroupWorkload}
        reject: [{labelSelector: "config.linkerd.io/skip-inbound-ports,config.linkerd.io/skip-inbound-ports!="}]
        fieldPaths: [*linkerd-in]
      - select: {kind: GroupWorkload}
        reject: [{labelSelector: "config.linkerd.io/skip-outbound-ports,config.linkerd.io/skip-outbound-ports!="}]
        fieldPaths: [*linkerd-out]
# kustomize runs transformers after replacements.
transformers:
  - restore-labels.yaml
