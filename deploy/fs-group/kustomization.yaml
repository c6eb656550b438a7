# Sets `fsGroup: 65532` in the group's pods, unless they have an fsGroup, so that the sidecar can write to a volume that belongs to
# root. List it after ../sidecar.
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# A new fsGroup also becomes the group of the files on your application's volumes. OpenShift assigns an fsGroup, and refuses this one.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../internal/after-sidecar
patches:
  # A temporary annotation tells whether the workload has its own field, since copying a missing field gives null.
  - target: &workloads {labelSelector: gossip-sidecar/workload}
    patch: |-
      - {op: copy, from: /spec/template/spec/securityContext, path: /metadata/annotations/gossip-sidecar~1own}
  - target: &lacking {annotationSelector: gossip-sidecar/own=null}
    patch: |-
      - {op: add, path: /spec/template/spec/securityContext, value: {}}

  - target: *workloads
    patch: |-
      - {op: copy, from: /spec/template/spec/securityContext/fsGroup, path: /metadata/annotations/gossip-sidecar~1own}
  - target: *lacking
    patch: |-
      - {op: add, path: /spec/template/spec/securityContext/fsGroup, value: 65532}

  - target: *workloads
    patch: |-
      - {op: remove, path: /metadata/annotations/gossip-sidecar~1own}
