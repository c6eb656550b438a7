# Adds the sidecar, and the objects that it needs, to a Deployment of yours. In the kustomization.yaml of your application:
#
#   resources:
#     - deployment.yaml
#   components:
#     - ../gossip-sidecar/deploy/component   # the path to this folder from your kustomization.yaml, or a git URL
#     - ../gossip-sidecar/deploy/ready       # recommended: keeps a roll-out from deleting the last copy of the map
#     - ../gossip-sidecar/deploy/encryption  # recommended for a new group; create its Secret first
#
# ../example is a complete example; docs/KUBERNETES.md shows how to change settings. Then, for a Deployment `shop`:
#
#   kubectl apply -k .
#   kubectl rollout status deployment/shop
#   kubectl exec deployment/shop -c gossip-sidecar -- /gossip-sidecar check
#
# The namespace and all names follow from the Deployment's. Its name becomes a part of a Service's, so it must begin with a letter,
# and have no dot and at most 56 characters; ../README.md has a patch for other names.
#   the Service          shop-gossip, a headless one
#   the label            gossip-sidecar/group: shop, added to the pods; Service, budget and policy select it. Your own labels
#                        and spec.selector, which nobody can change once the Deployment exists, stay as they are.
#   CLUSTER              shop, from the label: only sidecars with the same one talk to each other
#
# Common problems
#   "new root cannot be absolute": write the path relative to your kustomization.yaml.
#   "nothing selected by Deployment": your resources have no Deployment. See ../statefulset and ../daemonset.
#   One Deployment per kustomization: with two, kustomize says "multiple matches for selector Deployment". Give each
#   application a kustomization.yaml of its own.
#   HTTP is on port 4747, not 80: the containers of a pod share their ports, and an application that listens on :80 itself
#   would crash-loop, since the sidecar starts first. sidecar.yaml says how to change it.
#   A budget of your own for the same pods: see pdb.yaml.
#   When you take the component out again, `kubectl apply -k` leaves behind what it added. Delete it by its label:
#     kubectl delete service,poddisruptionbudget,networkpolicy -l gossip-sidecar/group=shop
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - service.yaml
  - pdb.yaml
  - networkpolicy.yaml
patches:
  - path: sidecar.yaml
    target:
      kind: Deployment
# namePrefix and nameSuffix change the Service's name, also in the label by which the sidecar finds it and the budget selects.
configurations:
  - names.yaml
replacements:
  - source:
      kind: Deployment
      fieldPath: metadata.name
    targets:
      - select: {kind: Deployment}
        fieldPaths: [spec.template.metadata.labels.gossip-sidecar/group]
      # Lets a patch target the workload whatever its kind. Not the group's label: overlays delete objects by that one.
      - select: {kind: Deployment}
        fieldPaths: [metadata.labels.gossip-sidecar/workload]
        options: {create: true}
      - select: {kind: Service, name: GROUP-gossip}
        fieldPaths: [metadata.labels.gossip-sidecar/group, spec.selector.gossip-sidecar/group]
      - select: {kind: PodDisruptionBudget, name: GROUP-gossip}
        fieldPaths: [metadata.labels.gossip-sidecar/group, spec.selector.matchLabels.gossip-sidecar/group]
      - select: {kind: NetworkPolicy, name: GROUP-gossip}
        fieldPaths:
          - metadata.labels.gossip-sidecar/group
          - spec.podSelector.matchLabels.gossip-sidecar/group
          - spec.ingress.0.from.0.podSelector.matchLabels.gossip-sidecar/group
          - spec.ingress.0.from.1.podSelector.matchExpressions.0.values.0
  - source:
      kind: Deployment
      fieldPath: metadata.name
    targets:
      - select: {kind: Deployment}
        fieldPaths: [spec.template.metadata.labels.gossip-sidecar/service]
        options: {delimiter: "-", index: 0}
      - select: {kind: PodDisruptionBudget, name: GROUP-gossip}
        fieldPaths: [spec.selector.matchLabels.gossip-sidecar/service]
        options: {delimiter: "-", index: 0}
  # For ./namespace, which removes the annotation again.
  - source:
      kind: Deployment
      fieldPath: metadata.name
    targets:
      - select: {kind: Deployment}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
      - select: {name: GROUP-gossip}
        fieldPaths: [metadata.annotations.gossip-sidecar/place]
        options: {create: true}
  # Rename last, since the rules above select by name.
  - source:
      kind: Deployment
      fieldPath: metadata.name
    targets:
      - select: {name: GROUP-gossip}
        fieldPaths: [metadata.name]
        # Replaces the part before the first hyphen.
        options: {delimiter: "-", index: 0}
# These run after the replacements.
transformers:
  - namespace
