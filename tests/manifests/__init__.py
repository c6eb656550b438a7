"""k8s-deploy.yaml and deploy/ against the Kubernetes schemas, and in the kustomizations that users write. No cluster is needed."""
