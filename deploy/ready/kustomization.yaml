# Makes a roll-out stall, instead of deleting the last copy of the map, when the new pods cannot reach the old ones. In the
# kustomization.yaml of your application:
#
#   components:
#     - ../gossip-sidecar/deploy/component
#     - ../gossip-sidecar/deploy/ready   # before or after the other components
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# For a Deployment `shop` this adds the Service shop-ready, names it in READY_DNS_NAME, and lets the startup probe wait for 16 minutes.
# A running group takes it in an ordinary roll-out. docs/KUBERNETES.md says how a stalled roll-out looks, and ../README.md has the
# patches for another name and for a cluster whose domain is not cluster.local.
#
# When you take the component out again: kubectl delete service -l gossip-sidecar/ready-of=shop
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - service.yaml
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment
  - path: variables.yaml
    target:
      kind: Deployment
configurations:
  - names.yaml
replacements:
  # Not the Deployment's name: a base may have changed that, or the label.
  - source:
      kind: Deployment
      fieldPath: spec.template.metadata.labels.gossip-sidecar/group
    targets:
      - select: {kind: Service, name: GROUP-ready}
        fieldPaths: [metadata.labels.gossip-sidecar/ready-of, spec.selector.gossip-sidecar/group]
  - source:
      kind: Deployment
      fieldPath: metadata.name
    targets:
      # For ../component/namespace, which removes the annotation again.
      - select: {kind: Deployment}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      - select: {kind: Service, name: GROUP-ready}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      - select: {kind: Deployment}
        fieldPaths: [spec.template.metadata.labels.gossip-sidecar/ready-service]
        # Replaces the part before the first hyphen.
        options: {delimiter: "-", index: 0}
      # Rename last, since the rules above select by name.
      - select: {kind: Service, name: GROUP-ready}
        fieldPaths: [metadata.name]
        options: {delimiter: "-", index: 0}
# These run after the replacements.
transformers:
  - ../component/namespace
