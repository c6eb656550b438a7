"""The release knows neither blind tombstones nor the mark of a forgotten deletion, but passes both on and saves them.

Usage: tests/released/absent_keys.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "absent keys: N passed, N failed".
"""

from harness.report import check, eventually, suite
from harness.sidecar import NET
from pair import NEW, OLD
from sidecar import FILES, Sidecar, compare, run

BACKUP = b'{"key":"flags/sale","value":"on"}\n{"key":"lost","value":"1"}\n'


def node(binary, place, peers):
    volume = FILES / str(place)
    volume.mkdir(exist_ok=True)
    settings = {"MAX_STORE_BYTES": "64KiB", "DRAIN_TIMEOUT": "0s", "SNAPSHOT_FILE": str(volume / "map")}
    return Sidecar(binary, place, settings | {"SERVICE_DNS_NAME": ",".join(f"{NET}.{it}" for it in peers)})


def contents(sidecar):
    return {name: sidecar.stats()[name] for name in ["digest", "tombstones"]}


def check_both_marks(name, sidecar):
    """In the new binary."""
    said = run(NEW, ["restore", "--dry-run", "--server", f"{sidecar.ip}:8081"], stdin=BACKUP)[2]
    check(b"would restore 1 key;" in said and b"no room to remember" in said, f"{name}: `restore` skips the key, and warns", said)
    compare(f"{name}: the share is still full", "false", sidecar.request("DELETE", "/map/one-more-key").headers["Remembered"])


with suite("absent keys"):
    with node(NEW, 1, [1, 2]) as new, node(OLD, 2, [1, 2]) as old:
        new.wait_until_ready()
        old.wait_until_ready()
        for key in ["flags/sale", *(f"junk/{number}" for number in range(50))]:
            assert new.status("DELETE", f"/map/{key}?replicas=1&wait=1m") == 404

        expected = contents(new)
        compare("the release has the tombstones when the deletions return", expected, contents(old))
        compare("and finds no problem", [], old.problems())

        with node(NEW, 3, [2, 3]) as newcomer:
            newcomer.wait_until_ready()
            eventually("a new pod gets them from the release", lambda: contents(newcomer) == expected)
            check_both_marks("passed on", newcomer)

    with node(OLD, 1, [1]) as rolled_back:
        rolled_back.wait_until_ready()
        compare("the release opens the new files", expected, contents(rolled_back))

    with node(NEW, 2, [2]) as upgraded:
        upgraded.wait_until_ready()
        compare("the new binary opens the release's files", expected, contents(upgraded))
        check_both_marks("saved", upgraded)
