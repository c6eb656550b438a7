"""Runs the containers of deploy/backup's two Jobs as processes, against real sidecars, through losses and failures.

Usage: tests/manifests/backup_jobs.py BINARY    Needs PyYAML, busybox and kubectl.
The last line is the verdict: "backup jobs: N passed, N failed".
"""

import collections
import contextlib
import json
import os
import re
import shutil
import sys
import tempfile
from pathlib import Path

from harness import ROOT
from harness.commands import attempt, run
from harness.manifests import objects_in, pod_of
from harness.pages import block
from harness.report import check, run_tests, same, suite, tests_in
from harness.sidecar import Sidecar, new_ip
from harness.wait import until

BINARY = str(Path(sys.argv[1]).resolve())
FOLDER = ROOT / "deploy/backup"
_, BACKUP, RESTORE = objects_in((FOLDER / "backup.yaml").read_text())
GROUP = {"CLIENT_PORT": "4747", "PEER_PORT": "46747", "CLUSTER": "shop", "DRAIN_TIMEOUT": "0s"}

TOOLS = ["awk", "cat", "cp", "cut", "date", "df", "expr", "grep", "ls", "md5sum", "mv", "rm"]
TOOLS += ["sed", "sort", "stat", "sync", "tail", "touch", "tr", "uniq", "wc"]

# The tools as on a volume of $ROOM KiB. Like the real one, a `cp` that fails leaves a file.
SMALL_VOLUME = """
free_kib() { echo $((ROOM - $(cat .new-* * 2>/dev/null | wc -c) / 1024)); }
cp() { command cp "$@"; [ "$(free_kib)" -ge 0 ]; }
df() { echo "volume $ROOM used $(free_kib)"; }
"""
READ_ONLY_VOLUME = "cp() { false; }; touch() { false; }"
PAGE_OF_100_KIB = "x" * 102_400

Outcome = collections.namedtuple("Outcome", ["has_succeeded", "log"])


class Site:
    """A volume of backups, and a group of one pod."""

    def __init__(self, stack):
        self.stack = stack
        self.top = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.volume = self.top / "backup"
        self.volume.mkdir()

        self.tools = self.top / "busybox"
        self.tools.mkdir()
        run("busybox", "--install", "-s", self.tools)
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
        return sorted(it.name for it in self.volume.iterdir())

    def serials(self):
        return [int(it.partition("_")[0]) for it in self.files() if it.endswith("Z.ndjson")]

    def file_of(self, serial):
        [found] = self.volume.glob(f"{serial:05}_*Z.ndjson")
        return found

    def run_job(self, cronjob, variables, *, functions="", guest=None, order=None):
        """The variables are given to all containers, as by `kubectl set env`. The shell functions stand in for tools."""
        spec = pod_of(cronjob["spec"]["jobTemplate"])["spec"]
        sidecar, *containers = spec["initContainers"] + spec["containers"]
        if order:
            containers.sort(key=lambda it: order.index(it["name"]))

        settings = GROUP | {it["name"]: it["value"] for it in sidecar["env"] if "value" in it} | {"SERVICE_DNS_NAME": self.pod.ip}
        del settings["GOSSIP_KEY_FILE"]

        with Sidecar(BINARY, new_ip(), settings | (guest or {}), sidecar.get("args", [])) as own:
            own.wait_until_ready()
            outcome = self.run_containers(containers, own, variables, functions)

            # What has not been handed over by now is lost.
            own.crash()
        return outcome

    def run_containers(self, containers, sidecar, variables, functions):
        scratch = tempfile.mkdtemp(dir=self.top)
        fields = {"POD": Path(scratch).name, "MY_NODE_NAME": "localhost", "MY_POD_NAMESPACE": "default", "CLUSTER": "shop"}
        log = ""

        for container in containers:
            env = {it["name"]: it["value"] if "value" in it else fields[it["name"]] for it in container.get("env", [])}
            env |= {"PATH": str(self.tools)} | variables

            words = container.get("command", [BINARY]) + container["args"]
            words = [it.replace("/var/tmp", scratch).replace("127.0.0.1", sidecar.ip) for it in words]
            words = [env["OPTION"] if it == "$(OPTION)" else it for it in words]
            if "command" in container:
                words[2] = f"{functions}\n{words[2]}"

            done = attempt(*words, cwd=self.volume, env=env)
            log += done.stdout + done.stderr
            if done.returncode != 0:
                return Outcome(False, log)
        return Outcome(True, log)

    def try_to_back_up(self, functions="", guest=None, **variables):
        return self.run_job(BACKUP, variables, functions=functions, guest=guest)

    def try_to_restore(self, order=None, **variables):
        return self.run_job(RESTORE, variables, order=order)

    def back_up(self, times=1, **options):
        return [log_of(self.try_to_back_up(**options)) for _ in range(times)][-1]

    def restore(self, **options):
        """Returns the numbers of the backups that the log names as restored."""
        return [int(it) for it in re.findall(r"^restoring (\d+)_", log_of(self.try_to_restore(**options)), re.MULTILINE)]

    def check_harmless_failure(self, text, words, job, **options):
        before = self.files(), self.map()
        check_failure(text, words, job(**options))
        same("and it changes neither the files nor the map", (self.files(), self.map()), before)


