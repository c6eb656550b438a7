"""Tests gossip-sidecar-minimal as processes. Most faults here are those that tiny_http and ToSocketAddrs leave to their users.

Each test has a network of its own, which requires root, ip and mount.
"""
