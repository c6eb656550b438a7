# Internal: the NetworkPolicy of ../../component, from which ../../allow-peers makes its own.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - networkpolicy.yaml
