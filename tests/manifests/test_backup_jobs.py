"""Runs the containers of deploy/backup's two Jobs as processes, against real sidecars, through losses and failures.

tests/node/command_line/backups has the rules of the two commands.
"""

import collections
import json
import os
import re
import shutil
import socket
import subprocess

import pytest
import yaml
from harness import BINARY, ROOT
from harness.commands import attempt, run
from harness.manifests import kustomize, layer, objects_in, pod_of
from harness.pages import block
from harness.sidecar import Sidecar, new_ip
from harness.wait import until

from .application import shop

_, BACKUP, RESTORE = objects_in((ROOT / "deploy/backup/backup.yaml").read_text())
GROUP = {"CLIENT_PORT": "4747", "PEER_PORT": "46747", "CLUSTER": "shop", "DRAIN_TIMEOUT": "0s"}
POD_FIELDS = {"MY_NODE_NAME": "localhost", "MY_POD_NAMESPACE": "default", "CLUSTER": "shop"}

Outcome = collections.namedtuple("Outcome", ["has_succeeded", "log"])


class Site:
    """A volume of backups, and a group of one pod."""

    def __init__(self, stage):
        self.stage = stage
        self.volume = stage.folder / "backup"
        self.volume.mkdir()
        self.begin_map()

    def begin_map(self, **settings):
        self.pod = self.stage.enter_context(Sidecar(BINARY, new_ip(), GROUP | settings))
        self.pod.wait_until_ready()

    def lose_map(self, **settings):
        self.pod.crash()
        self.begin_map(**settings)

    def put(self, **values):
        for key, value in values.items():
            self.pod.put(key, str(value))

    def map(self):
        lines = run(BINARY, "export", "--server", f"{self.pod.ip}:4747").splitlines()
        return {it["key"]: it["value"] for it in map(json.loads, lines)}

    def files(self):
        return sorted(it.name for it in self.volume.iterdir() if it.name != ".site")

    def serials(self):
        return [int(it.partition("_")[0]) for it in self.files() if it.endswith("Z.ndjson")]

    def file_of(self, serial):
        [found] = self.volume.glob(f"{serial:05}_*Z.ndjson")
        return found

    def run_job(self, cronjob, options, variables, guest=None):
        """The options are added as by job.sh, and the variables are given to all containers, as by `kubectl set env`."""
        spec = pod_of(cronjob["spec"]["jobTemplate"])["spec"]
        sidecar, *containers = spec["initContainers"] + spec["containers"]

        settings = GROUP | {it["name"]: it["value"] for it in sidecar["env"] if "value" in it} | {"SERVICE_DNS_NAME": self.pod.ip}
        del settings["GOSSIP_KEY_FILE"]

        log = ""
        with Sidecar(BINARY, new_ip(), settings | (guest or {}), sidecar.get("args", [])) as own:
            own.wait_until_ready()
            for container in containers:
                env = POD_FIELDS | {it["name"]: it["value"] for it in container["env"] if "value" in it} | variables
                words = container["args"] if "command" in container else [*container["args"][:2], *options, *container["args"][2:]]
                words = [it.replace("127.0.0.1", own.ip).replace("$(OPTION)", env.get("OPTION", "")) for it in words]

                done = attempt(*container.get("command", [BINARY]), *words, cwd=self.volume, env=env | {"PATH": os.environ["PATH"]})
                log += done.stdout + done.stderr
                if done.returncode != 0:
                    break

            # What has not been handed over by now is lost.
            own.crash()
        return Outcome(done.returncode == 0, log)

    def try_to_back_up(self, *options, cronjob=BACKUP, guest=None, **variables):
        return self.run_job(cronjob, options, variables, guest)

    def try_to_restore(self, *options, **variables):
        return self.run_job(RESTORE, options, variables)

    def back_up(self, times=1, **options):
        return [log_of(self.try_to_back_up(**options)) for _ in range(times)][-1]

    def restore(self, *options, **variables):
        """Returns the numbers of the backups that the log names as restored."""
        return sorted(int(it) for it in re.findall(r": restoring (\d+)_", log_of(self.try_to_restore(*options, **variables))))

    def check_harmless_failure(self, words, job, *options, **variables):
        before = self.files(), self.map()
        check_failure(words, job(*options, **variables))
        assert (self.files(), self.map()) == before, "the failure changes neither the files nor the map"


def log_of(outcome):
    assert outcome.has_succeeded, outcome.log
    return outcome.log


