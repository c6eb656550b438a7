"""Addresses that no other worker of this run uses. If so many drew their own, two would now and then talk to each other's nodes."""

import itertools
import os
import random

WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
WORKER_COUNT = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))

# All workers draw the same numbers. Another run at the same time is likely to draw others.
shared_random = random.Random(os.environ.get("PYTEST_XDIST_TESTRUNUID"))
net_numbers = itertools.count(shared_random.randrange(19 * 250) + WORKER, WORKER_COUNT)


def new_net():
    """The first three bytes of loopback addresses. The harness and the release's own scripts draw from 127.20 upwards."""
    number = next(net_numbers)
    return f"127.{number // 250 % 19 + 1}.{number % 250}"


# A worker runs one test at a time, and each test ends its nodes.
NET = new_net()

# For a sidecar on an address that all share, such as 127.0.0.1.
OWN_CLIENT_PORT = shared_random.randrange(10000, 30000, 500) + WORKER
OWN_PEER_PORT = OWN_CLIENT_PORT + 250


def service_of(places):
    """A SERVICE_DNS_NAME that lists these addresses of NET."""
    return ",".join(f"{NET}.{place}" for place in places)
