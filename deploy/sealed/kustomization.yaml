# The former name of ../encryption, kept for compatibility.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../encryption]