def check_failure(words, outcome):
    assert not outcome.has_succeeded, outcome.log
    assert re.search(words, outcome.log), "the log names the next step"


@pytest.fixture
def site(stage):
    return Site(stage)


# --- the Jobs ---


def test_the_variables_of_the_backups_job_reach_the_command(site):
    site.put(price=1)
    site.back_up(15)
    assert site.serials() == list(range(2, 16)), "the Job keeps 14 backups"
    check_failure("set it to a number", site.try_to_back_up(KEEP=""))

    site.lose_map()
    site.put(session="bob")
    site.back_up(KEEP="1")
    assert site.serials() == [16, 17], "KEEP=1 leaves the new backup, and that of the lost map"
    site.back_up(KEEP="1", GIVE_UP="all")
    assert site.serials() == [18], "GIVE_UP lets that go"


def test_two_losses_in_a_row_take_two_jobs(site):
    site.put(price=1)
    site.pod.put("session", "ann", "ttl=1h")
    site.back_up()
    site.lose_map()
    site.put(order=7)
    site.back_up()
    site.lose_map()

    assert (site.restore(), site.map()) == ([2], {"order": "7"}), "the Job takes the last backup before the latest loss"
    site.check_harmless_failure("the map was lost after 00001_.*--backup 1", site.try_to_restore)

    assert site.restore(BACKUP="1", OPTION="--with-ttl") == [1], "BACKUP chooses the older one"
    assert site.map() == {"order": "7", "price": "1", "session": "ann"}, "OPTION reaches the command"


def test_a_sidecar_that_has_lost_its_group_gives_up_nothing(site):
    site.put(price=1)
    site.back_up()

    alone = {"SERVICE_DNS_NAME": new_ip(), "READY_TIMEOUT": "1s"}
    site.check_harmless_failure("incomplete", site.try_to_back_up, guest=alone, GIVE_UP="all")


def test_the_manuals_commands_undo_a_mistake(site):
    flags = {"flags/changed": "on", "flags/deleted": "on", "flags/same": "on"}
    site.put(**flags, price=1)
    site.pod.put("flags/login", "ann", "ttl=1h")
    site.back_up(12)

    site.put(**{"flags/changed": "off", "flags/new": "on"}, price=2)
    site.pod.delete("flags/deleted")
    site.pod.delete("flags/login")

    look, undo = [it.partition(" restore ")[2].split() for it in block("docs/OPERATIONS.md", "--overwrite").splitlines()]
    keys = [it for it in log_of(site.try_to_restore(*look)).splitlines() if not it.startswith("gossip-sidecar: ")]
    assert keys == ["flags/changed", "flags/deleted"], "the first command names the keys that would change"

    site.back_up()
    log = log_of(site.try_to_restore(*look))
    assert "add --backup 12" in log and log.startswith("\n".join(keys)), "it passes over a backup that holds the mistake"
    site.check_harmless_failure("may hold the mistake", site.try_to_restore, *look[:-1])

    files = site.files()
    site.restore(*undo)
    assert site.map() == flags | {"flags/new": "on", "price": "2"}, "the second brings them back, and no login"
    assert site.files() == files, "it leaves the folder as it is"


def test_the_manuals_line_for_cron_makes_backups_that_restore_takes(site):
    line = block("docs/OPERATIONS.md", "17 3 * * *").splitlines()[0].removeprefix("17 3 * * * gossip-sidecar ")
    words = line.replace("/var/backups/map", str(site.volume)).replace("localhost", "{}").split()

    site.put(price=1)
    run(BINARY, *(it.format(site.pod.ip) for it in words), env={})
    site.lose_map()
    run(BINARY, "restore", *(it.format(site.pod.ip) for it in words[1:]), env={})
    assert (site.map(), site.serials()) == ({"price": "1"}, [1, 2]), "the map is back"


def test_a_restore_fits_the_groups_limits(site):
    limits = {"MAX_STORE_BYTES": "8MiB", "MAX_VALUE_BYTES": "2MiB", "MAX_KEY_BYTES": "2KiB"}
    large = {"k" * 2000: "v" * 2_000_000}
    site.lose_map(**limits)
    site.put(**large)
    site.back_up()

    site.lose_map(**limits)
    site.restore()

    # A diff of values of this size would take minutes.
    is_restored = site.map() == large
    assert is_restored, "keys and values beyond the default limits come back"


