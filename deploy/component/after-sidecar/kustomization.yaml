# Internal: for the components that find the group's workloads by their label, and so would do nothing if listed before ../../sidecar.
# This replacement changes nothing, but fails with "nothing selected by MainWorkload" unless the sidecar is there already.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
replacements:
  - source: {kind: MainWorkload, fieldPath: metadata.labels.gossip-sidecar/workload}
    targets:
      - select: {kind: MainWorkload}
        fieldPaths: [metadata.labels.gossip-sidecar/workload]
