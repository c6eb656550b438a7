# Adds a NetworkPolicy that admits the group's pods and its guests to the sidecar's ports, 46747 and 46748. List it after ../sidecar,
# and only if a NetworkPolicy of yours already restricts the ingress of these pods. A pod that any policy selects admits only what
# its policies list, so alone this policy would close your application's ports.
#
# After the rollout: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - networkpolicy.yaml
components:
  - ../internal/after-sidecar
transformers:
  - ../internal/naming
  - ../internal/namespace
