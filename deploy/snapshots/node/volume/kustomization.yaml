# Internal: deploy/snapshots/node without its demand for one-per-node, which a DaemonSet does not need.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - volume.yaml
components:
  - ../../../component/roles
  - ../../sidecar
patches:
  # A volume belongs to no namespace, so only its name and path keep two namespaces apart. Copying a missing namespace gives null.
  - target: &workloads {kind: Deployment, annotationSelector: config.kubernetes.io/path!=bystander}
    patch: |-
      - {op: copy, from: /metadata/namespace, path: /metadata/annotations/gossip-sidecar~1own}
  - target: {annotationSelector: gossip-sidecar/own=null}
    patch: |-
      - {op: test, path: /snapshots-node-needs-a-namespace-in-the-applications-kustomization, value: true}
  - target: *workloads
    patch: |-
      - {op: remove, path: /metadata/annotations/gossip-sidecar~1own}

  - target: *workloads
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            volumes:
              - name: gossip-snapshot
                persistentVolumeClaim:
                  claimName: GROUP-gossip-node
replacements:
  - source: {kind: MainWorkload, fieldPath: metadata.name}
    targets:
      - select: {kind: GroupWorkload}
        fieldPaths: ["spec.template.spec.volumes.[name=gossip-snapshot].persistentVolumeClaim.claimName"]
        options: &first {delimiter: "-", index: 0}
      - select: &volume {kind: PersistentVolume, name: gossip.NAMESPACE.GROUP}
        fieldPaths: [spec.claimRef.name]
        options: *first
      - select: *volume
        fieldPaths: [spec.local.path]
        options: {delimiter: /, index: 5}
  - source: {kind: MainWorkload, fieldPath: metadata.namespace}
    targets:
      - select: *volume
        fieldPaths: [spec.claimRef.namespace]
      - select: *volume
        fieldPaths: [spec.local.path]
        options: {delimiter: /, index: 4}
      - select: &claim {kind: PersistentVolumeClaim, name: GROUP-gossip-node}
        fieldPaths: [metadata.namespace]
      - select: *claim
        fieldPaths: [spec.volumeName]
        options: {delimiter: ., index: 1}
  - source: {kind: MainWorkload, fieldPath: metadata.name}
    targets:
      - select: *claim
        fieldPaths: [spec.volumeName]
        options: {delimiter: ., index: 2}

  # Rename last, since the rules above select by name.
  - source: {kind: PersistentVolumeClaim, name: GROUP-gossip-node, fieldPath: spec.volumeName}
    targets:
      - select: *volume
        fieldPaths: [metadata.name]
  - source: {kind: MainWorkload, fieldPath: metadata.name}
    targets:
      - select: *claim
        fieldPaths: [metadata.name]
        options: *first
