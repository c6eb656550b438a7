"""A group of three rolls from the release to the new version and back, while clients write, delete, and let keys expire. No
acknowledged write may be lost, no deleted or expired key may come back, and no pod may refuse another. While the group is mixed, a
write with `replicas=ready` must be on every ready pod.
"""

import dataclasses
import filecmp
import os

import pytest
from harness import BINARY
from harness.sidecar import frozen
from harness.wait import until

from .addresses import service_of
from .ledger import DELETE, LIVES, TOMBSTONE_TTL_SECS, Ledger, Write, Writer
from .sidecar import Sidecar

# How many writes the group takes in each mixed state.
MIXED_WRITES = int(os.environ.get("TEST_MIXED_WRITES") or 100)

OLD, NEW, OLD_MINIMAL, NEW_MINIMAL = "old sidecar", "new sidecar", "old minimal program", "new minimal program"
PLACES = [1, 2, 3]
SETTINGS = {
    "SERVICE_DNS_NAME": service_of(PLACES),
    "TOMBSTONE_TTL": f"{TOMBSTONE_TTL_SECS}s",
    # On a crowded machine, no timeout may stand in for copying the map or for handing it over.
    "READY_TIMEOUT": "1h",
    "DRAIN_TIMEOUT": "1m",
}


@dataclasses.dataclass
class Variant:
    # The group starts with the first program, and rolls to each of the others.
    programs: tuple = (OLD, NEW, OLD)
    guests: tuple = ()
    is_encrypted: bool = False
    has_snapshots: bool = False


VARIANTS = {
    "plain": Variant(),
    "encrypted": Variant(is_encrypted=True),
    "snapshots": Variant(has_snapshots=True),
    "guests": Variant(guests=(OLD, NEW)),
    "from-minimal": Variant((OLD_MINIMAL, NEW, OLD_MINIMAL)),
    "to-minimal": Variant((OLD, NEW_MINIMAL, OLD)),
    # Only a sidecar takes deletions and expiring keys, which the minimal programs then have to hand on.
    "only-minimal": Variant((OLD, OLD_MINIMAL, NEW_MINIMAL, OLD_MINIMAL)),
}


class Pod(Sidecar):
    def __init__(self, program, binary, place, settings):
        super().__init__(binary, place, settings)
        self.program = program
        self.is_sidecar = program in (OLD, NEW)
        self.name = f"the {program} at {place}"


