# Adds the sidecar, and the objects that it needs, to your Deployment. In the kustomization.yaml of your application:
#
#   resources:
#     - deployment.yaml
#   components:
#     - ../gossip-sidecar/deploy/component   # the path to this folder from your kustomization.yaml, or a git URL
#     - ../gossip-sidecar/deploy/ready       # recommended: keeps a roll-out from deleting the last pod that has the map
#     - ../gossip-sidecar/deploy/encryption  # recommended for a new group; create its Secret first
#
# ../example is a complete example; docs/KUBERNETES.md shows how to change settings. Then, for a Deployment `shop`:
#
#   kubectl apply -k .
#   kubectl rollout status deployment/shop
#   kubectl exec deployment/shop -c gossip-sidecar -- /gossip-sidecar check
#
# The added objects take their namespace and their names from the Deployment. The Deployment's name becomes part of a Service's
# name, so it must begin with a letter, and have no dot and at most 56 characters. ../README.md has a patch for other names.
#   the Service          shop-gossip, a headless Service
#   the label            gossip-sidecar/group: shop, added to the pods. The Service, the PodDisruptionBudget and the NetworkPolicy
#                        select pods by this label. Your own labels and the Deployment's immutable spec.selector stay unchanged.
#   CLUSTER              shop, taken from that label. The sidecar refuses peers with a different CLUSTER.
#
# Common problems
#   "new root cannot be absolute": write the path relative to your kustomization.yaml.
#   "nothing selected by Deployment": your resources have no Deployment. See ../statefulset and ../daemonset.
#   "multiple matches for selector Deployment": the component supports only one Deployment per kustomization. Give each application
#   its own kustomization.yaml.
#   The sidecar serves HTTP on port 4747, not 80. The containers of a pod share their ports, and the sidecar starts first, so an
#   application that listens on port 80 would crash-loop. sidecar.yaml says how to change the port.
#   Evictions fail if you already have a PodDisruptionBudget for the same pods: see pdb.yaml.
#   If you remove the component, `kubectl apply -k` does not delete the objects that the component added. Delete them by label:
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
# If namePrefix or nameSuffix renames the Service, kustomize must also update the label gossip-sidecar/service. The sidecar reads
# the Service's name from that label, and the PodDisruptionBudget selects pods by it.
configurations:
  - names.yaml
replacements:
  - source:
      kind: Deployment
      fieldPath: metadata.name
    targets:
      - select: {kind: Deployment}
        fieldPaths: [spec.template.metadata.labels.gossip-sidecar/group]
      # This label lets a patch target the workload, whatever its kind. The workload must not get the label gossip-sidecar/group
      # instead, because overlays delete objects by that label.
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
  # This annotation marks the objects for the transformers in ./namespace, which remove it afterwards.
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
# kustomize runs transformers after replacements.
transformers:
  - namespace