def log_of(outcome):
    assert outcome.has_succeeded, outcome.log
    return outcome.log


def check_failure(text, words, outcome):
    check(not outcome.has_succeeded and re.search(words, outcome.log), f"{text} fails, and names the next step", outcome)


def settings_named_by(outcome):
    return dict(re.findall(r"(KEEP|GIVE_UP)=(\w+)", outcome.log))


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

    site.back_up(functions="date() { echo 2099-01-01T0000Z; }")
    site.back_up(13)
    site.back_up(functions="date() { echo 1970-01-01T0000Z; }")
    same("of 16 backups, the newest 14 are kept", site.serials(), list(range(3, 17)))

    for leftover in [".new-killed", ".gossip-sidecar-0123", "notes.ndjson"]:
        (site.volume / leftover).touch()
    site.back_up()
    same("what killed runs have left is removed, and a user's file stays", [it for it in site.files() if "_" not in it], ["notes.ndjson"])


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
    check(log.endswith("run a backup Job with GIVE_UP=12\n"), "a run names the lost map's number", log)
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
    check(re.search("lost after 00002_.*GIVE_UP=2$", log), "and each run says so", log)

    log = log_of(site.try_to_restore(KEEP="2"))
    same("the restore lists all backups", re.findall(r"0000(\d)_\S+ has (\d) keys", log), [("2", "4"), ("4", "2"), ("5", "2")])
    same("the lasting keys are back, and nothing is undone", site.map(), {"price": "1", "flag": "off", "session": "bob"})
    same("it makes a backup, and removes none", site.serials(), [2, 4, 5, 6])

    site.check_harmless_failure("a second restore", "no lost map is left.*set BACKUP", site.try_to_restore)
    site.back_up(KEEP="2")
    same("the restored backup rotates, and leaves no marker", (site.serials(), len(site.files())), ([6, 7], 2))


def test_a_loss_is_known_without_a_backup_since(site):
    site.put(price=1)
    site.back_up()

    site.lose_map()
    site.check_harmless_failure("the backup of an empty map", "map is empty: restore it", site.try_to_back_up)
    same("the restore takes the last backup", site.restore(), [1])

    site.lose_map()
    same("after a second loss at once, it takes the one that the first restore has made", site.restore(), [2])
    same("which has the keys", site.map(), {"price": "1"})
    site.back_up()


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


def test_a_restore_without_a_loss_needs_a_number(site):
    site.check_harmless_failure("a restore without a backup", "there is no backup: restore an uploaded one", site.try_to_restore)
    site.put(price=1)
    site.pod.put("session", "ann", "ttl=1h")
    site.back_up()
    site.check_harmless_failure("a restore without a loss", "set BACKUP to a number", site.try_to_restore)

    site.put(price=2)
    site.back_up()
    site.lose_map()
    for wrong in ["3", "0", ".*", "../backup"]:
        site.check_harmless_failure(f"BACKUP={wrong}", "set BACKUP to a number", site.try_to_restore, BACKUP=wrong)
    site.check_harmless_failure("a dry run", "set it to --force or --with-ttl", site.try_to_restore, OPTION="--dry-run")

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


