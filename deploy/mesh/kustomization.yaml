# For pods in Istio or Linkerd: takes the sidecar's ports out of the mesh. In the kustomization.yaml of your application:
#
#   components:
#     - ../gossip-sidecar/deploy/component
#     - ../gossip-sidecar/deploy/ready
#     - ../gossip-sidecar/deploy/mesh
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A proxy that is an ordinary container starts after the sidecar and stops before it. Through such a proxy a new pod cannot fetch
# the map, and an old one cannot hand over its last writes. The port of the probes is left out too, but Istio sends the probes through
# its proxy all the same. Then a slow init container gets the sidecar restarted, unless you remove the liveness probe with the patch
# in ../README.md.
#
# The mesh no longer encrypts the peer port, so this includes ../encryption: create its Secret first.
#
# Ports that the pod template already excludes are kept. Those that are excluded for a whole mesh or namespace are not: repeat them
# in the template. The annotations follow the documentation of both meshes, and were tested with a mock proxy, not with a real mesh.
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
