"""A worker process with the recipe's rate limit, beside the sidecar whose URL is its argument. It prints a line, and waits for one.

Then it prints how many of its requests it has admitted, and how often another worker was first.
"""

import sys
from unittest import mock

from .python_client import Client, SidecarError
from .recipes import module


class CountingClient(Client):
    collisions = 0

    def put(self, *arguments, **options):
        try:
            return super().put(*arguments, **options)
        except SidecarError as error:
            self.collisions += error.status == 412
            raise


allow = module("limit.py")["allow"]
sidecar = CountingClient(sys.argv[1])
input("ready\n")

with mock.patch("time.time", return_value=0):  # so that the window does not end during the test
    admitted = sum(allow(sidecar, "pod-1", "search", "acme", limit=100, seconds=3600) for _ in range(100))
print(admitted, sidecar.collisions)
