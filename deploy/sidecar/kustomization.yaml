# Adds the sidecar to your Deployment, with its two Services and a preference for a node for each pod. It adds no NetworkPolicy, so yours
# work as before. List it in a kustomization of its own, around your application's, as docs/INSTALL.md shows.
#
# For a Deployment `shop`, create the encryption key first, with a different key in each namespace:
#
#   head -c 32 /dev/urandom | base64 | kubectl create secret generic shop-gossip --from-file=gossip.keys=/dev/stdin
#   kubectl apply -k .
#   kubectl rollout status deployment/shop
#   kubectl exec deployment/shop -c gossip-sidecar -- /gossip-sidecar check
#
# A group that already runs without a key needs three rollouts: see docs/internals/MANIFESTS.md#give-a-running-group-a-key.
#
# The added objects take their namespace and their names from the Deployment. The Deployment's name becomes part of a Service's
# name, so it must begin with a letter, and have no dot and at most 56 characters. For other names, see
# docs/internals/MANIFESTS.md#other-names-for-the-services.
#   the Services         shop-gossip and shop-ready, both headless
#   the label            gossip-sidecar/group: shop, added to the pods. The added objects select pods by this label. Your own labels
#                        and the Deployment's immutable spec.selector stay unchanged.
#   CLUSTER              shop, taken from that label. The sidecar refuses peers with a different CLUSTER.
#
# A StatefulSet and a DaemonSet have their own form of this component, so that a database beside your Deployment needs no label to be
# left alone. All other components are the same for every kind.
#
# Common problems
#   "new root cannot be absolute": write the path relative to your kustomization.yaml.
#   "nothing selected by MainWorkload": your resources have no Deployment (see ../statefulset/sidecar and ../daemonset/sidecar), or you
#   list ../only-labelled and no workload has the role `main`.
#   "multiple matches for selector MainWorkload": your resources have several Deployments. Give the role `main` to only one of them, and
#   list ../only-labelled first.
#   The sidecar serves HTTP on port 4747, not 80. The containers of a pod share their ports, and the sidecar starts first, so an
#   application that listens on port 80 would crash-loop. ../internal/install/sidecar.yaml says how to change the port.
#   If you remove a component, `kubectl apply -k` does not delete the objects that the component added: docs/INSTALL.md#remove-it.
#
# This component has a variant for each kind of workload, because kustomize cannot say "the Deployment, or else the StatefulSet". With one
# for all, every application with a database beside it would need ../only-labelled.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../internal/services
patches:
  - target: {kind: Deployment, annotationSelector: config.kubernetes.io/path!=bystander}
    patch: "{kind: any, metadata: {name: any, labels: {gossip-sidecar/workload: GROUP}}}"
transformers:
  - ../internal/install
  - ../internal/spread
