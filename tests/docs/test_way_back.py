"""The manual's way back, from the log of LOG_CHANGES to the values of an hour ago, against real sidecars."""

import json
import os
import re
from types import SimpleNamespace

import pytest
from harness import BINARY
from harness.commands import attempt, output_of, run
from harness.sidecar import frozen
from harness.stage import Stage
from harness.wait import until

from .way_back import (
    EVERYWHERE,
    Pods,
    assert_refused,
    cli,
    delete,
    lines_of,
    put,
    rewind,
    values_at,
)


@pytest.fixture
def pods(stage):
    return Pods(stage)


def test_one_key_gets_its_value_back_and_then_a_deleted_prefix(pods):
    pods.write_flags()
    before = pods.flags()
    pods.an_hour_passes()

    put(pods.second, "flags/shop", "off")
    put(pods.first, "flags/shop", "broken")
    put(pods.first, "flags/shop-2", "off")
    output_of(pods.go_back("flags/shop"))
    assert run(*cli(pods.first), "get", "flags/shop", "flags/shop-2") == "flags/shop=on\nflags/shop-2=off\n"

    delete(pods.second, "--prefix", "flags/")
    assert pods.flags() == {}
    output_of(pods.go_back("flags/*"))
    assert pods.flags() == before

    log, _ = pods.logs()
    assert re.search(r'key="flags/shop" .* agent="gossip-sidecar/[0-9.]* \(import\)"', log), "the log names the command"


def test_a_younger_key_is_named_unless_it_is_deleted_again(pods):
    pods.write_flags()
    before = pods.flags()
    pods.an_hour_passes()

    delete(pods.second, "--prefix", "flags/")
    for key in ["flags/young", "flags/young 'n' odd", "flags/passing"]:
        put(pods.first, key, "yes")
    delete(pods.second, "flags/passing")

    done = pods.go_back("flags/*")
    assert "flags/passing" not in output_of(done) + done.stderr
    assert '"flags/young" had no value then' in done.stderr

    pods.delete_as_told(done.stderr)
    assert pods.flags() == before


def test_a_flag_that_was_at_its_default_has_to_be_deleted(pods):
    pods.an_hour_passes()
    put(pods.second, "preset/checkout", "off")

    done = pods.go_back("preset/checkout")
    assert_refused(done, "no value to put back")

    pods.delete_as_told(done.stderr)
    assert pods.first.get("/map/preset/checkout") == b"on"


def test_a_value_that_was_cut_is_refused(pods):
    put(pods.first, "large/value", "x" * 1025)
    pods.an_hour_passes()
    delete(pods.first, "large/value")

    assert_refused(pods.go_back("large/*"), 'only the start of "large/value"')
    assert pods.first.status("GET", "/map/large/value") == 404


def test_a_key_without_a_change_is_refused(pods):
    pods.an_hour_passes()
    put(pods.first, "flags/shop", "off")

    assert_refused(pods.go_back("flags/unknown"), "no change of flags/unknown")


@pytest.mark.parametrize("log_format", ["logfmt", "json"])
def test_a_log_that_has_dropped_lines_is_refused(stage, pods, log_format):
    put(pods.first, "flags/shop", "on")
    pods.an_hour_passes()

    # The second pod logs to a pipe, whose reader stands still during a deletion that overflows the backlog.
    pods.second.crash()
    pipe = stage.folder / "pipe"
    os.mkfifo(pipe)
    reader = stage.spawn(["cat", pipe], stdout=stage.enter_context(pods.second.outputs[1].open("a")))
    pods.second.command = ["/bin/sh", "-c", 'exec "$0" 2>"$1"', BINARY, pipe]
    pods.second.start(GOSSIP_LOG_FORMAT=log_format)
    pods.second.wait_until_ready()

    entries = [json.dumps({"key": f"large/{number}", "value": "x" * 1000}) for number in range(4000)]
    run(*cli(pods.first), "import", input="\n".join(entries))
    put(pods.first, "flags/shop", "off")
    with frozen(reader):
        assert int(pods.second.request("DELETE", "/map?prefix=large/").body) == 4000, "a log that nobody reads blocks no deletion"
    until("the log says that it has dropped lines", lambda: re.search(r'"changes not logged"( dropped=|,"dropped":)', pods.second.log()))

    last_lines = "\n".join(lines_of(pods.second.log())[-20:])
    assert_refused(rewind(pods.an_hour_ago, "flags/shop", last_lines), "has dropped lines")

    assert_refused(pods.go_back("flags/shop"), "has dropped lines")
    assert pods.first.get("/map/flags/shop") == b"off"


