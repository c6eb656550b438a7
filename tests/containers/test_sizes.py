"""Which size the map gets in a container, from its memory limit and its settings."""

from pathlib import Path

import pytest

from . import maps
from .options import all_features, environment, memory, volume
from .pod import MIB, first_pod, lone_pod, newcomer_beside
from .sizes import check_map_size, printed_limit_mib


@pytest.mark.parametrize(("limit_mib", "size_mib"), [(32, 8), (48, 16), (64, 24), (96, 40), (128, 56), (512, 248)])
def test_the_size_follows_the_limit(limit_mib, size_mib):
    check_map_size(memory(limit_mib), size_mib)


@pytest.mark.parametrize(("limit_mib", "size_mib"), [(16, 4), (24, 6)])
def test_a_low_limit_is_a_problem(limit_mib, size_mib):
    check_map_size(memory(limit_mib), size_mib, ["memory_limit"])


def test_the_size_without_a_limit():
    check_map_size(memory(0), 64)


@pytest.mark.parametrize(
    ("limit_mib", "settings", "size_mib"),
    [
        (64, {"MAX_VALUE_BYTES": "2MiB"}, 18.5),
        (64, {"MAX_CONNECTIONS": 1600}, 18),
        (128, {"MAX_VALUE_BYTES": "4MiB", "MAX_CONNECTIONS": 1600}, 33.5),
        (64, {"MAX_VALUE_BYTES": "1KiB", "MAX_CONNECTIONS": 100}, 24),
    ],
    ids=str,
)
def test_large_values_and_many_connections_come_first(limit_mib, settings, size_mib):
    """A further MiB of MAX_VALUE_BYTES takes 11 MiB of the limit, and each connection beyond 576 takes 12 KiB."""
    check_map_size([*memory(limit_mib), *environment(**settings)], size_mib)


def test_a_setting_holds_as_far_as_the_memory_does():
    check_map_size([*memory(64), "--env=MAX_STORE_BYTES=4MiB"], 4)
    check_map_size([*memory(128), "--env=MAX_STORE_BYTES=64MiB"], 64)
    check_map_size([*memory(32), "--env=MAX_STORE_BYTES=64MiB"], 8, ["memory_limit"])


def test_sizing_prints_the_manifests_limit_by_default():
    assert printed_limit_mib() == 32


@pytest.mark.parametrize(
    ("size_mib", "settings"),
    [(16, {}), (80, {}), (16, {"MAX_VALUE_BYTES": "4MiB"}), (24, {"MAX_CONNECTIONS": 5000})],
    ids=str,
)
def test_sizing_prints_the_limit_that_gives_the_size(size_mib, settings):
    limit_mib = printed_limit_mib(*environment(MAX_STORE_BYTES=f"{size_mib}MiB", **settings))

    # The limit is rounded up to a whole MiB, of which the map gets half.
    with lone_pod(*memory(limit_mib), *environment(**settings)) as pod:
        assert size_mib <= pod.size_mib() < size_mib + 0.5
        assert pod.problems() == {}


@pytest.mark.parametrize("limit_mib", [32, 64])
def test_features_leave_the_size_alone(limit_mib):
    with first_pod(*memory(limit_mib)) as old, all_features() as features:
        maps.fill(old)
        with newcomer_beside(old, *memory(limit_mib), *features) as new:
            maps.check_has_map(new, maps.contents(old))
            assert new.size_mib() == old.size_mib()
            assert new.problems() == {}
            assert new.get("/map/greeting") == b"hello", "it serves its default"


def check_with_control_group(files, limit_mib, size_mib):
    """The pod finds only these files in /sys/fs/cgroup, while the kernel enforces its limit."""
    with volume() as folder:
        for name, number in files.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).parent.chmod(0o755)
            (folder / name).write_text(f"{number}\n")
            (folder / name).chmod(0o644)

        with lone_pod(*memory(limit_mib), f"--volume={folder}:/sys/fs/cgroup:ro") as pod:
            shown = Path(f"/proc/{pod.pid}/root/sys/fs/cgroup")
            assert {str(it.relative_to(shown)) for it in shown.rglob("memory.*")} == set(files)
            assert pod.size_mib() == size_mib
            assert pod.problems() == {}

            maps.fill(pod)
            assert pod.used_mib() > size_mib - 0.5
            assert pod.has_survived(), pod.log()


def test_a_control_group_without_statistics():
    """As in gVisor. The pod takes the files of the version that the kernel names in /proc."""
    version_1 = {"memory/memory.limit_in_bytes": 64 * MIB, "memory/memory.usage_in_bytes": MIB}
    version_2 = {"memory.max": 64 * MIB, "memory.current": MIB}
    check_with_control_group(version_1 | version_2, limit_mib=64, size_mib=24)


def test_a_pod_that_can_read_no_limit():
    check_with_control_group({}, limit_mib=32, size_mib=8)
