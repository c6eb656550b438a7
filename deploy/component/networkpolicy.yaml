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