@pytest.fixture(scope="module")
def gaps():
    """The logs of two pods, of which the second makes the changes whose lines will be missing."""
    with Stage(BINARY) as stage:
        pods = Pods(stage)
        for key in ["changed", "toggled", "deleted", "renewed", "later"]:
            put(pods.first, f"gap/{key}", "on")
        put(pods.second, "gap/toggled", "off")
        put(pods.second, "gap/earlier", "on")
        put(pods.first, "gap/expired", "on", "--ttl", "1ms")
        pods.an_hour_passes()

        put(pods.second, "gap/changed", "off")
        put(pods.second, "gap/toggled", "on")
        delete(pods.second, "gap/deleted")
        attempt(*cli(pods.second), "del", "gap/absent", *EVERYWHERE)
        put(pods.first, "gap/renewed", "on")
        put(pods.first, "gap/renewed", "on")
        put(pods.first, "gap/later", "off")
        put(pods.second, "gap/later", "on")

        for key in ["changed", "toggled", "deleted", "renewed", "later", "earlier", "expired", "absent"]:
            put(pods.first, f"gap/{key}", "bad")

        first, second = pods.logs()
        return SimpleNamespace(first=first, second=second, moment=pods.an_hour_ago)


@pytest.mark.xdist_group("gaps")
class TestGaps:
    def test_the_logs_of_both_pods_have_none(self, gaps):
        done = rewind(gaps.moment, "gap/*", gaps.second + gaps.first)

        values = [f"{it['key'].removeprefix('gap/')}={it['value']}" for it in map(json.loads, lines_of(output_of(done)))]
        assert values == ["changed=on", "deleted=on", "earlier=on", "later=on", "renewed=on", "toggled=off"]
        assert "del gap/expired" in done.stderr, "an expiry is no gap"
        assert "del gap/absent" in done.stderr, "nor is the deletion of an absent key"

    @pytest.mark.parametrize("key", ["gap/changed", "gap/toggled", "gap/deleted"])
    def test_a_missing_line_is_noticed(self, gaps, key):
        assert_refused(rewind(gaps.moment, key, gaps.first), f'gap for "{key}"')

    @pytest.mark.parametrize("key", ["gap/changed", "gap/toggled", "gap/deleted"])
    def test_a_missing_line_is_noticed_before_the_first(self, gaps, key):
        last_writes = "".join(re.findall(r'.*new="bad".*\n', gaps.first))
        assert_refused(rewind(gaps.moment, key, last_writes), f'gap for "{key}"')

    @pytest.mark.parametrize("key", ["gap/changed", "gap/deleted"])
    def test_the_values_show_one_in_lines_without_previous(self, gaps, key):
        log = re.sub(r" previous=\S*", "", gaps.first)
        assert_refused(rewind(gaps.moment, key, log), f'gap for "{key}"')

    @pytest.mark.parametrize("key", ["gap/renewed", "gap/later", "gap/earlier"])
    def test_a_write_without_a_line_is_none_if_it_hides_nothing(self, gaps, key):
        assert values_at(gaps.moment, key, gaps.first) == f'{{"key":"{key}","value":"on"}}\n'

    def test_one_keeps_the_other_keys_from_being_printed(self, gaps):
        assert_refused(rewind(gaps.moment, "gap/*", gaps.first), 'gap for "gap/changed"')

    def test_a_writer_that_lacked_an_earlier_change_is_noticed(self, gaps):
        log = re.sub(r'(previous[":=]+)[0-9a-f-]+', r"\g<1>0000000000010000-00000000", gaps.first + gaps.second)
        assert_refused(rewind(gaps.moment, "gap/toggled", log), "had not seen")
