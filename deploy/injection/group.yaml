# What the injected sidecars of one group need besides the container: two headless Services, a disruption budget and a network
# policy. Put the group's name, which is the value of the label gossip-sidecar/group, in place of GROUP:
#
#   sed s/GROUP/my-shop/ deploy/injection/group.yaml | kubectl apply -n NAMESPACE -f -
#
# They outlive the Deployment. To delete them:
#
#   kubectl delete service,pdb,networkpolicy -l gossip-sidecar/group=my-shop
#   kubectl delete service -l gossip-sidecar/ready-of=my-shop
---
# A headless Service: its name resolves to the address of every pod of the group. publishNotReadyAddresses lists pods before
# they are ready. Without it the first pods would not find each other, and would give up waiting, each with a map of its own.
#
# On a dual-stack cluster this lists one address per pod, of the cluster's first family, and that is enough: with
# ipFamilyPolicy: PreferDualStack every pod would be listed, and contacted, twice.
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
# A second headless Service, without publishNotReadyAddresses: its name lists only the pods that are serving. So a new pod that
# reaches nobody can tell whether somebody has the map.
apiVersion: v1
kind: Service
metadata:
  # No longer than GROUP-gossip, so it fits wherever that does.
  name: GROUP-ready
  labels:
    # Not the group's label: overlays rename the first Service by that one.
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
# While nodes are drained, pods stop one at a time, so that each can hand its writes to others.
#
# If you have a budget for these pods already, delete this one from the file before you apply it: with two that select the same
# pod, evictions fail ("This pod has more than one PodDisruptionBudget, which the eviction subresource does not support").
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
    # A Job's pod with the group's label would forbid every eviction for as long as it exists.
    matchExpressions:
      - {key: batch.kubernetes.io/job-name, operator: DoesNotExist}
---
# Only the group's pods and guests may reach the peer port. A policy denies whatever it does not list, so this one lists all other
# ports too, to leave them as open as they were. If another policy of yours selects these pods, what it denies is open again
# through this one: then delete the second rule, and keep the first. It takes effect only with a network plugin that enforces
# policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: GROUP-gossip
  labels:
    gossip-sidecar/group: GROUP
spec:
  podSelector:
    matchLabels:
      gossip-sidecar/group: GROUP
  policyTypes: ["Ingress"]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              gossip-sidecar/group: GROUP
        # Jobs that write to the map, as in deploy/job.yaml. Not matchLabels, to which kustomize adds labels that the Jobs lack.
        - podSelector:
            matchExpressions:
              - {key: gossip-sidecar/guest-of, operator: In, values: [GROUP]}
      ports:
        - protocol: TCP
          port: 46747
    - ports:
        # Common ports are listed singly, since some network plugins read only the first port of a range. If your
        # application serves another, add it, or leave this policy out: docs/KUBERNETES.md.
        - {protocol: TCP, port: 80}
        - {protocol: TCP, port: 443}
        - {protocol: TCP, port: 3000}
        - {protocol: TCP, port: 5000}
        - {protocol: TCP, port: 8000}
        - {protocol: TCP, port: 8080}
        - {protocol: TCP, port: 8443}
        - {protocol: TCP, port: 9090}
        - {protocol: TCP, port: 9464}
        - {protocol: TCP, port: 46748}
        - protocol: TCP
          port: 1
          endPort: 46746
        - protocol: TCP
          port: 46748
          endPort: 65535
        - protocol: UDP
          port: 1
          endPort: 65535
        - protocol: SCTP
          port: 1
          endPort: 65535
