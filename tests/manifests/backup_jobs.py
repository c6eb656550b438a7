"""Runs the containers of deploy/backup's two Jobs as processes, against real sidecars, through losses and failures.

Usage: tests/manifests/backup_jobs.py BINARY    Needs PyYAML, kubectl and rclone.
The last line is the verdict: "backup jobs: N passed, N failed". tests/node/command_line/backups.rs has the volumes that need root.
"""

import collections
import concurrent.futures
import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import yaml
from application import shop
from harness import ROOT
from harness.commands import attempt, run
from harness.manifests import kustomize, layer, objects_in, pod_of
from harness.pages import block
from harness.report import check, run_tests, same, suite, tests_in
from harness.sidecar import Sidecar, new_ip
from harness.wait import until

BINARY = str(Path(sys.argv[1]).resolve())
_, BACKUP, RESTORE = objects_in((ROOT / "deploy/backup/backup.yaml").read_text())
GROUP = {"CLIENT_PORT": "4747", "PEER_PORT": "46747", "CLUSTER": "shop", "DRAIN_TIMEOUT": "0s"}
POD_FIELDS = {"MY_NODE_NAME": "localhost", "MY_POD_NAMESPACE": "default", "CLUSTER": "shop"}

Outcome = collections.namedtuple("Outcome", ["has_succeeded", "log"])


class Site:
    """A volume of backups, and a group of one pod."""

    def __init__(self, stack):
        self.stack = stack
        self.top = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.volume = self.top / "backup"
        self.volume.mkdir()
        self.begin_map()

    def begin_map(self, **settings):
        self.pod = self.stack.enter_context(Sidecar(BINARY, new_ip(), GROUP | settings))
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

    def date_newest_backup(self, time):
        newest = self.file_of(self.serials()[-1])
        newest.rename(self.volume / re.sub("[^_]*Z", time, newest.name))

    def check_harmless_failure(self, text, words, job, *options, **variables):
        before = self.files(), self.map()
        check_failure(text, words, job(*options, **variables))
        same("and it changes neither the files nor the map", (self.files(), self.map()), before)


def log_of(outcome):
    assert outcome.has_succeeded, outcome.log
    return outcome.log


def check_failure(text, words, outcome):
    check(not outcome.has_succeeded and re.search(words, outcome.log), f"{text} fails, and names the next step", outcome)


def in_new_site(test):
    def with_site():
        with contextlib.ExitStack() as stack:
            test(Site(stack))

    with_site.__name__ = test.__name__
    return with_site


# --- rotation ---


def test_the_newest_backups_are_kept_whatever_the_clock_says(site):
    site.put(price=1)
    log = site.back_up()
    [name] = site.files()
    same("a run names its file", log.splitlines()[-1], f"saved 1 keys as {name}")
    same("which only its owner can read", (site.volume / name).stat().st_mode & 0o777, 0o600)
    same("and whose name has the lineage", name.split("_")[1], site.pod.request("GET", "/problems").headers["Lineage"])
    same("and the checksum", name.split("_")[2], run("md5sum", site.volume / name)[:8])

    site.back_up()
    site.date_newest_backup("2099-01-01T0000Z")
    site.back_up(13)
    site.date_newest_backup("1970-01-01T0000Z")
    site.back_up()
    same("of 16 backups, the newest 14 are kept", site.serials(), list(range(3, 17)))

    for leftover in [".new-killed", ".gossip-sidecar-0123", "00001_2027-01-01T0317Z.ndjson.differs", "notes.ndjson"]:
        (site.volume / leftover).touch()
    site.back_up()
    same("what killed runs have left is removed, and a user's file stays", site.files()[14:], ["notes.ndjson"])
    same("beside the backups", len(site.serials()), 14)


def test_runs_at_the_same_time_take_numbers_of_their_own(site):
    site.put(**{f"page-{number}": "x" * 500_000 for number in range(4)})

    def back_up(_):
        return run(BINARY, "backup", site.volume, "--server", f"{site.pod.ip}:4747")

    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        list(pool.map(back_up, range(6)))
    same("six runs leave six backups", site.serials(), list(range(1, 7)))


