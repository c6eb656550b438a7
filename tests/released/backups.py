"""A released binary and a new one take turns in one folder of backups. Each goes on with what the other has left there.

Each command talks to a sidecar of the other binary, as it can during a rollout.

Usage: tests/released/backups.py RELEASED-BINARY NEW-BINARY    The last line is the verdict: "backups: N passed, N failed".
"""

import contextlib
import json

from harness import commands
from harness.report import same, suite
from pair import TURNS
from sidecar import FILES, Sidecar, serials_in

# What the Jobs of deploy/backup tell their containers.
GROUP = {"CLUSTER": "my-shop", "MY_POD_NAMESPACE": "shop"}
JOB = GROUP | {"MY_NODE_NAME": "node"}

# The first record of a backup and the last have further members, and must be restored like any other.
KEYS = {"a-first": "1", "flags/sale": "on", "price": "9,99 €", "z-last": "2"}


class Site:
    """A folder of backups, and a map that one binary serves and the other backs up."""

    def __init__(self, folder, binary, node):
        self.folder = folder
        self.binary = binary
        self.node = node

    def ask(self, *words):
        return commands.run(self.binary, *words, "--server", f"{self.node.ip}:8081", env=JOB)

    def run(self, command, *options):
        """Returns how many lost maps the command reports. It must succeed."""
        lines = self.ask(command, self.folder, *options).splitlines()
        return sum(line.startswith("the map was lost") for line in lines)

    def put(self, keys):
        for key, value in keys.items():
            self.node.put(key, value)

    def map(self):
        return {record["key"]: record["value"] for record in map(json.loads, self.ask("export").splitlines())}

    def serials(self, suffix="ndjson"):
        return serials_in(self.folder, suffix)


@contextlib.contextmanager
def new_map(folder, binary, sidecar_binary):
    with Sidecar(sidecar_binary, 1, GROUP | {"DRAIN_TIMEOUT": "0s"}) as node:
        node.wait_until_ready()
        yield Site(folder, binary, node)


def hand_over(site, binary):
    """The same map and folder, for the commands of this binary."""
    return Site(site.folder, binary, site.node)


def check_rotation(name, folder, first, second):
    with new_map(folder, first, second) as site:
        site.put(KEYS)
        site.run("backup")
        site.run("backup")
        site_name = (folder / ".site").read_text()

        lost_maps = hand_over(site, second).run("backup", "--keep=2")
        same(f"{name}: the numbers go on, the oldest backup rotates, and no map is lost", (site.serials(), lost_maps), ([2, 3], 0))
        same(f"{name}: the site keeps its name", (folder / ".site").read_text(), site_name)


def check_loss(name, folder, first, second):
    with new_map(folder, first, second) as site:
        site.put({"price": "outdated"})
        site.run("backup")
        site.put(KEYS)
        site.run("backup")

    with new_map(folder, second, first) as site:
        site.put({"later": "yes"})
        lost_maps = site.run("backup", "--keep=1")
        same(f"{name}: the last backup of a lost map is held and reported", (site.serials(), lost_maps), ([2, 3], 1))

        site.run("restore")
        same(f"{name}: a restore gives the whole map", site.map(), KEYS | {"later": "yes"})
        same(f"{name}: it makes a backup, and settles the restored one", (site.serials(), site.serials("settled")), ([2, 3, 4], [2]))

        lost_maps = hand_over(site, first).run("backup", "--keep=1")
        same(f"{name}: to the first binary too, that one counts as restored", (site.serials(), lost_maps), ([5], 0))


def check_other_values(name, folder, first, second):
    with new_map(folder, first, second) as site:
        site.put(KEYS)
        site.run("backup")

    with new_map(folder, first, second) as site:
        site.put({"price": "factory"})
        site.run("restore")
        same(f"{name}: a restore that has left a value marks its backup", site.serials("differs"), [1])

        successor = hand_over(site, second)
        lost_maps = successor.run("backup", "--keep=1")
        same(f"{name}: the second binary holds that backup, but not as a lost map", (site.serials(), lost_maps), ([1, 3], 0))

        successor.run("restore", "--backup=1", "--overwrite", "--prefix=price")
        same(f"{name}: it takes the value from there", site.map(), KEYS)

        successor.run("backup", "--keep=1", "--give-up=1")
        same(f"{name}: and gives the backup up, with its markers", [it.suffix for it in folder.glob("0*")], [".ndjson"])


def check_giving_up(name, folder, first, second):
    with new_map(folder, first, second) as site:
        site.put(KEYS)
        site.run("backup")

    with new_map(folder, second, first) as site:
        site.put({"later": "yes"})
        site.run("backup", "--give-up=all")

        lost_maps = hand_over(site, first).run("backup", "--keep=1")
        same(f"{name}: a lost map that one binary has given up rotates in the other", (site.serials(), lost_maps), ([3], 0))


with suite("backups"):
    for direction, binaries in TURNS.items():
        for story in [check_rotation, check_loss, check_other_values, check_giving_up]:
            volume = FILES / f"{direction}-{story.__name__}"
            volume.mkdir()
            story(direction, volume, *binaries)