def test_a_sidecar_that_has_restarted_since_the_export_names_no_map(site):
    site.put(price=1)
    site.back_up()

    with Sidecar(BINARY, new_ip(), GROUP | {"GUEST": "true", "SERVICE_DNS_NAME": new_ip()}) as restarted:
        ask_it = f'wget() {{ command wget -S -O /dev/null {restarted.url}/problems; }}'
        site.check_harmless_failure("a run with such a sidecar", "run the Job again", site.try_to_back_up, functions=ask_it, GIVE_UP="all")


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

        site.check_harmless_failure("its restore", "is damaged: set BACKUP", site.try_to_restore)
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


def test_the_manuals_reader_undoes_a_deletion(site):
    site.put(price=1)
    site.back_up()
    site.pod.delete("price")

    commands = block("docs/OPERATIONS.md", "my-shop-reader")
    [patch] = re.findall(r"^idle='(.*)'$", commands, re.MULTILINE)
    job = site.top / "job.json"
    job.write_text(json.dumps({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "reader"}} | RESTORE["spec"]["jobTemplate"]))
    spec = pod_of(json.loads(run("kubectl", "patch", "--local", "-f", job, "-o", "json", "-p", patch)))["spec"]

    [reader] = spec["containers"]
    same("the reader only waits", (spec.get("initContainers"), reader["command"]), (None, ["sleep"]))
    check({"name": "backup", "mountPath": reader["workingDir"]} in reader["volumeMounts"], "in the folder of the backups", reader)

    [copy] = re.findall(r"-c keep -- (.* > backup.ndjson)", commands)
    run("sh", "-c", copy.replace("00012", "00001"), cwd=site.volume)
    checksum = run("md5sum", site.volume / "backup.ndjson")[:8]
    same("the copy has the checksum of its name", checksum, site.file_of(1).name.split("_")[2])

    run(BINARY, "import", site.volume / "backup.ndjson", "--server", f"{site.pod.ip}:4747")
    same("and its import brings the key back", site.map(), {"price": "1"})


def test_a_restore_fits_the_groups_limits(site):
    limits = {"MAX_STORE_BYTES": "8MiB", "MAX_VALUE_BYTES": "2MiB", "MAX_KEY_BYTES": "2KiB"}
    large = {"k" * 2000: "v" * 2_000_000}
    site.lose_map(**limits)
    site.put(**large)
    site.back_up()

    site.lose_map(**limits)
    site.restore()
    check(site.map() == large, "keys and values beyond the default limits come back")


def test_an_export_before_the_restore_settles_nothing(site):
    site.put(price=1)
    site.back_up()
    site.lose_map()
    site.put(session="bob")
    site.restore(order=["export", "choose", "restore", "keep"])

    site.lose_map()
    same("if a patch has moved the export to the front, the restored backup is still held", site.restore(), [1, 2])


# --- failures, and the steps that their messages name ---


def test_a_full_volume_is_cured_for_good_by_the_keep_that_the_run_names(site):
    full = {"functions": SMALL_VOLUME, "ROOM": "650"}
    site.put(first=PAGE_OF_100_KIB)
    site.back_up(6, **full)

    site.put(second=PAGE_OF_100_KIB)
    site.check_harmless_failure("a run on a full volume", "enlarge the claim, or set KEEP=2 ", site.try_to_back_up, **full)
    site.back_up(4, KEEP="2", **full)
    same("with that KEEP, it succeeds night after night, although the map has grown", site.serials(), [9, 10])


