"""The memory limit beside 0.12.0, whose manifests set MAX_STORE_BYTES to 4MiB, and whose peers only that setting binds."""

import functools
import re
import subprocess

import maps
from guests import OF_A_RESTORE
from harness import ROOT
from harness.commands import attempt
from harness.report import same
from options import environment, memory, snapshots_in, volume
from pod import first_pod, guest_of, lone_pod, newcomer_beside, pod_at
from resizes import shrunk
from sizes import all_features, check_size, printed_limit_mib

SCRIPT = ROOT / "tests/released/run.sh"

ITS_MANIFESTS = "--env=MAX_STORE_BYTES=4MiB"

# The changelog's step for a rollback.
PRESENT_SIZE = "--env=MAX_STORE_BYTES=8MiB"


def is_in_history():
    return attempt(SCRIPT, "--check").returncode == 0


@functools.cache
def binary():
    """Has no time limit, since the first call may compile it."""
    built = subprocess.run([SCRIPT, "--build"], stdout=subprocess.PIPE, text=True, check=True)
    _version, _commit, path = built.stdout.strip().split(maxsplit=2)
    return path


def released():
    """The flags that put its binary in the place of the image's, with the shared libraries that it may need."""
    libraries = re.findall(r"(/\S+) \(0x", attempt("ldd", binary()).stdout)
    return [f"--volume={binary()}:/gossip-sidecar:ro", *(f"--volume={it}:{it}:ro" for it in libraries)]


def test_a_roll_from_the_release_and_back():
    with pod_at("127.0.0.1", ["127.0.0.1", "127.0.0.2"], None, *released(), ITS_MANIFESTS, "--env=READY_TIMEOUT=0s").started() as old:
        old.wait_until_ready()
        same("the roll: the old pod runs the release", old.execute("--version").stdout.split()[1], b"0.12.0")
        maps.fill(old)

        with newcomer_beside(old) as new:
            maps.check_has_map("the roll: the new pod", new, maps.contents(old))
            maps.grow(new, 7)
            maps.check_is_full("the roll: an old pod that is left while the map grows", old)
            old.stop()

            with newcomer_beside(new, *released(), ITS_MANIFESTS, ip="127.0.0.3") as back:
                maps.check_waits("the roll back: with the release's manifests, a pod", back)
            with newcomer_beside(new, *released(), PRESENT_SIZE, ip="127.0.0.4") as back:
                maps.check_has_map("the roll back: with the present size, a pod", back, maps.contents(new))
            with newcomer_beside(new, *released(), ip="127.0.0.5") as back:
                maps.check_has_map("the roll back: with the image alone, a pod", back, maps.contents(new))


def test_a_pod_of_the_release_waits_beside_a_shrunk_one():
    with first_pod(*memory(64)) as pod:
        before = shrunk(pod, 14)
        with newcomer_beside(pod, *released(), PRESENT_SIZE) as new:
            maps.check_waits("the release beside a shrunk pod: a new pod of the same size", new)
        same("the release beside a shrunk pod: that keeps every key", maps.contents(pod), before)


def test_a_single_replica_goes_back_on_its_volume():
    with volume() as folder:
        with lone_pod(*snapshots_in(folder)) as pod:
            maps.fill(pod)
            saved = maps.contents(pod)
            pod.stop()

        with lone_pod(*snapshots_in(folder), *released(), PRESENT_SIZE) as pod:
            maps.check_has_map("a single replica: with the present size, the release", pod, saved)
            pod.stop()

        with lone_pod(*snapshots_in(folder), *released(), ITS_MANIFESTS, *memory(33)) as pod:
            found = pod.stat("keys"), list(pod.problems())
            same("a single replica: with its manifests, the release sets the file aside", found, (0, ["snapshot_set_aside"]))
            pod.stop()

        with lone_pod(*snapshots_in(folder)) as pod:
            maps.check_has_map("a single replica: upgraded again, it", pod, saved)


def test_a_guest_beside_pods_of_the_release():
    for text, flags in [("with its manifests", [ITS_MANIFESTS]), ("without a setting", [])]:
        with first_pod(*released(), *flags) as pod, guest_of([pod], *OF_A_RESTORE) as guest:
            maps.check_guest_stops_at(f"a guest beside the release {text}", guest, pod, pod.size_mib())


def test_a_guest_of_the_release():
    of_its_restore = [*released(), *OF_A_RESTORE, "--env=MAX_STORE_BYTES=256MiB"]
    for text, flags in [("without a setting", []), ("with a cut setting", ["--env=MAX_STORE_BYTES=64MiB"])]:
        with first_pod(*flags) as pod, guest_of([pod], *of_its_restore) as guest:
            maps.check_guest_stops_at(f"a guest of the release beside a pod {text}", guest, pod, 8)


def check_pair(size_mib, *flags, **settings):
    """Runs the present program with these settings, in the limit that the release prints for them."""
    flags = [*flags, *environment(MAX_STORE_BYTES=f"{size_mib}MiB", **settings)]
    limit_mib = printed_limit_mib(*released(), "--env=GOSSIP_KEY_FILE=any", *flags)
    check_size(f"the release's {limit_mib}Mi for {size_mib} MiB with {settings}", [*flags, *memory(limit_mib)], size_mib)


def test_the_pairs_that_its_sizing_prints_keep_their_size():
    no_key = {"GOSSIP_KEY_FILE": "", "GOSSIP_KEY_MODE": ""}
    for size_mib in [4, 16, 80]:
        check_pair(size_mib, **no_key)

    check_pair(4)
    check_pair(16, MAX_VALUE_BYTES="4MiB")
    check_pair(16, MAX_CONNECTIONS=5000)
    check_pair(4, MAX_VALUE_BYTES="64KiB", MAX_CONNECTIONS=50, **no_key)
    with all_features() as features:
        check_pair(16, *features)
