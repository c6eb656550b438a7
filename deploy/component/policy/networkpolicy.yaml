# Only the group's pods and its guests (Jobs that write to the map) may reach the peer port. A NetworkPolicy denies whatever it does
# not list, so this policy also lists all other ports, to keep them open. It takes effect only with a network plugin that enforces
# policies.
# If a NetworkPolicy of yours already restricts these pods, delete the second ingress rule below, and keep the first. Policies add
# up, so the second rule would reopen the ports that your policy closes.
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
        # Jobs that write to the map, as in deploy/job.yaml. This selector avoids matchLabels, because kustomize would add labels
        # there that the Jobs lack.
        - podSelector:
            matchExpressions:
              - {key: gossip-sidecar/guest-of, operator: In, values: [GROUP]}
      ports:
        - protocol: TCP
          port: 46747
    - ports:
        # Common ports are listed one by one, since some network plugins read only the first port of a range. If your application
        # listens on another port, add that port, or omit this policy: see deploy/README.md.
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
