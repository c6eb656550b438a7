apiVersion: v2
type: library
name: gossip-sidecar
description: Adds a key-value map, replicated by gossip, to the pods of your chart
version: 0.13.0
appVersion: 0.13.0
keywords: [sidecar, key-value, gossip, feature-flags]
annotations:
  licenses: MIT
