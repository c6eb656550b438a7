# The optional components find the group's workloads by their label, and so would do nothing if listed before ../../sidecar. This
# replacement changes nothing, but fails unless the sidecar is there already.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
replacements:
  - source:
      kind: MainWorkload
      fieldPath: metadata.labels.gossip-sidecar/workload
      # No label has this delimiter. kustomize prints it if there is not exactly one main workload.
      options: {delimiter: "This component needs one group. List it after sidecar, statefulset/sidecar or daemonset/sidecar"}
    targets:
      - select: {kind: MainWorkload}
        fieldPaths: [metadata.labels.gossip-sidecar/workload]
