"""Which size the map gets in a container, from its memory limit and its settings."""

import contextlib
import re
from pathlib import Path

import maps
from harness.report import check, same
from options import environment, memory, snapshots_in, volume
from pod import IMAGE, MIB, docker, first_pod, lone_pod, newcomer_beside


def printed_limit_mib(*flags):
    """The last line of what `sizing` prints."""
    table = docker("run", "--rm", "--network=none", *flags, IMAGE, "sizing")
    return int(re.search(r"(\d+) MiB  limits.memory$", table)[1])


def check_size(text, flags, size_mib, problems=()):
    with lone_pod(*flags) as pod:
        same(f"{text}: the size is {size_mib} MiB", pod.size_mib(), size_mib)
        same(f"{text}: the problems are {list(problems)}", list(pod.problems()), list(problems))


@contextlib.contextmanager
def all_features():
    """The flags for all that takes memory beside the map and the manifest's encryption."""
    with volume() as snapshots, volume() as defaults:
        (defaults / "greeting").write_text("hello")
        (defaults / "greeting").chmod(0o644)
        yield [*snapshots_in(snapshots), f"--volume={defaults}:/defaults:ro", *environment(DEFAULTS_DIR="/defaults", LOG_CHANGES="flags/")]


def test_the_size_follows_the_limit():
    for limit_mib, size_mib in [(32, 8), (48, 16), (64, 24), (96, 40), (128, 56), (512, 248)]:
        check_size(f"{limit_mib}Mi", memory(limit_mib), size_mib)

    for limit_mib, size_mib in [(16, 4), (24, 6)]:
        check_size(f"{limit_mib}Mi", memory(limit_mib), size_mib, ["memory_limit"])

    check_size("no limit", memory(0), 64)


def test_large_values_and_many_connections_come_first():
    """A further MiB of MAX_VALUE_BYTES takes 11 MiB of the limit, and each connection beyond 576 takes 12 KiB."""
    for limit_mib, settings, size_mib in [
        (64, {"MAX_VALUE_BYTES": "2MiB"}, 18.5),
        (64, {"MAX_CONNECTIONS": 1600}, 18),
        (128, {"MAX_VALUE_BYTES": "4MiB", "MAX_CONNECTIONS": 1600}, 33.5),
        (64, {"MAX_VALUE_BYTES": "1KiB", "MAX_CONNECTIONS": 100}, 24),
    ]:
        check_size(f"{limit_mib}Mi with {settings}", [*memory(limit_mib), *environment(**settings)], size_mib)


def test_a_setting_holds_as_far_as_the_memory_does():
    check_size("4MiB in 64Mi", [*memory(64), "--env=MAX_STORE_BYTES=4MiB"], 4)
    check_size("64MiB in 128Mi", [*memory(128), "--env=MAX_STORE_BYTES=64MiB"], 64)
    check_size("64MiB in 32Mi", [*memory(32), "--env=MAX_STORE_BYTES=64MiB"], 8, ["memory_limit"])


def test_sizing_prints_the_limit_that_gives_the_size():
    same("sizing: without flags it prints the manifest's limit", printed_limit_mib(), 32)

    for size_mib, settings in [(16, {}), (80, {}), (16, {"MAX_VALUE_BYTES": "4MiB"}), (24, {"MAX_CONNECTIONS": 5000})]:
        limit_mib = printed_limit_mib(*environment(MAX_STORE_BYTES=f"{size_mib}MiB", **settings))

        # The limit is rounded up to a whole MiB, of which the map gets half.
        with lone_pod(*memory(limit_mib), *environment(**settings)) as pod:
            found = pod.size_mib(), pod.problems()
            text = f"sizing: its {limit_mib}Mi for {size_mib} MiB with {settings} give that size, and no problem"
            check(size_mib <= found[0] < size_mib + 0.5 and not found[1], text, found)


def test_features_leave_the_size_alone():
    for limit_mib in [32, 64]:
        text = f"all features in {limit_mib}Mi"
        with first_pod(*memory(limit_mib)) as old, all_features() as features:
            maps.fill(old)
            with newcomer_beside(old, *memory(limit_mib), *features) as new:
                maps.check_has_map(f"{text}: a new pod beside a full map", new, maps.contents(old))
                same(f"{text}: it has the same size, and no problem", (new.size_mib(), new.problems()), (old.size_mib(), {}))
                same(f"{text}: it serves its default", new.get("/map/greeting"), b"hello")


def check_with_control_group(text, files, limit_mib, size_mib):
    """The pod finds only these files in /sys/fs/cgroup, while the kernel enforces its limit."""
    with volume() as folder:
        for name, number in files.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).parent.chmod(0o755)
            (folder / name).write_text(f"{number}\n")
            (folder / name).chmod(0o644)

        with lone_pod(*memory(limit_mib), f"--volume={folder}:/sys/fs/cgroup:ro") as pod:
            shown = Path(f"/proc/{pod.pid}/root/sys/fs/cgroup")
            same(f"{text}: the pod sees no other file", {str(it.relative_to(shown)) for it in shown.rglob("memory.*")}, set(files))
            same(f"{text}: the size is {size_mib} MiB, and there is no problem", (pod.size_mib(), pod.problems()), (size_mib, {}))

            maps.fill(pod)
            check(pod.used_mib() > size_mib - 0.5 and pod.has_survived(), f"{text}: it survives a full map", pod.log())


def test_a_control_group_without_statistics():
    """As in gVisor. The pod takes the files of the version that the kernel names in /proc."""
    version_1 = {"memory/memory.limit_in_bytes": 64 * MIB, "memory/memory.usage_in_bytes": MIB}
    version_2 = {"memory.max": 64 * MIB, "memory.current": MIB}
    check_with_control_group("no memory.stat", version_1 | version_2, limit_mib=64, size_mib=24)


def test_a_pod_that_can_read_no_limit():
    check_with_control_group("no control group", {}, limit_mib=32, size_mib=8)
