"""A released binary and a new one take turns in one folder of backups. Each goes on with what the other has left there.

Each command talks to a sidecar of the other binary, as it can during a rollout.
"""

import contextlib
import json

from harness import commands

from .sidecar import ready_sidecar, serials_in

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
    with ready_sidecar(sidecar_binary, 1, GROUP | {"DRAIN_TIMEOUT": "0s"}) as node:
        yield Site(folder, binary, node)


def hand_over(site, binary):
    """The same map and folder, for the commands of this binary."""
    return Site(site.folder, binary, site.node)


def test_backups_rotate(tmp_path, binaries):
    first, second = binaries

    with new_map(tmp_path, first, second) as site:
        site.put(KEYS)
        site.run("backup")
        site.run("backup")
        site_name = (tmp_path / ".site").read_text()

        lost_maps = hand_over(site, second).run("backup", "--keep=2")
        assert (site.serials(), lost_maps) == ([2, 3], 0), "the numbers go on, the oldest backup rotates, and no map is lost"
        assert (tmp_path / ".site").read_text() == site_name, "the site keeps its name"


def test_the_backup_of_a_lost_map_is_held_until_it_is_restored(tmp_path, binaries):
    first, second = binaries

    with new_map(tmp_path, first, second) as site:
        site.put({"price": "outdated"})
        site.run("backup")
        site.put(KEYS)
        site.run("backup")

    with new_map(tmp_path, second, first) as site:
        site.put({"later": "yes"})
        lost_maps = site.run("backup", "--keep=1")
        assert (site.serials(), lost_maps) == ([2, 3], 1), "the last backup of a lost map is held and reported"

        site.run("restore")
        assert site.map() == KEYS | {"later": "yes"}, "a restore gives the whole map"
        assert (site.serials(), site.serials("settled")) == ([2, 3, 4], [2]), "it makes a backup, and settles the restored one"

        lost_maps = hand_over(site, first).run("backup", "--keep=1")
        assert (site.serials(), lost_maps) == ([5], 0), "to the first binary too, that one counts as restored"


def test_a_backup_with_other_values_is_held(tmp_path, binaries):
    first, second = binaries

    with new_map(tmp_path, first, second) as site:
        site.put(KEYS)
        site.run("backup")

    with new_map(tmp_path, first, second) as site:
        site.put({"price": "factory"})
        site.run("restore")
        assert site.serials("differs") == [1], "a restore that has left a value marks its backup"

        successor = hand_over(site, second)
        lost_maps = successor.run("backup", "--keep=1")
        assert (site.serials(), lost_maps) == ([1, 3], 0), "the second binary holds that backup, but not as a lost map"

        successor.run("restore", "--backup=1", "--overwrite", "--prefix=price")
        assert site.map() == KEYS, "it takes the value from there"

        successor.run("backup", "--keep=1", "--give-up=1")
        assert [it.suffix for it in tmp_path.glob("0*")] == [".ndjson"], "and gives the backup up, with its markers"


def test_a_lost_map_is_given_up(tmp_path, binaries):
    first, second = binaries

    with new_map(tmp_path, first, second) as site:
        site.put(KEYS)
        site.run("backup")

    with new_map(tmp_path, second, first) as site:
        site.put({"later": "yes"})
        site.run("backup", "--give-up=all")

        lost_maps = hand_over(site, first).run("backup", "--keep=1")
        assert (site.serials(), lost_maps) == ([3], 0), "a lost map that one binary has given up rotates in the other"
