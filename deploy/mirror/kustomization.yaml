# Mirrors the keys with the prefix files/ as files in the volume gossip-mirror, for a program that only reads files. In the
# kustomization.yaml of your application:
#
#   components:
#     - ../gossip-sidecar/deploy/sidecar
#     - ../gossip-sidecar/deploy/mirror   # before or after the other optional components
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# Mount the volume in your own container, as docs/KUBERNETES.md shows. ../README.md has the patches for another prefix, and for
# telling your program to reload, by an HTTP request or a signal.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: containers.yaml
    target:
      kind: Deployment
# The mirror's containers copy these fields from the sidecar, because a base may have changed the sidecar's values. After the patch
# above, the sidecar is init container 0, and the mirror's containers are 1 and 2.
replacements:
  - source: {kind: Deployment, fieldPath: spec.template.spec.initContainers.0.image}
    targets:
      - select: {kind: Deployment}
        fieldPaths: [spec.template.spec.initContainers.1.image, spec.template.spec.initContainers.2.image]
        options: {create: true}
  - source: {kind: Deployment, fieldPath: spec.template.spec.initContainers.0.imagePullPolicy}
    targets:
      - select: {kind: Deployment}
        fieldPaths: [spec.template.spec.initContainers.1.imagePullPolicy, spec.template.spec.initContainers.2.imagePullPolicy]
        options: {create: true}
  - source: {kind: Deployment, fieldPath: spec.template.spec.initContainers.0.securityContext}
    targets:
      - select: {kind: Deployment}
        fieldPaths: [spec.template.spec.initContainers.1.securityContext, spec.template.spec.initContainers.2.securityContext]
        options: {create: true}
  - source: {kind: Deployment, fieldPath: "spec.template.spec.initContainers.0.env.[name=CLIENT_PORT]"}
    targets:
      - select: {kind: Deployment}
        fieldPaths: [spec.template.spec.initContainers.1.env.0, spec.template.spec.initContainers.2.env.0]
