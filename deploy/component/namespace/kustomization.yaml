# Internal. Several components use these transformers. They need a folder, because kustomize lets a component refer to a
# folder outside its own, but not to a single file there.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - transformers.yaml
