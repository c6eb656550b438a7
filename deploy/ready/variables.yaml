# A JSON patch, since a merge would put these first: there $(MY_POD_NAMESPACE) is not known yet, and the other variables would lose
# the positions by which overlays address them. The merge of sidecar.yaml has put the sidecar first.
- {op: test, path: /spec/template/spec/initContainers/0/name, value: gossip-sidecar}
- op: add
  path: /spec/template/spec/initContainers/0/env/-
  value:
    name: MY_POD_READY_SERVICE
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['gossip-sidecar/ready-service']
# Fully qualified, with the trailing dot. While no pod is ready, a short name would be passed on to the resolvers outside the cluster,
# and their silence would hold up a first start.
- op: add
  path: /spec/template/spec/initContainers/0/env/-
  value:
    name: READY_DNS_NAME
    value: $(MY_POD_READY_SERVICE).$(MY_POD_NAMESPACE).svc.cluster.local.
