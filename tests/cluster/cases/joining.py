"""A write with `replicas=ready` is on every ready pod when it returns, also on pods that DNS does not list yet."""

import time
import uuid

from harness.sidecar import request

from .. import logs
from ..case import case
from ..group import addresses, is_ready, is_terminating
from ..waits import repeat_during, until
from .changes import MAX_TRIES, await_fresh_answer
from .installations import follow_manual
from .surroundings import patch_sidecar

CLIENT_PORT = 4747
WRITE_PAUSE_SECS = 0.1

# Enough for a busy machine, but too short to sit out the cache.
CONFIRMATION_WAIT = "10s"

# A change ends as its last pod turns ready or stops, which is when a write is most at risk.
WRITES_AFTER_A_CHANGE = 20

# A single write could reach an unlisted pod by luck, in one of that pod's own rounds.
MIN_WRITES_AHEAD_OF_DNS = 10


def serving_addresses(group):
    """The pods to which a Service sends traffic."""
    return addresses(pod for pod in group.pods() if is_ready(pod) and not is_terminating(pod))


class Client:
    """Writes to each ready pod in turn, and at once reads from all of them."""

    def __init__(self, group):
        self.group = group
        self.writes = 0
        self.writes_ahead_of_dns = 0
        self.refusals = []
        self.misses = []

    def write_during(self, change):
        repeat_during(change, self.write_and_read, WRITE_PAUSE_SECS)

        for _ in range(WRITES_AFTER_A_CHANGE):
            self.write_and_read()
            time.sleep(WRITE_PAUSE_SECS)

    def write_and_read(self):
        pods = sorted(until("a ready pod", lambda: serving_addresses(self.group)))
        writer = pods[self.writes % len(pods)]
        key = uuid.uuid4().hex
        self.writes += 1

        status, text = request((writer, CLIENT_PORT), "PUT", f"/map/{key}?replicas=ready&wait={CONFIRMATION_WAIT}", key)
        reads = {pod: request((pod, CLIENT_PORT), "GET", f"/map/{key}") for pod in pods}

        # A pod that was deleted meanwhile may refuse or lack the write. Kubernetes marks it before it sends the signal.
        staying = serving_addresses(self.group).intersection(pods)
        if status != 201:
            if writer in staying:
                self.refusals.append(f"{writer}: {status} {text}")
            return

        if lacking := {pod: reads[pod] for pod in staying if reads[pod] != (200, key.encode())}:
            self.misses.append(f"from {writer}: {lacking}")

        # All pods share this cache, so the writer has had no newer answer.
        listed = self.group.dns_answer().addresses | self.group.listed_as_ready()
        if staying - listed - {writer}:
            self.writes_ahead_of_dns += 1


def check_writes_during(group, what, *changes):
    """Repeats the changes if the cache expires too early to hide their new pods."""
    client = Client(group)
    for _ in range(MAX_TRIES):
        for change in changes:
            client.write_during(change)

        if has_met_cache := client.writes_ahead_of_dns >= MIN_WRITES_AHEAD_OF_DNS:
            break
        await_fresh_answer(group)

    group.check(has_met_cache, f"{what}: {client.writes_ahead_of_dns} writes were read on ready pods that DNS did not list", "too few")
    group.check(not client.refusals, f"{what}: {len(client.refusals)} of {client.writes} writes were refused", client.refusals[:3])
    group.check(not client.misses, f"{what}: {len(client.misses)} confirmed writes were missing on a ready pod", client.misses[:3])


def check_nothing_is_pending(group, what):
    results = [group.try_sidecar("check", pod=pod) for pod in group.pods()]
    complaints = [done.stdout + done.stderr for done in results if done.returncode != 0 or "for now:" in done.stdout + done.stderr]
    group.check(not complaints, f"{what}: `check` passes without a line 'for now:'", complaints)


def check_drains(group):
    exits = [line for line in logs.lines(group.namespace) if "exiting" in line]
    timeouts = [line for line in exits if "exiting after DRAIN_TIMEOUT" in line]
    group.check(exits and not timeouts, f"none of {len(exits)} drains ran out of time", timeouts)


def install_with_open_port(group):
    """The manual's install, but the client may call from outside: by the time that `kubectl exec` reads, a late write has arrived."""
    follow_manual(group)
    patch_sidecar(group, env=[{"name": "CLIENT_BIND", "value": "0.0.0.0"}, {"name": "CLIENT_INSECURE", "value": "true"}])
    group.install()


@case("joining", ci=True, dns_cache=True)
def confirmed_writes_while_the_group_changes(group):
    install_with_open_port(group)

    check_writes_during(group, "scaling", lambda: group.scale(5), lambda: group.scale(3))
    check_nothing_is_pending(group, "scaling")

    check_writes_during(group, "a rollout", group.roll_out)
    check_nothing_is_pending(group, "a rollout")

    group.check_health("in the end")
    check_drains(group)
