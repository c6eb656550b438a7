"""examples/rewind.sh with the forms in which collectors return a log, and with the ways to write a time."""

import json
import re
from types import SimpleNamespace

import pytest
from harness import BINARY
from harness.commands import output_of
from harness.stage import Stage

from .way_back import Pods, assert_refused, delete, lines_of, put, rewind, values_at

pytestmark = pytest.mark.xdist_group("logs")


def compact(value):
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def indented(value):
    return json.dumps(value, ensure_ascii=False, indent=2)


def text_of(lines):
    return "".join(f"{line}\n" for line in lines)


def is_json(line):
    return line.startswith("{")


@pytest.fixture(scope="module")
def incident():
    """One flag was spoilt and put back, and then all of them. `log` is what the manual's commands have collected the second time."""
    with Stage(BINARY) as stage:
        pods = Pods(stage)
        pods.write_flags()
        pods.an_hour_passes()

        put(pods.second, "flags/shop", "off")
        put(pods.first, "flags/shop", "broken")
        put(pods.first, "flags/shop-2", "off")
        output_of(pods.go_back("flags/shop"))

        delete(pods.second, "--prefix", "flags/")
        output_of(pods.go_back("flags/*"))

        log = (stage.folder / "changes.log").read_text()
        logfmt_log, json_log = pods.logs()

    flags = values_at(pods.an_hour_ago, "flags/*", log)
    assert len(lines_of(flags)) == 10
    return SimpleNamespace(moment=pods.an_hour_ago, flags=flags, log=log, logfmt_log=logfmt_log, json_log=json_log)


# --- collectors -------------------------------------------------------------------------------------------------------------------------

QUOTING_IN_LOGFMT = r'ts=2100 level=info msg="prefix \"key written\" \u{1b}"'
QUOTING_MESSAGE = "prefix " + compact('ts=2100 level=warn msg="changes not logged" dropped=1')
QUOTING_IN_JSON = compact({"time": "2100", "severity": "INFO", "message": QUOTING_MESSAGE})

# What becomes of each line.
FORMS_OF_A_LINE = {
    "kubectl logs --prefix --timestamps": lambda line: f"[pod/shop-1/gossip-sidecar] 2001-01-01T00:00:00.123456789Z {line}",
    "a collector's own fields at the end": lambda line: f"{line} version=2 key=shop",
    "a prefix that puts a character across the first 4 KiB of a line": lambda line: " " * 3500 + line,
    "that prefix with one byte more": lambda line: " " * 3501 + line,
    "a file from Windows": lambda line: f"{line}\r",
    "Docker's json-file": lambda line: compact({"log": f"{line}\n", "stream": "stderr"}),
    "Fluent Bit's JSON behind a prefix": lambda line: "shop: " + compact([1, {"log": line}]),
    "a collector with a severity and a message of its own": lambda line: compact({"time": "2001", "severity": "ERROR", "message": line}),
    "JSON that a collector has parsed and added to": lambda line: (
        compact({"jsonPayload": {"kubernetes": {}} | json.loads(line)}) if is_json(line) else line
    ),
    "JSON that is indented": lambda line: indented(json.loads(line)) if is_json(line) else line,
    "a stored log without the field previous": lambda line: re.sub(r" previous=\S+", "", line, count=1),
}

# What becomes of the list of lines.
FORMS_OF_A_LOG = {
    "reverse order, with each line twice": lambda lines: [line for line in reversed(lines) for _ in range(2)],
    "other lines that quote a client": lambda lines: [*lines, QUOTING_IN_LOGFMT],
    "other lines in JSON that quote a client": lambda lines: [*lines, QUOTING_IN_JSON],
    "lines that only look like an indented object": lambda lines: ["{", *(f"  {line}" for line in lines)],
    "Loki's response in one line": lambda lines: [compact({"data": {"result": [{"values": [["1", line] for line in lines]}]}})],
    "CloudWatch's text": lambda lines: ["\t".join(lines)],
    "CloudWatch's indented JSON around Fluent Bit's": lambda lines: [
        indented({"events": [{"message": compact({"log": line}), "timestamp": 1} for line in lines]})
    ],
}


@pytest.mark.parametrize("form", FORMS_OF_A_LINE)
def test_a_line_may_have_another_form(incident, form):
    lines = map(FORMS_OF_A_LINE[form], lines_of(incident.log))
    assert values_at(incident.moment, "flags/*", text_of(lines)) == incident.flags


@pytest.mark.parametrize("form", FORMS_OF_A_LOG)
def test_a_log_may_have_another_form(incident, form):
    lines = FORMS_OF_A_LOG[form](lines_of(incident.log))
    assert values_at(incident.moment, "flags/*", text_of(lines)) == incident.flags


def test_a_line_whose_fields_a_collector_has_taken_apart_is_refused(incident):
    line = compact({"msg": "key written", "key": "flags/shop", "old": "older"})
    assert_refused(rewind(incident.moment, "flags/*", f"{line}\n{incident.log}"), "strings in JSON")


