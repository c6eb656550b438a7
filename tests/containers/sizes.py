"""The sizes of a pod's map and of an image."""

import json
import re

import pytest
from harness import IMAGE

from .pod import docker, lone_pod


def printed_limit_mib(*flags):
    """The last line of what `sizing` prints."""
    table = docker("run", "--rm", "--network=none", *flags, IMAGE, "sizing")
    return int(re.search(r"(\d+) MiB  limits.memory$", table)[1])


def check_map_size(flags, size_mib, problems=()):
    with lone_pod(*flags) as pod:
        assert pod.size_mib() == size_mib
        assert list(pod.problems()) == list(problems)


def check_image_size(name, max_bytes):
    """The budget binds what .ci/release builds, with Debian's musl. The Dockerfile's own build has rustup's larger standard library."""
    [image] = json.loads(docker("image", "inspect", name))
    size = image["Size"]

    libraries = image["Config"]["Labels"].get("gossip-sidecar.libraries", "")
    if "pkg:deb/debian/musl-dev@" not in libraries:
        pytest.skip(f".ci/image has not built this image with Debian's musl; it has {size} bytes")

    assert size <= max_bytes
