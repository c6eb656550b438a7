# Saves the map in a folder of each node, /var/lib/gossip-sidecar/NAMESPACE/GROUP, so that the map survives an orderly shutdown of all
# nodes. List it after ../../one-per-node, which only a DaemonSet does without. First make the folders:
# docs/INSTALL.md#two-or-three-nodes. A running site that changes to it from deploy/snapshots keeps its map.
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# Every node must have a pod. A node without one keeps an old file, or none, and the map could start from that file.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - volume.yaml
components:
  - ../sidecar
patches:
  # This changes nothing if the workload has the constraint of one-per-node. Otherwise a constraint without maxSkew goes to the front.
  - target: &scheduled {kind: Deployment|StatefulSet, labelSelector: gossip-sidecar/workload}
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec: {template: {spec: {topologySpreadConstraints: [{topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule}]}}}
  - target: *scheduled
    patch: |-
      - {op: copy, from: /spec/template/spec/topologySpreadConstraints/0/maxSkew, path: /metadata/annotations/gossip-sidecar~1own}
  # The test always fails, and kustomize prints its path.
  - target: {annotationSelector: gossip-sidecar/own=null}
    patch: |-
      - {op: test, path: /snapshots-node-needs-the-component-one-per-node-first, value: true}

  # A volume belongs to no namespace, so only its name and path keep two namespaces apart. Copying a missing namespace gives null.
  - target: &workloads {labelSelector: gossip-sidecar/workload}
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