class Group:
    def __init__(self, stage, variant, binary_of, key_file):
        self.stage = stage
        self.variant = variant
        self.binary_of = binary_of
        self.key_file = key_file

        self.ledger = Ledger()
        self.writer = Writer(self.ledger)
        self.pods = {}
        self.guests = []

    def sidecars(self):
        return [pod for pod in self.pods.values() if pod.is_sidecar]

    def volume_of(self, place):
        return self.stage.folder / f"volume-{place}"

    def is_saved(self, place, key):
        return any(key.encode() in it.read_bytes() for it in self.volume_of(place).iterdir())

    def start(self, program, place, settings=None):
        settings = SETTINGS | (settings or {})
        if self.variant.is_encrypted:
            settings["GOSSIP_KEY_FILE"] = self.key_file
        if self.variant.has_snapshots:
            self.volume_of(place).mkdir(exist_ok=True)
            settings["SNAPSHOT_FILE"] = str(self.volume_of(place) / "map")

        pod = Pod(program, self.binary_of[program], place, settings)
        pod.start()
        self.stage.callback(pod.crash)
        return pod

    def admit_writer(self, pod):
        """As in Kubernetes, the application starts once its sidecar is ready."""
        until(f"{pod.name} turns ready", pod.is_ready, pod.log)
        with self.writer.paused():
            self.writer.pods.append(pod)

    def install(self, program):
        self.pods = {place: self.start(program, place) for place in PLACES}
        for pod in self.pods.values():
            self.admit_writer(pod)

        self.guests = [self.start(it, place, {"GUEST": "true"}) for place, it in enumerate(self.variant.guests, max(PLACES) + 1)]
        for guest in self.guests:
            self.admit_writer(guest)

        self.write("large", Write(value_bytes=1024 * 1024), self.pods[1])

    def write(self, key, write, pod, query=""):
        assert self.ledger.write(pod, key, write, query), f"{pod.name} has not acknowledged {write} of {key}"

    def await_keys(self, text, keys):
        """Until every pod and guest holds what the ledger says."""
        for pod in [*self.pods.values(), *self.guests]:
            self.await_keys_on(pod, text, keys)

    def await_keys_on(self, pod, text, keys):
        faults = keys

        def is_right():
            nonlocal faults
            faults = self.ledger.faults(pod, faults)
            return not faults

        if keys:
            until(f"{text}: {pod.name} has lost none of {len(keys)} keys, and brought none back", is_right, lambda: str(faults))

    def check_map(self, text):
        with self.writer.paused():
            self.await_keys(text, list(self.ledger.states))

    def stop(self, text, pod):
        """The writer goes on until the pod has exited, so that some writes meet a draining pod."""
        self.check_no_refusals(text, pod)
        code, _, log = pod.stop()
        assert code == 0, f"{text}: {pod.name} exits with 0\n{log}"

        with self.writer.paused():
            self.writer.pods.remove(pod)

    def replace(self, text, place, program):
        """While the pod is away, keys that it had are deleted, if a sidecar is there to do that."""
        deleter = next((pod for pod in self.sidecars() if pod is not self.pods[place]), None)
        doomed = {f"{text}/{place}/lasting": Write(), f"{text}/{place}/expiring": Write(ttl_secs=3600)} if deleter else {}
        for key, write in doomed.items():
            self.write(key, write, deleter)
        self.await_keys(f"{text}, before pod {place} leaves", doomed)

        self.stop(text, self.pods.pop(place))
        for key in doomed:
            self.write(key, DELETE, deleter)
            if self.variant.has_snapshots:
                assert self.is_saved(place, key), f"{text}: the files of pod {place} still have the deleted {key}"

        self.pods[place] = self.start(program, place)
        self.admit_writer(self.pods[place])
        if self.variant.has_snapshots:
            assert "restored" in self.pods[place].log(), f"{text}: pod {place} has started from its files"

    def stay_mixed(self, text):
        """Until every pod has taken writes, and keys have gone through each life that these programs allow."""
        with self.writer.paused():
            self.writer.writes.clear()
            self.writer.finished_lives.clear()

        def is_enough():
            with self.writer.paused():
                has_all_lives = self.writer.finished_lives.keys() == LIVES.keys() or not self.sidecars()
                return self.writer.error or (has_all_lives and all(self.writer.writes[pod] for pod in self.writer.pods))

        until(f"{text}: every pod takes writes", is_enough, lambda: f"{self.writer.finished_lives} {self.writer.error}")
        for count in range(MIXED_WRITES):
            until("another write", lambda count=count: self.writer.writes.total() > count, lambda: str(self.writer.error))

    def check_replicas(self, text, pod):
        others = [it for it in self.pods.values() if it is not pod]
        key = f"{text}/confirmed/{pod.ip}"

        # A pod at the address of one that has drained is waited for only once it has answered.
        self.write(key, Write(), pod, f"replicas={len(others)}&wait=1m")

        self.write(key, Write(), pod, "replicas=ready&wait=1m")
        faults = {it.name: found for it in others if (found := self.ledger.faults(it, [key]))}
        assert faults == {}, f"{text}: replicas=ready on {pod.name} is on every ready pod at once"

        # A push is so quick that only a pod which cannot take it shows whether the write has waited.
        stranger = next(it for it in others if it.program != pod.program)
        with frozen(stranger.process):
            status = pod.status("PUT", "/map/unconfirmed?replicas=ready&wait=200ms", b"value")
        assert status == 504, f"{text}: replicas=ready on {pod.name} fails while {stranger.name} is frozen"

    def roll(self, number, program):
        text = f"roll-{number}"
        for place in PLACES:
            self.replace(text, place, program)
            if place == PLACES[-1]:
                break

            assert len({pod.program for pod in self.pods.values()}) == 2, f"{text}: the group is mixed"
            self.stay_mixed(text)
            for pod in self.sidecars():
                self.check_replicas(text, pod)

        self.check_map(text)

    def check_end(self):
        """A key that some pod has wrongly kept comes back only when the tombstones are gone."""
        until("the short-lived keys have expired", self.ledger.has_only_distant_expiries)
        for pod in self.sidecars():
            until(f"{pod.name} has purged its tombstones", lambda pod=pod: pod.stat("tombstones") == 0, pod.stats)

        self.check_map("in the end")
        for pod in [*self.pods.values(), *self.guests]:
            self.check_no_refusals("in the end", pod)

    def check_no_refusals(self, text, pod):
        """Being busy is no refusal of that kind, nor is a handshake that another pod has cut short by exiting or by being frozen."""
        if not pod.is_sidecar:
            return

        stats = pod.stats()
        refusals = {name for name in stats if name.startswith("nRefused")} - {"nRefusedBusy", "nRefusedUnproven"}
        assert refusals

        counted = {name: stats[name] for name in [*refusals, "panics"] if stats[name] != "0"}
        assert counted == {}, f"{text}: {pod.name} has refused nobody"

        transports = [name for name in ["nPlainSyncs", "nSealedSyncs"] if stats[name] != "0"]
        assert transports == ["nSealedSyncs" if self.variant.is_encrypted else "nPlainSyncs"], f"{text}: {pod.name} has used one transport"


@pytest.fixture
def binary_of(release):
    return {OLD: release.binary, NEW: BINARY, OLD_MINIMAL: release.minimal, NEW_MINIMAL: f"{BINARY}-minimal"}


@pytest.mark.parametrize("variant", VARIANTS.values(), ids=VARIANTS.keys())
def test_a_group_rolls_forward_and_back(stage, binary_of, key_file, variant):
    for released, new in [(OLD, NEW), (OLD_MINIMAL, NEW_MINIMAL)]:
        if new in variant.programs:
            assert not filecmp.cmp(binary_of[released], binary_of[new]), "the new program is not that of the release"

    group = Group(stage, variant, binary_of, key_file)
    first, *later = variant.programs
    group.install(first)

    with group.writer:
        for number, program in enumerate(later, 1):
            group.roll(number, program)
    group.check_end()