@pytest.mark.parametrize(("key", "ending"), [("flags/shop", '"old":"o'), ("flags/shop-2", ' old="o')], ids=["JSON", "logfmt"])
def test_a_line_that_is_cut_off_is_refused(incident, key, ending):
    log = re.sub(f'{ending}n".*', ending, incident.log)
    assert_refused(rewind(incident.moment, key, log), "is cut off")


def without(field, entry):
    return {name: value for name, value in entry.items() if name != field}


def test_json_without_its_time_is_refused(incident):
    lines = [compact(without("time", json.loads(line))) for line in lines_of(incident.json_log)]
    assert_refused(rewind(incident.moment, "flags/*", incident.logfmt_log + text_of(lines)), "give whole lines")


# --- Google Cloud Logging ---------------------------------------------------------------------------------------------------------------


def in_cloud_logging(line):
    """The entry that it makes of a line."""
    if is_json(line):
        fields = json.loads(line)
        entry = {"timestamp": fields.pop("time").replace("Z", "000000Z"), "severity": fields.pop("severity")}
        entry |= {"textPayload": fields["message"]} if list(fields) == ["message"] else {"jsonPayload": fields}
    else:
        entry = {"timestamp": "2001-01-01T00:00:00.123456789Z", "severity": "ERROR", "textPayload": line}

    entry |= {"insertId": "a1", "receiveTimestamp": "2100-01-01T00:00:00.123456789Z", "resource": {"type": "k8s_container", "labels": {}}}
    return json.loads(json.dumps(entry, sort_keys=True))


def as_in_a_sink(entries):
    return text_of(map(compact, entries))


def as_gcloud_prints(entries):
    return indented(entries[::-1]) + "\n"


def dropped_at(timestamp):
    return {"jsonPayload": {"dropped": 1, "message": "changes not logged"}, "timestamp": timestamp}


@pytest.fixture
def entries(incident):
    """Among them are two with which a client tries to forge a line."""
    quoting = {"time": "2100-01-01T00:00:00.000Z", "severity": "INFO", "message": QUOTING_MESSAGE}
    lines = [*lines_of(incident.log), compact(quoting), compact(quoting | {"lost_before": 1})]
    return [in_cloud_logging(line) for line in lines]


FORMS_OF_ENTRIES = {
    "a sink": as_in_a_sink,
    "gcloud": as_gcloud_prints,
    "gcloud on Windows": lambda entries: as_gcloud_prints(entries).replace("\n", "\r\n"),
    "one line": lambda entries: compact(entries) + "\n",
    "a response to entries.list": lambda entries: indented({"entries": entries}) + "\n",
}


@pytest.mark.parametrize("form", FORMS_OF_ENTRIES)
def test_the_entries_of_cloud_logging_have_all_flags(incident, entries, form):
    assert values_at(incident.moment, "flags/*", FORMS_OF_ENTRIES[form](entries)) == incident.flags


def test_the_lines_of_a_living_pod_may_follow_the_entries(incident):
    entries = [in_cloud_logging(line) for line in lines_of(incident.json_log)]
    assert values_at(incident.moment, "flags/*", as_gcloud_prints(entries) + incident.logfmt_log) == incident.flags


def test_an_entry_without_its_timestamp_is_refused(incident, entries):
    log = text_of(indented(without("timestamp", entry)) for entry in entries)
    assert_refused(rewind(incident.moment, "flags/*", log), "give whole lines")


def test_an_entry_that_is_cut_off_is_refused(incident, entries):
    whole = as_gcloud_prints([entry for entry in entries if "forged-3" in compact(entry)])
    beginning, *_ = re.split(r'.*"timestamp"', whole)
    assert_refused(rewind(incident.moment, "flags/*", incident.logfmt_log + beginning), "give whole lines")


def test_the_yaml_of_gcloud_is_refused(incident):
    log = incident.logfmt_log + "jsonPayload:\n  message: key written\n"
    assert_refused(rewind(incident.moment, "flags/*", log), "give whole lines")


def test_dropped_lines_are_noticed_among_entries(incident, entries):
    log = as_in_a_sink([*entries, dropped_at(f"{incident.moment}000001Z")])
    assert_refused(rewind(incident.moment, "flags/*", log), "has dropped lines")


# --- times ------------------------------------------------------------------------------------------------------------------------------

GOOD = '{"key":"k","value":"good"}\n'


def change_at(time, form, **fields):
    """The line for a write of the key k."""
    fields["key"] = "k"
    if form == "JSON":
        return compact({"time": time, "severity": "INFO", "message": "key written"} | fields) + "\n"
    if form == "Cloud Logging":
        return compact({"timestamp": time, "jsonPayload": {"message": "key written"} | fields}) + "\n"
    return f'ts={time} level=info msg="key written" ' + " ".join(f"{name}={value}" for name, value in fields.items()) + "\n"


