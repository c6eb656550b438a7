# Adds a PodDisruptionBudget for the group's pods. List it after ../sidecar, and only if those pods have no budget yet: Kubernetes
# refuses to evict a pod that two budgets select. ../component includes this component.
#
# Omit it for a single replica: the budget then protects nothing, and blocks a node drain while that pod is unready.
#
# After the roll-out: kubectl exec deployment/NAME -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - pdb.yaml
components:
  - ../component/roles
transformers:
  - ../component/naming
  - ../component/namespace
