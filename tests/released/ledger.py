"""A writer that keeps a group busy, and the ledger of what each key must hold after its writes."""

import collections
import contextlib
import dataclasses
import itertools
import math
import random
import threading
import time

TOMBSTONE_TTL_SECS = 4
PAUSE_SECS = 0.04

# So many keys are in the middle of their lives at a time. Two writes to one key are then many pauses apart, and often on two pods.
KEYS_AT_A_TIME = 8

# The pods' common time may lag behind this machine's clock, or run ahead of it.
CLOCK_TOLERANCE_SECS = 1


@dataclasses.dataclass(frozen=True)
class Write:
    method: str = "PUT"
    ttl_secs: float = math.inf
    value_bytes: int = 10

    @property
    def is_plain(self):
        """The minimal program takes no other."""
        return self.method == "PUT" and self.ttl_secs == math.inf


DELETE = Write("DELETE")

# The writes that one key gets, in order.
LIVES = {
    "kept": [Write()],
    "overwritten": [Write(), Write()],
    "longer-than-a-packet": [Write(value_bytes=2000)],
    "deleted": [Write(), DELETE],
    "written-again": [Write(), DELETE, Write()],
    "expired": [Write(ttl_secs=1)],
    "expired-after-overwriting": [Write(), Write(ttl_secs=1)],
    "expired-after-the-tombstone-ttl": [Write(), Write(ttl_secs=TOMBSTONE_TTL_SECS + 1)],
    "deleted-before-a-near-expiry": [Write(ttl_secs=TOMBSTONE_TTL_SECS - 1), DELETE],
    "deleted-before-a-distant-expiry": [Write(ttl_secs=3600), DELETE],
    "yet-to-expire": [Write(ttl_secs=3600)],
}


@dataclasses.dataclass(frozen=True)
class State:
    """What a key may hold. The value None means that it is absent."""

    value: bytes | None = None
    earliest_expiry: float = math.inf
    latest_expiry: float = math.inf

    def explains(self, response, asked_at, shows_ttl):
        if response.status == 404:
            return self.value is None or time.time() >= self.earliest_expiry

        has_right_ttl = not shows_ttl or ("Ttl" in response.headers) == (self.latest_expiry < math.inf)
        return response == (200, self.value) and has_right_ttl and asked_at <= self.latest_expiry


def may_have_tombstone(pod, key):
    response = pod.request("GET", f"/map/{key}")
    return response.status is None or "Tombstone" in response.headers


class Ledger:
    """A key has one state after an acknowledged write. A write that got no answer adds a second, since it may have happened."""

    def __init__(self):
        self.states = {}
        self.serials = itertools.count()

    def write(self, pod, key, write, query=""):
        """Returns whether the write was acknowledged."""
        value = None if write == DELETE else f"{next(self.serials)}".encode().ljust(write.value_bytes, b".")
        parameters = [f"k={key}", query, f"ttl={write.ttl_secs}s" if write.ttl_secs < math.inf else ""]

        sent_at = time.time()
        status = pod.status(write.method, "/map?" + "&".join(filter(None, parameters)), value)
        state = State(value, sent_at + write.ttl_secs - CLOCK_TOLERANCE_SECS, time.time() + write.ttl_secs + CLOCK_TOLERANCE_SECS)

        if status in (201, 204):
            self.states[key] = [state]
            return True

        # A pod that lacks the key deletes it only by leaving a tombstone. Any other 404 must not excuse the loss of that key.
        assert status in (None, 404, 503, 504), f"{write} of {key} got {status}"
        if status != 404 or may_have_tombstone(pod, key):
            self.states.setdefault(key, [State()]).append(state)
        return False

    def faults(self, pod, keys):
        """Those of the keys that this pod has lost, brought back or left outdated, each with what the pod answers."""
        found = {}
        for key in keys:
            asked_at = time.time()
            response = pod.request("GET", f"/map/{key}")
            if not any(state.explains(response, asked_at, pod.is_sidecar) for state in self.states[key]):
                found[key] = f"{response!r:.60} instead of {self.states[key]!r:.200}"
        return found

    def has_only_distant_expiries(self):
        expiries = (state.latest_expiry for states in self.states.values() for state in states)
        return not any(0 < expiry - time.time() < 60 for expiry in expiries)


class Writer(threading.Thread):
    """Takes keys through their lives, each write on a random one of `pods`. Runs while the `with` block does."""

    def __init__(self, ledger):
        super().__init__(daemon=True)
        self.ledger = ledger
        self.pods = []
        self.error = None

        # Acknowledged writes by the pod that took them, and lives whose last write was acknowledged.
        self.writes = collections.Counter()
        self.finished_lives = collections.Counter()

        self.turn = threading.Lock()
        self.is_over = threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.is_over.set()
        self.join()
        if self.error:
            raise self.error

    @contextlib.contextmanager
    def paused(self):
        with self.turn:
            yield

    def run(self):
        lives = ((f"{life}/{number}", life, LIVES[life]) for number, life in enumerate(itertools.cycle(LIVES)))
        under_way = collections.deque(itertools.islice(lives, KEYS_AT_A_TIME))

        try:
            while not self.is_over.wait(PAUSE_SECS):
                with self.turn:
                    rest = self.continue_life(*under_way.popleft())
                under_way.append(rest or next(lives))
        except AssertionError as error:
            self.error = error

    def continue_life(self, key, life, writes):
        """Makes the next write, and returns the rest of the life, if there is any."""
        pods = [pod for pod in self.pods if pod.is_sidecar or writes[0].is_plain]
        if not pods:
            return None

        pod = random.choice(pods)
        if not self.ledger.write(pod, key, writes[0]):
            return None
        self.writes[pod] += 1

        if writes[1:]:
            return key, life, writes[1:]
        self.finished_lives[life] += 1
        return None
