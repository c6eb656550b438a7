# Mirrors the keys with the prefix files/ as files in the volume gossip-mirror, for a program that only reads files. In the
# install's kustomization.yaml:
#
#   components:
#     - ../gossip-sidecar/deploy/sidecar
#     - ../gossip-sidecar/deploy/mirror   # before or after the other optional components
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
#
# Mount the volume in your own container, as docs/RECIPES.md#keys-as-files shows. examples/README.md has the patches for another
# prefix, and for telling your program to reload, by an HTTP request or a signal.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../internal/after-sidecar
patches:
  - path: containers.yaml
    target: &workloads {labelSelector: gossip-sidecar/workload}

  # The mirror's containers copy fields from the sidecar of their own workload, because a base may have changed the sidecar's values.
  # A JSON patch finds CLIENT_PORT only by position, and the sidecar's variables must keep theirs. So make a temporary copy of the
  # sidecar, which the patch above has moved to the front.
  - target: *workloads
    patch: |-
      - {op: copy, from: /spec/template/spec/initContainers/0, path: /spec/template/spec/initContainers/0}
      - {op: replace, path: /spec/template/spec/initContainers/0/name, value: gossip-temporary}

  # Naming the variable moves it to the front.
  - target: *workloads
    patch: |-
      kind: Deployment
      metadata: {name: any}
      spec: {template: {spec: {initContainers: [{name: gossip-temporary, env: [{name: CLIENT_PORT}]}]}}}

  # Without the temporary container, the mirror's containers are 1 and 2.
  - target: *workloads
    patch: |-
      - {op: move, from: /spec/template/spec/initContainers/0, path: /sidecar}

      - {op: copy, from: /sidecar/image, path: /spec/template/spec/initContainers/1/image}
      - {op: copy, from: /sidecar/imagePullPolicy, path: /spec/template/spec/initContainers/1/imagePullPolicy}
      - {op: copy, from: /sidecar/securityContext, path: /spec/template/spec/initContainers/1/securityContext}
      - {op: copy, from: /sidecar/env/0, path: /spec/template/spec/initContainers/1/env/0}
      - {op: remove, path: /spec/template/spec/initContainers/1/env/1}

      - {op: copy, from: /sidecar/image, path: /spec/template/spec/initContainers/2/image}
      - {op: copy, from: /sidecar/imagePullPolicy, path: /spec/template/spec/initContainers/2/imagePullPolicy}
      - {op: copy, from: /sidecar/securityContext, path: /spec/template/spec/initContainers/2/securityContext}
      - {op: copy, from: /sidecar/env/0, path: /spec/template/spec/initContainers/2/env/0}
      - {op: remove, path: /spec/template/spec/initContainers/2/env/1}

      - {op: remove, path: /sidecar}