def test_a_volume_that_lost_maps_fill_is_cured_by_giving_up(site):
    full = {"functions": SMALL_VOLUME, "ROOM": "250"}
    for _ in range(3):
        site.lose_map()
        site.put(page=PAGE_OF_100_KIB)
        outcome = site.try_to_back_up(KEEP="1", **full)
    check_failure("a run on a volume that lost maps fill", "GIVE_UP=all and KEEP=1", outcome)
    same("and removes none of them", site.serials(), [1, 2])

    site.back_up(**settings_named_by(outcome), **full)
    same("once they are given up, it succeeds", site.serials(), [3])

    site.put(another=PAGE_OF_100_KIB)
    same("if only a larger claim helps, nothing else is advised", settings_named_by(site.try_to_back_up(**full)), {})


def test_a_volume_that_cannot_be_written_is_not_called_full(site):
    site.put(price=1)
    site.back_up(3)
    site.check_harmless_failure("a run", "is not writable: mend its mode", site.try_to_back_up, functions=READ_ONLY_VOLUME)

    site.lose_map()
    site.check_harmless_failure("giving up", "is writable and has room", site.try_to_back_up, functions=READ_ONLY_VOLUME, GIVE_UP="all")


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
    check_failure("a restore while the map may be out of reach", r"set OPTION[\s\S]*--force", site.try_to_restore())
    same("and writes nothing", site.pod.status("GET", "/map/price"), 404)

    check_failure("the backup after a forced restore", "run the Job again once that has ended", site.try_to_restore(OPTION="--force"))
    same("but the keys are back", site.pod.get("/map/price"), b"1")

    with Sidecar(BINARY, absent_ip, GROUP):
        until("the problem to end", lambda: b"keys_missing" not in site.pod.get("/problems"), site.pod.log)
        same("once the problem has ended, the Job succeeds", site.restore(), [1])


def test_a_failed_upload_fails_the_job(site):
    site.put(price=1)
    for upload in ["false", "false | cat", "false; true"]:
        check_failure(f"the upload `{upload}`", "correct UPLOAD", site.try_to_back_up(UPLOAD=upload))
    check_failure("an upload whose pod is killed", "if the log ends here, correct UPLOAD", site.try_to_back_up(UPLOAD="kill -9 $PPID"))
    same("the volume has their backups all the same", site.serials(), [1, 2, 3, 4])

    site.back_up(UPLOAD='cat "$FILE" | cat >../uploaded')
    same("a corrected one gets the new file", json.loads((site.top / "uploaded").read_text()), {"key": "price", "value": "1"})


def test_the_sites_of_a_fleet_upload_to_folders_of_their_own(site):
    [upload] = re.findall(r"name: UPLOAD, value: '(.*)'", block("docs/INSTALL.md", "UPLOAD"))
    (site.tools / "rclone").write_text(f'#!/bin/sh\necho "$3" >>{site.top}/destinations\n')
    (site.tools / "rclone").chmod(0o755)
    site.put(price=1)

    site.back_up(2, UPLOAD=upload)
    site.volume = site.top / "another-shop"
    site.volume.mkdir()
    site.back_up(UPLOAD=upload)
    site.back_up(UPLOAD=upload, SITE="york")

    first, again, other, named = (site.top / "destinations").read_text().split()
    check(first.startswith("bucket:backups/localhost.default.shop.") and first == again, "a site keeps its folder", (first, again))
    check(first != other, "a site with all the same names has another", other)
    same("a site can be given a name", named, "bucket:backups/york")


def test_the_script_runs_in_an_image_without_busybox(site):
    site.tools = site.top / "debian"
    site.tools.mkdir()
    for tool in ["sh", *TOOLS]:
        os.symlink(shutil.which(tool), site.tools / tool)

    site.put(price=1)
    site.check_harmless_failure("a run without wget and bash", "use an image with wget or bash", site.try_to_back_up)
    os.symlink(shutil.which("bash"), site.tools / "bash")
    site.back_up(2, KEEP="1")

    site.lose_map()
    site.put(session="bob")
    check_failure("an upload with a broken pipe", "correct UPLOAD", site.try_to_back_up(KEEP="1", UPLOAD="false | cat"))
    same("with bash, a loss is known and restored", (site.restore(), site.map()["price"]), ([2], "1"))


with suite("backup jobs"):
    run_tests(map(in_new_site, tests_in(globals())))
