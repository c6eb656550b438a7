# Admits the group's pods and its guests, the Jobs that use the map.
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
        # `check --service` asks the other pods on this port.
        - protocol: TCP
          port: 46748
