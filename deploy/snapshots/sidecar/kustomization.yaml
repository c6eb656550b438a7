# Internal: the part that deploy/snapshots and its variants claim and node share. Each of those components adds its own volume.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: sidecar.yaml
    target: {kind: Deployment, annotationSelector: config.kubernetes.io/path!=bystander}
  # Encryption and snapshots together need more memory than either alone. ../../encryption has the same patch, so the order of the
  # two components does not matter.
  - target: {kind: Deployment, labelSelector: gossip-sidecar/encryption, annotationSelector: config.kubernetes.io/path!=bystander}
    patch: |-
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: any}
      spec:
        template:
          spec:
            initContainers:
              - name: gossip-sidecar
                resources: {requests: {memory: 33Mi}, limits: {memory: 33Mi}}