def test_no_value_of_keep_loses_a_backup_by_mistake(site):
    site.put(price=1)
    site.back_up(2)

    for keep in ["0", "00", "09", "99999999999999999999999"]:
        before = site.serials()
        site.back_up(KEEP=keep)
        same(f"KEEP={keep} keeps all of {len(before)} backups", site.serials()[:-1], before)

    for keep in ["", "many", "-1", "1.5", "2 days", "1\n"]:
        before = site.serials()
        check_failure(f"KEEP={keep!r}", "set it to a number", site.try_to_back_up(KEEP=keep))
        same("but saves its backup, and removes none", site.serials()[:-1], before)

    site.back_up(KEEP="1")
    same("KEEP=1 keeps the new one", site.serials(), [13])


def test_leading_zeros_do_not_make_a_number_octal(site):
    for night in range(1, 13):
        site.put(night=night)
        site.back_up(KEEP="010")
    same("KEEP=010 keeps ten", site.serials(), list(range(3, 13)))

    site.lose_map()
    site.put(session="bob")
    log = site.back_up()
    check(log.endswith("run backup with --give-up 12\n"), "a run names the lost map's number", log)
    same("a number chooses its backup, with or without zeros", [site.restore(BACKUP=it) for it in ["10", "00012"]], [[10], [12]])


# --- losses ---


def test_a_restore_undoes_nothing_since_the_loss(site):
    site.put(price=1, flag="on", coupon="valid")
    site.pod.put("old-session", "ann", "ttl=1h")
    site.back_up(2)

    site.lose_map()
    site.put(flag="off", session="bob")
    site.pod.request("DELETE", "/map/coupon")
    log = site.back_up(3, KEEP="2")
    same("the last backup from before a loss outlasts the rotation", site.serials(), [2, 4, 5])
    check(re.search("lost after 00002_.*--give-up 2$", log), "and each run says so", log)

    log = log_of(site.try_to_restore(KEEP="2"))
    same("the restore lists all backups", re.findall(r"backup (\d): \S+ has (\d) keys", log), [("2", "4"), ("4", "2"), ("5", "2")])
    same("the lasting keys are back, and nothing is undone", site.map(), {"price": "1", "flag": "off", "session": "bob"})
    same("it makes a backup, and removes none", site.serials(), [2, 4, 5, 6])

    site.check_harmless_failure("a second restore", "no lost map is left.*add --backup", site.try_to_restore)
    site.back_up(KEEP="2", GIVE_UP="2")
    same("once it is given up, the backup rotates, and leaves no marker", (site.serials(), len(site.files())), ([6, 7], 2))


def test_a_loss_is_known_without_a_backup_since(site):
    site.put(price=1)
    site.back_up()

    site.lose_map()
    site.check_harmless_failure("the backup of an empty map", "map is empty: restore it", site.try_to_back_up)
    same("the restore takes the last backup", site.restore(), [1])

    site.lose_map()
    same("after a second loss at once, it takes the one that the first restore has made", site.restore(), [2])
    same("which has the keys", site.map(), {"price": "1"})

    site.back_up(KEEP="1")
    same("the restored backups rotate, and leave no marker", (site.serials(), len(site.files())), ([4], 1))


def test_two_losses_in_a_row_are_restored_together(site):
    site.put(price=1, flag="on")
    site.back_up()
    site.lose_map()
    site.put(flag="off", order=7)
    site.back_up(2, KEEP="1")
    site.lose_map()
    site.put(session="bob")
    site.back_up(2, KEEP="1")

    same("the restore takes the last backup of each lost map", site.restore(), [1, 3])
    same("and the later one wins", site.map(), {"price": "1", "flag": "off", "order": "7", "session": "bob"})

    site.back_up(KEEP="1")
    same("so the earlier one is held for its other value", site.serials(), [1, 7])


def test_a_restore_without_a_loss_needs_a_number(site):
    site.check_harmless_failure("a restore without a backup", "there is no backup: restore an uploaded one", site.try_to_restore)
    site.put(price=1)
    site.pod.put("session", "ann", "ttl=1h")
    site.back_up()
    site.check_harmless_failure("a restore without a loss", "add --backup with a number", site.try_to_restore)

    site.put(price=2)
    site.back_up()
    site.lose_map()
    for wrong in ["3", "0", ".*", "../backup"]:
        site.check_harmless_failure(f"BACKUP={wrong}", "add --backup with a number", site.try_to_restore, BACKUP=wrong)

    same("a number chooses an earlier backup", (site.restore(BACKUP="1"), site.map()), ([1], {"price": "1"}))
    same("and so does a name", site.restore(BACKUP=site.files()[0], OPTION="--with-ttl"), [1])
    same("the option reaches the command", site.map(), {"price": "1", "session": "ann"})
    same("the last backup from before the loss still waits", site.restore(), [2])


