# For pods in Istio or Linkerd: excludes the sidecar's ports from the mesh. In the kustomization.yaml of your application:
#
#   components:
#     - ../gossip-sidecar/deploy/sidecar
#     - ../gossip-sidecar/deploy/mesh
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# If the mesh's proxy runs as an ordinary container, it starts after the sidecar and stops before the sidecar. Through such a proxy,
# a new pod could not copy the map, and an old pod could not hand over its last writes.
# The probes' port is excluded too, but Istio still sends the probes through its proxy. So while a slow init container delays such a
# proxy, the sidecar's liveness probe fails, and Kubernetes restarts the sidecar. ../README.md has a patch that removes the probe.
#
# The mesh does not encrypt an excluded port, so this component includes ../encryption. Create the key's Secret first.
#
# Ports that your pod template already excludes stay excluded. But the annotations override exclusions for a whole mesh or
# namespace, so repeat those ports in the pod template. The annotations follow the documentation of both meshes, and were tested
# with a mock proxy, not with a real mesh.
#
# Without kustomize, add "46747,46748" to the four annotations of the pod template that are listed below.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../encryption
patches:
  - target: {kind: Deployment}
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          metadata:
            annotations:
              gossip-sidecar/unmeshed-ports: "46747,46748"
replacements:
  # A list "5432" becomes "46747,46748,5432", and a missing one "46747,46748,".
  - source: {kind: Deployment, fieldPath: spec.template.metadata.annotations.gossip-sidecar/unmeshed-ports}
    targets:
      - select: {kind: Deployment}
        fieldPaths: &lists
          - spec.template.metadata.annotations.[traffic.sidecar.istio.io/excludeInboundPorts]
          - spec.template.metadata.annotations.[traffic.sidecar.istio.io/excludeOutboundPorts]
          - spec.template.metadata.annotations.[config.linkerd.io/skip-inbound-ports]
          - spec.template.metadata.annotations.[config.linkerd.io/skip-outbound-ports]
        options: {create: true, delimiter: ",", index: -1}
  # A list must not end with a comma. So append ",," and any word, and keep what comes before the first ",,".
  - source: {kind: Deployment, fieldPath: kind}
    targets:
      - select: {kind: Deployment}
        fieldPaths: *lists
        options: {delimiter: ",,", index: 1}
  - source:
      kind: Deployment
      fieldPath: &istio-in spec.template.metadata.annotations.[traffic.sidecar.istio.io/excludeInboundPorts]
      options: {delimiter: ",,", index: 0}
    targets: [{select: {kind: Deployment}, fieldPaths: [*istio-in]}]
  - source:
      kind: Deployment
      fieldPath: &istio-out spec.template.metadata.annotations.[traffic.sidecar.istio.io/excludeOutboundPorts]
      options: {delimiter: ",,", index: 0}
    targets: [{select: {kind: Deployment}, fieldPaths: [*istio-out]}]
  - source:
      kind: Deployment
      fieldPath: &linkerd-in spec.template.metadata.annotations.[config.linkerd.io/skip-inbound-ports]
      options: {delimiter: ",,", index: 0}
    targets: [{select: {kind: Deployment}, fieldPaths: [*linkerd-in]}]
  - source:
      kind: Deployment
      fieldPath: &linkerd-out spec.template.metadata.annotations.[config.linkerd.io/skip-outbound-ports]
      options: {delimiter: ",,", index: 0}
    targets: [{select: {kind: Deployment}, fieldPaths: [*linkerd-out]}]
