# The two Services of a group. ../install gives them their names.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - gossip.yaml
  - ready.yaml
configurations:
  - names.yaml