def test_a_lost_map_can_be_given_up(site):
    for night in range(3):
        site.lose_map()
        site.put(night=night)
        site.back_up(KEEP="1")

    site.back_up(KEEP="1", GIVE_UP="many")
    same("a wrong GIVE_UP gives up nothing", site.serials(), [1, 2, 4])
    site.back_up(KEEP="1", GIVE_UP="2")
    same("a number gives up one map", site.serials(), [1, 5])
    site.back_up(KEEP="2", GIVE_UP="all")
    same("and `all` the others", site.serials(), [5, 6])

    site.lose_map()
    same("which does not touch a later loss", site.restore(), [6])


def test_every_lost_map_is_kept_however_many_there_are(site):
    for night in range(10):
        site.lose_map()
        site.put(night=night)
        site.back_up(KEEP="2")
    same("the last backup of each map is kept", site.serials(), list(range(1, 11)))

    site.back_up(KEEP="2", GIVE_UP="all")
    same("once they are given up, the rotation is the usual one", site.serials(), [10, 11])


def test_a_map_that_returns_makes_up_for_no_loss(site):
    snapshot = site.top / "map"
    site.lose_map(SNAPSHOT_FILE=str(snapshot))
    site.put(price=1)
    until("the first save", snapshot.exists, site.pod.log)
    shutil.copy(snapshot, site.top / "old-map")

    site.put(coupon="valid")
    site.back_up()
    first_lineage = site.file_of(1).name.split("_")[1]

    site.lose_map()
    site.put(order=42)
    site.back_up()

    site.lose_map(SNAPSHOT_FILE=str(site.top / "old-map"))
    site.put(price=2)
    site.back_up(2, KEEP="1")
    same("an old snapshot brings back the first lineage", site.file_of(4).name.split("_")[1], first_lineage)
    same("its earlier backup is held, and that of the map in between", site.serials(), [1, 2, 4])

    site.back_up(2, KEEP="1", GIVE_UP="2")
    same("also once the map in between is given up", site.serials(), [1, 6])
    same("and a restore brings its keys", (site.restore(), site.map()), ([1], {"coupon": "valid", "price": "2"}))


def test_a_sidecar_that_has_lost_its_group_gives_up_nothing(site):
    site.put(price=1)
    site.back_up()

    alone = {"SERVICE_DNS_NAME": new_ip(), "READY_TIMEOUT": "1s"}
    site.check_harmless_failure("a run with such a sidecar", "incomplete", site.try_to_back_up, guest=alone, GIVE_UP="all")


def test_only_a_whole_restore_settles_a_backup(site):
    site.put(**{"flags/a": "on", "price": 1})
    site.back_up()
    site.lose_map()

    files = site.files()
    log = log_of(site.try_to_restore(OPTION="--dry-run"))
    same("a dry run names the keys, and writes none", (log.splitlines()[:2], site.map()), (["flags/a", "price"], {}))

    site.restore("--prefix", "flags/")
    same("a prefix selects keys, and neither run changes the folder", (site.map(), site.files()), ({"flags/a": "on"}, files))
    same("so the next restore takes the same backup", (site.restore(), len(site.map())), ([1], 2))


def test_values_that_a_restore_has_left_stay_in_their_backup(site):
    site.put(**{"settings/a": "tuned", "settings/b": "factory", "price": 1})
    site.back_up()
    site.lose_map()
    site.put(**{"settings/a": "factory", "settings/b": "factory"})

    log = log_of(site.try_to_restore())
    same("the restore names the key that differs, and no other", re.findall(r'"(settings/\w)"', log), ["settings/a"])

    log += site.back_up(3, KEEP="1")
    check(site.serials() == [1, 5] and "was lost" not in log, "the backup is held, but not as that of a lost map", log)
    site.check_harmless_failure("another restore", "no lost map is left", site.try_to_restore)

    [options] = re.findall("run restore with (.*), first with --dry-run", log)
    site.restore(*options.replace("'", "").split())
    same("the command that it names takes the backup's value", site.map()["settings/a"], "tuned")

    site.back_up(KEEP="1", GIVE_UP="1")
    same("once it is given up, the backup goes with its markers", (site.serials(), len(site.files())), ([6], 1))


