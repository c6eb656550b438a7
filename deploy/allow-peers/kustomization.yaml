# Adds a NetworkPolicy that admits the group's pods and its guests to the sidecar's ports, 46747 and 46748. List it after ../sidecar,
# and only if a NetworkPolicy of yours already restricts the ingress of these pods. A pod that any policy selects admits only what
# its policies list, so alone this policy would close your application's ports.
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - ../component/policy
components:
  - ../component/roles
patches:
  - target: {kind: NetworkPolicy, labelSelector: gossip-sidecar/group=GROUP}
    patch: |-
      # The second rule opens all other ports to everybody.
      - {op: remove, path: /spec/ingress/1}
      # `check --service` asks the other pods on this port.
      - {op: add, path: /spec/ingress/0/ports/-, value: {protocol: TCP, port: 46748}}
transformers:
  - ../component/naming
  - ../component/namespace
