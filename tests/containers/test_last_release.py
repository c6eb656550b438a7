"""The memory limit beside 0.12.0, whose manifests set MAX_STORE_BYTES to 4MiB, and whose peers only that setting binds."""

import re
import subprocess

import pytest
from harness import BUILD_ENVIRONMENT, ROOT
from harness.commands import attempt

from . import maps
from .options import (
    OF_A_RESTORE,
    all_features,
    environment,
    memory,
    snapshots_in,
    volume,
)
from .pod import first_pod, guest_of, lone_pod, newcomer_beside, pod_at
from .sizes import check_map_size, printed_limit_mib

SCRIPT = ROOT / "tests/released/last-release.sh"

ITS_MANIFESTS = "--env=MAX_STORE_BYTES=4MiB"

# The changelog's step for a rollback.
PRESENT_SIZE = "--env=MAX_STORE_BYTES=8MiB"

NO_KEY = {"GOSSIP_KEY_FILE": "", "GOSSIP_KEY_MODE": ""}


@pytest.fixture(scope="module")
def released():
    """The flags that put its binary in the place of the image's, with the shared libraries that it may need."""
    if attempt(SCRIPT, "--check", env=BUILD_ENVIRONMENT).returncode != 0:
        pytest.skip("the history of this clone does not reach back to the last release")

    # This has no time limit, since it may compile.
    built = subprocess.run([SCRIPT, "--build"], stdout=subprocess.PIPE, text=True, check=True, env=BUILD_ENVIRONMENT)
    _version, _commit, binary = built.stdout.strip().split(maxsplit=2)

    libraries = re.findall(r"(/\S+) \(0x", attempt("ldd", binary).stdout)
    return [f"--volume={binary}:/gossip-sidecar:ro", *(f"--volume={it}:{it}:ro" for it in libraries)]


def test_a_rollout_from_the_release_and_back(released):
    with pod_at("127.0.0.1", ["127.0.0.1", "127.0.0.2"], None, *released, ITS_MANIFESTS, "--env=READY_TIMEOUT=0s").started() as old:
        old.wait_until_ready()
        assert old.execute("--version").stdout.split()[1] == b"0.12.0", "the old pod runs the release"
        maps.fill(old)

        with newcomer_beside(old) as new:
            maps.check_has_map(new, maps.contents(old))
            maps.grow(new, 7)
            maps.check_is_full(old)
            old.stop()

            # Back with the release's manifests, with the present size, and with the image alone.
            with newcomer_beside(new, *released, ITS_MANIFESTS, ip="127.0.0.3") as back:
                maps.check_waits(back)
            with newcomer_beside(new, *released, PRESENT_SIZE, ip="127.0.0.4") as back:
                maps.check_has_map(back, maps.contents(new))
            with newcomer_beside(new, *released, ip="127.0.0.5") as back:
                maps.check_has_map(back, maps.contents(new))


def test_a_pod_of_the_release_waits_beside_a_shrunk_one(released):
    with first_pod(*memory(64)) as pod:
        before = maps.shrunk(pod, 14)
        with newcomer_beside(pod, *released, PRESENT_SIZE) as new:
            maps.check_waits(new)
        assert maps.contents(pod) == before, "the shrunk pod keeps every key"


def test_a_single_replica_goes_back_on_its_volume(released):
    with volume() as folder:
        with lone_pod(*snapshots_in(folder)) as pod:
            maps.fill(pod)
            saved = maps.contents(pod)
            pod.stop()

        with lone_pod(*snapshots_in(folder), *released, PRESENT_SIZE) as pod:
            maps.check_has_map(pod, saved)
            pod.stop()

        with lone_pod(*snapshots_in(folder), *released, ITS_MANIFESTS, *memory(33)) as pod:
            found = pod.stat("keys"), list(pod.problems())
            assert found == (0, ["snapshot_set_aside"]), "with its manifests, the release sets the file aside"
            pod.stop()

        with lone_pod(*snapshots_in(folder)) as pod:
            maps.check_has_map(pod, saved)


@pytest.mark.parametrize("flags", [[ITS_MANIFESTS], []], ids=["with-its-manifests", "without-a-setting"])
def test_a_guest_beside_pods_of_the_release(released, flags):
    with first_pod(*released, *flags) as pod, guest_of([pod], *OF_A_RESTORE) as guest:
        maps.check_guest_stops_at(guest, pod, pod.size_mib())


@pytest.mark.parametrize("flags", [[], ["--env=MAX_STORE_BYTES=64MiB"]], ids=["without-a-setting", "with-a-cut-setting"])
def test_a_guest_of_the_release(released, flags):
    of_its_restore = [*released, *OF_A_RESTORE, "--env=MAX_STORE_BYTES=256MiB"]
    with first_pod(*flags) as pod, guest_of([pod], *of_its_restore) as guest:
        maps.check_guest_stops_at(guest, pod, 8)


def check_pair(released, size_mib, flags):
    """Runs the present program with these flags, in the limit that the release prints for them."""
    flags = [*flags, f"--env=MAX_STORE_BYTES={size_mib}MiB"]
    limit_mib = printed_limit_mib(*released, "--env=GOSSIP_KEY_FILE=any", *flags)
    check_map_size([*flags, *memory(limit_mib)], size_mib)


@pytest.mark.parametrize(
    ("size_mib", "settings"),
    [
        (4, NO_KEY),
        (16, NO_KEY),
        (80, NO_KEY),
        (4, {}),
        (16, {"MAX_VALUE_BYTES": "4MiB"}),
        (16, {"MAX_CONNECTIONS": 5000}),
        (4, {"MAX_VALUE_BYTES": "64KiB", "MAX_CONNECTIONS": 50, **NO_KEY}),
    ],
    ids=str,
)
def test_a_pair_that_its_sizing_prints_keeps_its_size(released, size_mib, settings):
    check_pair(released, size_mib, environment(**settings))


def test_a_pair_keeps_its_size_with_all_features(released):
    with all_features() as features:
        check_pair(released, 16, features)