def test_a_map_of_nothing_but_keys_that_expire_is_restored_on_request(site):
    site.pod.put("sessions/ann", "in", "ttl=1h")
    site.pod.put("bans/eve", "spam", "ttl=30d")
    site.back_up()
    site.lose_map()

    log = log_of(site.try_to_restore())
    check("--with-ttl --prefix" in log and "was lost" not in log and site.map() == {}, "the restore succeeds without a key", log)
    same("and no pod says that the map began empty", site.pod.request("GET", "/problems").headers["Started-Empty"], None)

    site.restore("--with-ttl", "--prefix", "bans/")
    same("a second run brings the bans without the sessions", site.map(), {"bans/eve": "spam"})


def test_a_damaged_backup_is_not_restored_and_the_one_before_is_kept(site):
    damages = {
        "cut at a line's end": lambda text: text.splitlines(keepends=True)[0],
        "cut within a line": lambda text: text[:-5],
        "emptied": lambda _: "",
        "changed": lambda text: text.replace("valid", "vapid"),
    }
    site.put(price=1, coupon="valid")

    for name, damage in damages.items():
        site.back_up(2, KEEP="2", GIVE_UP="all")
        intact, damaged = site.serials()
        site.file_of(damaged).write_text(damage(site.file_of(damaged).read_text()))

        site.lose_map()
        site.put(session="bob")
        site.back_up(KEEP="1")
        same(f"if the last backup was {name}, the one before is held too", site.serials()[:-1], [intact, damaged])

        site.check_harmless_failure("its restore", "is damaged: .*add --backup", site.try_to_restore)
        site.restore(BACKUP=str(intact))
        same("the one before brings the keys", site.map(), {"coupon": "valid", "price": "1", "session": "bob"})


def test_a_file_without_a_checksum_must_end_with_a_whole_line(site):
    line = '{"key":"price","value":"1"}\n'
    for serial, text in enumerate([line, line, line[:-5], ""], 1):
        (site.volume / f"{serial:05}_2027-01-0{serial}T0317Z.ndjson").write_text(text)

    site.put(session="bob")
    site.back_up(KEEP="1")
    same("of the files of 0.10.0, the last whole one is held", site.serials(), [2, 3, 4, 5])
    same("and can be restored", (site.restore(BACKUP="2"), site.map()["price"]), ([2], "1"))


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
    same("the first command names the keys that would change", keys, ["flags/changed", "flags/deleted"])

    site.back_up()
    log = log_of(site.try_to_restore(*look))
    check("add --backup 12" in log and log.startswith("\n".join(keys)), "it passes over a backup that holds the mistake", log)
    site.check_harmless_failure("an undo without a number", "may hold the mistake", site.try_to_restore, *look[:-1])

    files = site.files()
    site.restore(*undo)
    same("the second brings them back, and no login", site.map(), flags | {"flags/new": "on", "price": "2"})
    same("and leaves the folder as it is", site.files(), files)


def test_the_manuals_line_for_cron_makes_backups_that_restore_takes(site):
    line = block("docs/OPERATIONS.md", "17 3 * * *").splitlines()[0].removeprefix("17 3 * * * gossip-sidecar ")
    words = line.replace("/var/backups/map", str(site.volume)).replace("localhost", "{}").split()

    site.put(price=1)
    run(BINARY, *(it.format(site.pod.ip) for it in words), env={})
    site.lose_map()
    run(BINARY, "restore", *(it.format(site.pod.ip) for it in words[1:]), env={})
    same("the map is back", (site.map(), site.serials()), ({"price": "1"}, [1, 2]))


def test_a_restore_fits_the_groups_limits(site):
    limits = {"MAX_STORE_BYTES": "8MiB", "MAX_VALUE_BYTES": "2MiB", "MAX_KEY_BYTES": "2KiB"}
    large = {"k" * 2000: "v" * 2_000_000}
    site.lose_map(**limits)
    site.put(**large)
    site.back_up()

    site.lose_map(**limits)
    site.restore()
    check(site.map() == large, "keys and values beyond the default limits come back")


# --- failures, and the steps that their messages name ---


def test_an_empty_or_incomplete_export_is_no_backup(site):
    site.check_harmless_failure("the backup of an empty map", "write a key", site.try_to_back_up)
    site.put(**{f"page-{number}": "x" * 500_000 for number in range(4)})
    site.back_up()

    alone = {"SERVICE_DNS_NAME": new_ip(), "READY_TIMEOUT": "1s"}
    site.check_harmless_failure("a backup that finds no group", "incomplete", site.try_to_back_up, guest=alone)

    cramped = {"MAX_STORE_BYTES": "1MiB", "READY_TIMEOUT": "1s"}
    site.check_harmless_failure("a backup that is too small", "incomplete", site.try_to_back_up, guest=cramped)
    site.back_up(guest=cramped | {"MAX_STORE_BYTES": "4MiB", "READY_TIMEOUT": "2m"})
    same("with a higher limit it succeeds", site.serials(), [1, 2])


