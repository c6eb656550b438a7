"""Tests the image in docker, with the security context and the limits of k8s-deploy.yaml.

TEST_IMAGE is the image's tag, and with "-minimal" added, that of the minimal program's. Nothing is pulled.
Requires root, a local docker engine with BuildKit, compose and containerd's ctr, node and go.

The tests that are not marked `alone` mostly wait, to see that a pod stays unready, and measure neither time nor memory.
"""