def test_an_empty_or_incomplete_export_is_no_backup(site):
    site.check_harmless_failure("write a key", site.try_to_back_up)
    site.put(**{f"page-{number}": "x" * 500_000 for number in range(4)})
    site.back_up()

    alone = {"SERVICE_DNS_NAME": new_ip(), "READY_TIMEOUT": "1s"}
    site.check_harmless_failure("incomplete", site.try_to_back_up, guest=alone)

    cramped = {"MAX_STORE_BYTES": "1MiB", "READY_TIMEOUT": "1s"}
    site.check_harmless_failure("incomplete", site.try_to_back_up, guest=cramped)
    site.back_up(guest=cramped | {"MAX_STORE_BYTES": "4MiB", "READY_TIMEOUT": "2m"})
    assert site.serials() == [1, 2], "with a higher limit it succeeds"


# --- uploads ---


def with_upload():
    """The backup's CronJob with the manual's patch."""
    objects = kustomize(layer([shop()], ["sidecar", "backup"], patches=yaml.safe_load(block("docs/INSTALL.md", "rclone"))))
    return next(it for it in objects if it["kind"] == "CronJob" and not it["spec"].get("suspend"))


def serve_s3(site):
    """Returns the folder of the buckets, and the variables of the Secret that leads there."""
    buckets, ip = site.stage.folder / "s3", new_ip()
    buckets.mkdir()

    command = ["rclone", "serve", "s3", buckets, f"--addr={ip}:9000", "--auth-key=site,secret", "--dir-cache-time=0", "--config="]
    site.stage.spawn(command, stderr=subprocess.DEVNULL)

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex((ip, 9000)) == 0

    until("the S3 server to listen", is_listening)
    remote = {"TYPE": "s3", "PROVIDER": "Rclone", "ENDPOINT": f"http://{ip}:9000", "ACCESS_KEY_ID": "site", "SECRET_ACCESS_KEY": "secret"}
    patience = {"RCLONE_RETRIES": "1", "RCLONE_LOW_LEVEL_RETRIES": "1", "RCLONE_CONFIG": ""}
    return buckets, {f"RCLONE_CONFIG_BUCKET_{name}": value for name, value in remote.items()} | patience


def contents_of(folder):
    return {it.name: it.read_bytes() for it in folder.glob("*Z.ndjson")}


def test_a_failed_upload_fails_the_job_and_the_next_one_makes_up_for_it(site):
    buckets, secret = serve_s3(site)
    upload = {"cronjob": with_upload()} | secret
    site.put(price=1)

    check_failure("NoSuchBucket", site.try_to_back_up(**upload))
    assert (list(buckets.iterdir()), site.serials()) == ([], [1]), "it creates no bucket, and the volume has the backup all the same"

    (buckets / "backups").mkdir()
    site.back_up(**upload)
    [folder] = (buckets / "backups").iterdir()
    uploaded = contents_of(folder)
    assert (uploaded, len(list(folder.iterdir()))) == (contents_of(site.volume), 2), "the next run uploads both backups, and nothing else"

    site.file_of(1).write_text("damaged")
    site.back_up(**upload)
    assert uploaded.items() < contents_of(folder).items(), "a file that was damaged on the volume does not replace its copy"


def test_the_sites_of_a_fleet_upload_to_folders_of_their_own(site):
    buckets, secret = serve_s3(site)
    (buckets / "backups").mkdir()
    upload = {"cronjob": with_upload()} | secret
    site.put(price=1)

    def new_folders(**variables):
        before = set((buckets / "backups").iterdir())
        site.back_up(**upload, **variables)
        return [re.sub("[0-9a-f]{8}$", "RANDOM", it.name) for it in set((buckets / "backups").iterdir()) - before]

    assert new_folders() == ["localhost.default.shop.RANDOM"], "a site gets a folder"
    assert new_folders(MY_NODE_NAME="node.example.com") == [], "it keeps that, even on another node"

    site.volume = shutil.copytree(site.volume, site.stage.folder / "clone")
    assert new_folders(MY_POD_NAMESPACE="staging") == ["localhost.staging.shop.RANDOM"], "a clone in another namespace gets its own"
    assert new_folders(MY_POD_NAMESPACE="staging", CLUSTER="cart") == ["localhost.staging.cart.RANDOM"], "so does one of another group"

    site.volume = site.stage.folder / "another-shop"
    site.volume.mkdir()
    assert new_folders() == ["localhost.default.shop.RANDOM"], "a site with all the same names has another"
    assert new_folders(SITE="york") == ["york"], "a site can be given a name"
