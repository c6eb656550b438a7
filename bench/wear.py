"""Compares the bytes that two versions write to disk, under a mix of lasting keys, expiring keys and deletions.

The bytes depend on the clock and not on the processor, so both run side by side, and get the same requests each second.
"""

import contextlib
import pathlib
import time

import ratios
from client import Request
from pods import Pods
from ratios import TODAY
from systems import Processes
from workloads import form

NAME = "snapshots: bytes written to disk"
SETTINGS = {"SNAPSHOT_FILE": "{folder}/snapshot-{pod}", "MAX_STORE_BYTES": "4MiB", "TOMBSTONE_TTL": "8s"}
LASTING_KEYS = 10_000
KEYS_A_REQUEST = 500
# By the end of this time, the pods have begun to purge tombstones.
WARM_UP_S = 10
MEASURED_S = 40


def written_bytes(pods: Pods) -> int:
    """What the pods have passed to write(2). They use other calls for their sockets."""
    accounts = (pathlib.Path(f"/proc/{process.pid}/io").read_text().split() for process in pods.running.values())
    return sum(int(words[words.index("wchar:") + 1]) for words in accounts)


def fill(pods: Pods) -> None:
    pods.start_missing()
    client = pods.connect()
    for first in range(0, LASTING_KEYS, KEYS_A_REQUEST):
        client.ask(form(f"lasting/{first + index}" for index in range(KEYS_A_REQUEST)))


def churn(groups: list[Pods], seconds: int) -> None:
    for _ in range(seconds):
        end = time.monotonic() + 1
        for pods in groups:
            number = next(pods.numbers)
            client = pods.connect()
            client.ask(form((f"expiring/{number}/{index}" for index in range(KEYS_A_REQUEST)), "?ttl=1s"))
            client.ask(form([f"lasting/{LASTING_KEYS + number}"]))
            client.ask(Request("DELETE", f"/map/lasting/{number}", 204))
            pods.close_clients()
        time.sleep(max(0, end - time.monotonic()))


def measure(binaries: dict[str, pathlib.Path], is_smoke: bool) -> dict[str, int]:
    with contextlib.ExitStack() as stack:
        groups = [Pods(stack.enter_context(Processes()), binary, SETTINGS) for binary in binaries.values()]
        for pods in groups:
            fill(pods)

        churn(groups, 0 if is_smoke else WARM_UP_S)
        before = [written_bytes(pods) for pods in groups]
        churn(groups, 2 if is_smoke else MEASURED_S)
        return {name: written_bytes(pods) - earlier for name, pods, earlier in zip(binaries, groups, before)}


def compare(binaries: dict[str, pathlib.Path], is_smoke: bool) -> list[str]:
    """Prints each version's bytes, and describes today's excess over the other's, if there is one."""
    written = measure(binaries, is_smoke)
    print(f"{NAME}: " + ", ".join(f"{name} {count / 1e6:.1f} MB" for name, count in written.items()))

    [other] = written.keys() - {TODAY}
    ratio = written[TODAY] / written[other]
    return [f"{ratio:.2f} × the bytes of {other}"] if ratio > ratios.LIMIT else []
