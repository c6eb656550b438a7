# Finds a maxUnavailable that reaches the replicas. A selector compares a field only with a constant. So each row asks whether
# replicas <= its number <= maxUnavailable, which is exact up to 32 replicas.
#
# The List has a file of its own, since kustomize moves its items behind the other documents of a file.
apiVersion: v1
kind: List
items:
  - &row
    apiVersion: builtin
    kind: PatchTransformer
    metadata: {name: up-to-2}
    target: {annotationSelector: "gossip-count>1,gossip-replicas<3"}
    patch: |-
      - {op: add, path: /metadata/annotations/gossip-unavailable, value: all}
  - {<<: *row, metadata: {name: up-to-3}, target: {annotationSelector: "gossip-count>2,gossip-replicas<4"}}
  - {<<: *row, metadata: {name: up-to-4}, target: {annotationSelector: "gossip-count>3,gossip-replicas<5"}}
  - {<<: *row, metadata: {name: up-to-5}, target: {annotationSelector: "gossip-count>4,gossip-replicas<6"}}
  - {<<: *row, metadata: {name: up-to-6}, target: {annotationSelector: "gossip-count>5,gossip-replicas<7"}}
  - {<<: *row, metadata: {name: up-to-7}, target: {annotationSelector: "gossip-count>6,gossip-replicas<8"}}
  - {<<: *row, metadata: {name: up-to-8}, target: {annotationSelector: "gossip-count>7,gossip-replicas<9"}}
  - {<<: *row, metadata: {name: up-to-9}, target: {annotationSelector: "gossip-count>8,gossip-replicas<10"}}
  - {<<: *row, metadata: {name: up-to-10}, target: {annotationSelector: "gossip-count>9,gossip-replicas<11"}}
  - {<<: *row, metadata: {name: up-to-11}, target: {annotationSelector: "gossip-count>10,gossip-replicas<12"}}
  - {<<: *row, metadata: {name: up-to-12}, target: {annotationSelector: "gossip-count>11,gossip-replicas<13"}}
  - {<<: *row, metadata: {name: up-to-13}, target: {annotationSelector: "gossip-count>12,gossip-replicas<14"}}
  - {<<: *row, metadata: {name: up-to-14}, target: {annotationSelector: "gossip-count>13,gossip-replicas<15"}}
  - {<<: *row, metadata: {name: up-to-15}, target: {annotationSelector: "gossip-count>14,gossip-replicas<16"}}
  - {<<: *row, metadata: {name: up-to-16}, target: {annotationSelector: "gossip-count>15,gossip-replicas<17"}}
  - {<<: *row, metadata: {name: up-to-17}, target: {annotationSelector: "gossip-count>16,gossip-replicas<18"}}
  - {<<: *row, metadata: {name: up-to-18}, target: {annotationSelector: "gossip-count>17,gossip-replicas<19"}}
  - {<<: *row, metadata: {name: up-to-19}, target: {annotationSelector: "gossip-count>18,gossip-replicas<20"}}
  - {<<: *row, metadata: {name: up-to-20}, target: {annotationSelector: "gossip-count>19,gossip-replicas<21"}}
  - {<<: *row, metadata: {name: up-to-21}, target: {annotationSelector: "gossip-count>20,gossip-replicas<22"}}
  - {<<: *row, metadata: {name: up-to-22}, target: {annotationSelector: "gossip-count>21,gossip-replicas<23"}}
  - {<<: *row, metadata: {name: up-to-23}, target: {annotationSelector: "gossip-count>22,gossip-replicas<24"}}
  - {<<: *row, metadata: {name: up-to-24}, target: {annotationSelector: "gossip-count>23,gossip-replicas<25"}}
  - {<<: *row, metadata: {name: up-to-25}, target: {annotationSelector: "gossip-count>24,gossip-replicas<26"}}
  - {<<: *row, metadata: {name: up-to-26}, target: {annotationSelector: "gossip-count>25,gossip-replicas<27"}}
  - {<<: *row, metadata: {name: up-to-27}, target: {annotationSelector: "gossip-count>26,gossip-replicas<28"}}
  - {<<: *row, metadata: {name: up-to-28}, target: {annotationSelector: "gossip-count>27,gossip-replicas<29"}}
  - {<<: *row, metadata: {name: up-to-29}, target: {annotationSelector: "gossip-count>28,gossip-replicas<30"}}
  - {<<: *row, metadata: {name: up-to-30}, target: {annotationSelector: "gossip-count>29,gossip-replicas<31"}}
  - {<<: *row, metadata: {name: up-to-31}, target: {annotationSelector: "gossip-count>30,gossip-replicas<32"}}
  - {<<: *row, metadata: {name: up-to-32}, target: {annotationSelector: "gossip-count>31,gossip-replicas<33"}}
  - {<<: *row, metadata: {name: up-to-40}, target: {annotationSelector: "gossip-count>39,gossip-replicas<41"}}
  - {<<: *row, metadata: {name: up-to-50}, target: {annotationSelector: "gossip-count>49,gossip-replicas<51"}}
  - {<<: *row, metadata: {name: up-to-64}, target: {annotationSelector: "gossip-count>63,gossip-replicas<65"}}
  - {<<: *row, metadata: {name: up-to-100}, target: {annotationSelector: "gossip-count>99,gossip-replicas<101"}}
  - {<<: *row, metadata: {name: up-to-1000}, target: {annotationSelector: "gossip-count>999,gossip-replicas<1001"}}
