# What ../../sidecar and its two other forms do to the workloads that they have labelled with gossip-sidecar/workload.
#
# The steps are transformers, because kustomize runs those after a component's own patches. Transformers that several components use
# need a folder, because a component may refer to a folder outside its own, but not to a single file there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../roles
  - sidecar.yaml
  - names.yaml
  - ../naming
  - ../namespace