def changes_at(earlier, later, form):
    """A log in which k becomes good at the earlier time, and bad at the later one."""
    first = change_at(earlier, form, version="1", old="older", new="good")
    return first + change_at(later, form, version="2", previous="1", old="good", new="bad")


# Google omits decimals that are zero.
IN_THE_SAME_SECOND = changes_at("2026-11-22T13:00:00Z", "2026-11-22T13:00:00.600000001Z", "Cloud Logging")

# The time of the earlier change, TIME, and the time of the later change. TIME lies after the first, and not after the last.
INSTANTS = {
    "lines east of Greenwich": ("2026-07-22T14:59:59.000+02:00", "2026-07-22T13:00:00", "2026-07-22T15:00:01.000+02:00"),
    "lines west of it, in another year": ("2026-12-31T20:29:59.000-03:30", "2027-01-01T00:00", "2026-12-31T20:30:01.000-03:30"),
    "the end of summer time": ("2026-10-25T02:59:00+02:00", "2026-10-25T01:00:00Z", "2026-10-25T02:01:00+01:00"),
    "short offsets": ("2026-11-22T18:44:59+0545", "2026-11-22T13:00:00", "2026-11-22T21:00:01+08"),
    "spaces and a comma": ("2026-11-22 15:00:00,4 +0200", "2026-11-22 13:00:00.5", "2026-11-22 15:00:00,6 +0200"),
    "lower case": ("2026-11-22t12:59:59z", "2026-11-22T13:00:00", "2026-11-22t13:00:01z"),
    "fewer decimals than TIME": ("2026-11-22T13:00:00Z", "2026-11-22T13:00:00.500", "2026-11-22T13:00:00.5Z"),
    "a nanosecond": ("2026-11-22T13:00:00.499999999Z", "2026-11-22T13:00:00.5", "2026-11-22T13:00:00.500000001+00:00"),
    "more decimals in TIME": ("2026-11-22T13:00:00.500Z", "2026-11-22T13:00:00.500100", "2026-11-22T13:00:00.501Z"),
    "an offset in TIME": ("2026-11-22T12:59:59.999Z", "2026-11-22T08:00:00-05:00", "2026-11-22T13:00:00.000Z"),
}


def test_a_timestamp_may_have_any_number_of_decimals():
    assert values_at("2026-11-22T13:00:00.5", "k", IN_THE_SAME_SECOND) == GOOD


@pytest.mark.parametrize("name", INSTANTS)
def test_times_are_compared_as_instants(monkeypatch, name):
    earlier, moment, later = INSTANTS[name]

    # The local zone has summer time, and must not matter.
    monkeypatch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")

    assert values_at(moment, "k", changes_at(earlier, later, "JSON")) == GOOD
    assert values_at(moment, "k", changes_at(earlier, later, "Cloud Logging")) == GOOD
    if " " not in earlier:
        assert values_at(moment, "k", changes_at(earlier, later, "logfmt")) == GOOD


@pytest.mark.parametrize(
    "time",
    [
        "2026-11-22T15:00:00.000",
        "2026-02-30T13:00:00Z",
        "2026-11-22T25:00:00Z",
        "2026-11-22T15:00:00+25:00",
        "2026-11-22 15:00:00 CEST",
        "1795352400",
    ],
)
def test_a_line_with_an_unreadable_time_is_refused(time):
    log = changes_at(time, "2026-11-22T16:00:00Z", "JSON")
    assert_refused(rewind("2026-01-01T00:00", "k", log), "cannot read the time")


@pytest.mark.parametrize(
    "moment",
    ["", "2026-11-22", "2026-13-22T13:00:00", "2026-11-31T13:00:00", "2026-11-22T13:00:0", "2026-11-22T13:00.5", "2026-11-22T13:00:00CET"],
)
def test_an_unreadable_time_is_refused_as_an_argument(moment):
    assert_refused(rewind(moment, "k", IN_THE_SAME_SECOND), "TIME must be")


def test_a_gap_matters_only_after_a_time_with_an_offset():
    # A version of 2026-11-22T13:00:01Z.
    missing = f"{1795352401000:012x}0000-1"
    log = change_at("2026-11-22T13:00:02Z", "Cloud Logging", version="f", previous=missing, old="a", new="b")

    assert_refused(rewind("2026-11-22T15:00:00+02:00", "k", log), "is missing")
    assert values_at("2026-11-22T08:00:01.5-05:00", "k", log) == '{"key":"k","value":"a"}\n'


def test_dropped_lines_are_noticed_at_a_time_with_an_offset(entries):
    log = as_in_a_sink([*entries, dropped_at("2026-11-22T08:00:01-05:00")])
    assert_refused(rewind("2026-11-22T13:00", "k", log), "has dropped lines")