def test_a_restore_that_does_not_fit_waits_for_a_larger_map(site):
    site.put(**{f"page-{number}": "x" * 500_000 for number in range(4)})
    site.back_up()

    site.lose_map(MAX_STORE_BYTES="1MiB")
    site.check_harmless_failure("a restore into a smaller map", "MAX_STORE_BYTES", site.try_to_restore)
    site.lose_map()
    same("with a higher limit it succeeds", (site.restore(), len(site.map())), ([1], 4))


def test_a_group_that_may_lack_keys_is_restored_only_by_force(site):
    site.put(price=1)
    site.back_up()

    absent_ip = new_ip()
    site.lose_map(SERVICE_DNS_NAME=absent_ip, READY_TIMEOUT="1s")
    check_failure("a restore while the map may be out of reach", "add --force", site.try_to_restore())
    same("and writes nothing", site.pod.status("GET", "/map/price"), 404)

    check_failure("the backup after a forced restore", "once that has ended, run restore again", site.try_to_restore(OPTION="--force"))
    same("but the keys are back", site.pod.get("/map/price"), b"1")

    with Sidecar(BINARY, absent_ip, GROUP):
        until("the problem to end", lambda: b"keys_missing" not in site.pod.get("/problems"), site.pod.log)
        same("once the problem has ended, the Job succeeds", site.restore(), [1])


# --- uploads ---


def with_upload():
    """The backup's CronJob with the manual's patch."""
    objects = kustomize(layer([shop()], ["sidecar", "backup"], patches=yaml.safe_load(block("docs/INSTALL.md", "rclone"))))
    return next(it for it in objects if it["kind"] == "CronJob" and not it["spec"].get("suspend"))


def serve_s3(site):
    """Returns the folder of the buckets, and the variables of the Secret that leads there."""
    buckets, ip = site.top / "s3", new_ip()
    buckets.mkdir()

    command = ["rclone", "serve", "s3", buckets, f"--addr={ip}:9000", "--auth-key=site,secret", "--dir-cache-time=0", "--config="]
    server = site.stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
    site.stack.callback(server.kill)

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

    check_failure("an upload without a bucket", "NoSuchBucket", site.try_to_back_up(**upload))
    same("it creates none, and the volume has the backup all the same", (list(buckets.iterdir()), site.serials()), ([], [1]))

    (buckets / "backups").mkdir()
    site.back_up(**upload)
    [folder] = (buckets / "backups").iterdir()
    uploaded = contents_of(folder)
    same("the next run uploads both backups, and nothing else", (uploaded, len(list(folder.iterdir()))), (contents_of(site.volume), 2))

    site.file_of(1).write_text("damaged")
    site.back_up(**upload)
    check(uploaded.items() < contents_of(folder).items(), "a file that was damaged on the volume does not replace its copy")


def test_the_sites_of_a_fleet_upload_to_folders_of_their_own(site):
    buckets, secret = serve_s3(site)
    (buckets / "backups").mkdir()
    upload = {"cronjob": with_upload()} | secret
    site.put(price=1)

    def new_folders(**variables):
        before = set((buckets / "backups").iterdir())
        site.back_up(**upload, **variables)
        return [re.sub("[0-9a-f]{8}$", "RANDOM", it.name) for it in set((buckets / "backups").iterdir()) - before]

    same("a site gets a folder", new_folders(), ["localhost.default.shop.RANDOM"])
    same("and keeps it, even on another node", new_folders(MY_NODE_NAME="node.example.com"), [])

    site.volume = shutil.copytree(site.volume, site.top / "clone")
    same("a clone in another namespace gets its own", new_folders(MY_POD_NAMESPACE="staging"), ["localhost.staging.shop.RANDOM"])
    same("and so does one of another group", new_folders(MY_POD_NAMESPACE="staging", CLUSTER="cart"), ["localhost.staging.cart.RANDOM"])

    site.volume = site.top / "another-shop"
    site.volume.mkdir()
    same("a site with all the same names has another", new_folders(), ["localhost.default.shop.RANDOM"])
    same("a site can be given a name", new_folders(SITE="york"), ["york"])


with suite("backup jobs"):
    run_tests(map(in_new_site, tests_in(globals())))
