# Saves the map in a folder of each node, /var/lib/gossip-sidecar/NAMESPACE/GROUP, so that the map survives an orderly shutdown of all
# nodes. List it in place of deploy/snapshots, after ../../one-per-node. docs/EDGE.md has the steps, the first of which makes the folders.
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# Every node must have a pod. A node without one keeps an old file, or none, and the map could start from that file.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - volume
patches:
  # This changes nothing if the workload has the constraint of one-per-node. Otherwise a constraint without maxSkew goes to the front.
  - target: &workloads {labelSelector: gossip-sidecar/workload}
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec: {template: {spec: {topologySpreadConstraints: [{topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule}]}}}
  - target: *workloads
    patch: |-
      - {op: copy, from: /spec/template/spec/topologySpreadConstraints/0/maxSkew, path: /metadata/annotations/gossip-sidecar~1own}

  # The test always fails, and kustomize prints its path.
  - target: {annotationSelector: gossip-sidecar/own=null}
    patch: |-
      - {op: test, path: /snapshots-node-needs-the-component-one-per-node-first, value: true}
  - target: *workloads
    patch: |-
      - {op: remove, path: /metadata/annotations/gossip-sidecar~1own}
