# Serves the map on a Unix socket instead of a port. No port can clash with the application's, and only containers that mount
# the volume can reach the map:
#
#   curl --unix-socket /run/gossip/http.sock http://localhost/map/greeting
#
# Create the key first, as in ../kustomization.yaml.
#
# After the rollout: kubectl exec deployment/my-shop -c gossip-sidecar -- /gossip-sidecar check
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
components:
  - ../../sidecar
  - ../../budget
transformers: [../../check-rollouts]
images:
  - name: gossip-sidecar
    newName: registry.example.com/gossip-sidecar
    newTag: 0.13.0
patches:
  - patch: |
      apiVersion: apps/v1
      kind: Deployment
      metadata: {name: my-shop}
      spec:
        template:
          spec:
            initContainers:
              - name: gossip-sidecar
                env:
                  - {name: CLIENT_SOCKET, value: /run/gossip/http.sock}
                  # The quotes keep YAML from reading off as the boolean false.
                  - {name: CLIENT_PORT, value: "off"}
                volumeMounts:
                  - {name: gossip-socket, mountPath: /run/gossip}
