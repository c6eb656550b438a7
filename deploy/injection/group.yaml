# The objects that each group of injected sidecars needs: two headless Services and a PodDisruptionBudget. policy.yaml says how to
# create the group's key. Replace GROUP with the group's name, which is the value of the label gossip-sidecar/group:
#
#   sed s/GROUP/my-shop/ deploy/injection/group.yaml | kubectl apply -n NAMESPACE -f -
#
# If a NetworkPolicy of yours already restricts these pods, let them reach each other on 46747 and 46748: see
# docs/INSTALL.md#network-policies.
#
# Deleting the Deployment leaves these objects and the key behind. To delete them:
#
#   kubectl delete service,pdb -l gossip-sidecar/group=my-shop
#   kubectl delete service -l gossip-sidecar/ready-of=my-shop
#   kubectl delete secret my-shop-gossip
---
# A headless Service: its name resolves to the address of every pod of the group. publishNotReadyAddresses lists pods before they
# are ready. Without that field, the first pods would not find each other. Each would time out and start with a separate map.
#
# On a dual-stack cluster this Service lists one address per pod, of the cluster's primary IP family, which is enough. With
# ipFamilyPolicy: PreferDualStack, every pod would be listed, and contacted, twice.
apiVersion: v1
kind: Service
metadata:
  name: GROUP-gossip
  labels:
    gossip-sidecar/group: GROUP
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    gossip-sidecar/group: GROUP
  ports:
    - name: gossip
      protocol: TCP
      port: 46747
      targetPort: 46747
      # Tells a service mesh not to guess the protocol.
      appProtocol: tcp
---
# The ready Service is headless too, and lists only ready pods. A new pod waits until it has copied the map from one of them, so a
# rollout stalls instead of deleting the last pod that has the map.
apiVersion: v1
kind: Service
metadata:
  # This name is shorter than GROUP-gossip, so it is within the length limit whenever that name is.
  name: GROUP-ready
  labels:
    # This Service must not have the label gossip-sidecar/group, because overlays use that label to rename the gossip Service.
    gossip-sidecar/ready-of: GROUP
spec:
  clusterIP: None
  selector:
    gossip-sidecar/group: GROUP
  ports:
    - name: gossip
      protocol: TCP
      port: 46747
      targetPort: 46747
      appProtocol: tcp
---
# A node drain evicts only one pod at a time, so that each pod can hand its writes to the others.
#
# If you already have a PodDisruptionBudget for these pods, delete this one from the file before you apply the file. If two budgets
# select the same pod, evictions fail ("This pod has more than one PodDisruptionBudget, which the eviction subresource does not
# support").
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: GROUP-gossip
  labels:
    gossip-sidecar/group: GROUP
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      gossip-sidecar/group: GROUP
    # Excludes the pods of Jobs and DaemonSets. Such a pod with the group's label would block every eviction for as long as it exists.
    matchExpressions:
      - {key: batch.kubernetes.io/job-name, operator: DoesNotExist}
      - {key: pod-template-generation, operator: DoesNotExist}
