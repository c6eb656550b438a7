# This is a JSON patch, because a strategic merge patch would put the added variables first. There, $(MY_POD_NAMESPACE) is not
# defined yet, and the other variables would move from the positions by which overlays address them.
# The sidecar is init container 0, because the patch sidecar.yaml has moved it to the front.
- {op: test, path: /spec/template/spec/initContainers/0/name, value: gossip-sidecar}
- op: add
  path: /spec/template/spec/initContainers/0/env/-
  value:
    name: MY_POD_READY_SERVICE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['gossip-sidecar/ready-service']
# Keep the name fully qualified, with the trailing dot. While no pod is ready, a query for a short name would be forwarded to
# resolvers outside the cluster. If those did not answer, the group's first pods would never start.
- op: add
  path: /spec/template/spec/initContainers/0/env/-
  value:
    name: READY_DNS_NAME
    value: $(MY_POD_READY_SERVICE).$(MY_POD_NAMESPACE).svc.cluster.local.
