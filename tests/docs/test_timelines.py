"""Plays hours and days through the alert rules, and compares which alerts fire when."""

import re
import shutil

import pytest
from harness.commands import attempt
from harness.sidecar import new_ip
from harness.wait import until

from .prometheus import RULES, assert_promtool_passes

pytestmark = pytest.mark.needs("promtool")

HOUR = 60
DAY = 24 * HOUR


def series(metric, values, pod="a", group="shop", **labels):
    labels |= {"namespace": "eu", "gossip_sidecar_group": group, "pod": pod}
    selector = ",".join(f'{label}="{value}"' for label, value in labels.items())
    return {"series": f"gossip_sidecar_{metric}{{{selector}}}", "values": values}


def process(pod, start, end, keys, started_empty=(), unscraped=0, group="shop"):
    """A sample a minute from `start` to `end`. `started_empty` has the minutes of the process's life in which that gauge is 1."""
    ages = range(unscraped, end - start)
    columns = {"keys": [keys] * len(ages), "up_seconds": [60 * age for age in ages]}
    columns["started_empty"] = [int(age in started_empty) for age in ages]
    gap = ["_"] * (start + unscraped)
    return [series(name, " ".join(map(str, [*gap, *values, "stale"])), pod, group) for name, values in columns.items()]


def restarted(first, second):
    """The series of a pod in which the second process, given as if it began at 0, follows the first."""
    return [{**one, "values": one["values"].removesuffix("stale") + two["values"]} for one, two in zip(first, second)]


def case(name, input_series, *expectations, interval="1m"):
    """Each expectation is a minute, a number of minutes before it, and the alert that has fired in that span, if any."""
    checks = []
    for minute, span, alert in expectations:
        query = f'count by (alertname, gossip_sidecar_group) (max_over_time(ALERTS{{alertstate="firing"}}[{span}m]))'
        samples = [{"labels": f'{{alertname="GossipSidecar{alert}",gossip_sidecar_group="shop"}}', "value": 1}] if alert else []
        checks.append({"expr": query, "eval_time": f"{minute}m", "exp_samples": samples})
    return {"name": name, "interval": interval, "input_series": input_series, "promql_expr_test": checks}


def never(until):
    return until, until, None


def lost_at(minute):
    return minute, 1, "MapLost"


def losses():
    always = range(2 * DAY)
    old = process("old", 0, HOUR, keys=200)
    morning = 14 * HOUR

    yield case("a day", old + process("new", HOUR, 26 * HOUR, 300, always), lost_at(70), lost_at(24 * HOUR), (25 * HOUR + 5, 1, None))
    yield case("a weekend off", old + process("new", 3 * DAY, 3 * DAY + 20, 0, always), lost_at(3 * DAY + 10))
    yield case("Prometheus starts late", old + process("new", HOUR, 3 * HOUR, 0, always, unscraped=HOUR), lost_at(2 * HOUR + 10))
    yield case("the pod first waits", old + process("new", HOUR, 2 * HOUR, 0, range(15, DAY)), lost_at(HOUR + 25))

    empty = process("new", HOUR, HOUR + 3, 0, always)
    yield case("a rollout follows", old + empty + process("next", HOUR + 2, morning, 5), lost_at(morning))
    yield case("the container restarts", old + restarted(empty, process("new", 0, morning, 5)), lost_at(morning))

    first = process("only", 0, HOUR, 200, always)
    yield case("the only container restarts", restarted(first, process("only", 0, HOUR, 0, always)), never(HOUR), lost_at(70))
    yield case("a first install", process("new", 0, 25 * HOUR, 300, always), never(25 * HOUR))
    gap = [{**it, "values": re.sub(r"^(\S+)( \S+){4}", r"\1 _ _ _ _", it["values"])} for it in process("new", 0, HOUR, 9, always)]
    yield case("a first install, and samples are missing", gap, never(HOUR))
    yield case("a first install, and a rollout", first + process("next", HOUR, 3 * HOUR, 200), never(3 * HOUR))
    yield case("beside another group", process("other", 0, HOUR, 9, group="mail") + process("new", 30, HOUR, 9, always), never(HOUR))

    staying = process("old", 0, 3 * HOUR, 200)
    yield case("a short partition", staying + process("new", HOUR, 2 * HOUR, 0, range(4)), never(3 * HOUR))
    yield case("a long partition", staying + process("new", HOUR, 2 * HOUR, 0, range(20)), lost_at(70), (3 * HOUR, 95, None))

    healed = process("new", HOUR, 2 * HOUR, 200, range(4))
    yield case("a short partition, and later a power cut", old + restarted(healed, process("new", 0, HOUR, 200)), never(3 * HOUR))
    yield case("a short partition, and later a loss", old + restarted(healed, process("new", 0, HOUR, 0, always)), lost_at(2 * HOUR + 10))


def outages():
    """Scraped every 15 s. The link is down for 90 s in every 4 minutes, and the writes of that time arrive when it is back."""
    is_down = [step % 16 >= 10 for step in range(4 * 40)]

    def gauge(up, down):
        return " ".join(str(down if it else up) for it in is_down)

    def counter(increments):
        return " ".join(str(sum(increments[: step + 1])) for step in range(len(increments)))

    prompt = [0 if it else 10 for it in is_down]
    late = [60 if step and step % 16 == 0 else 0 for step in range(len(is_down))]
    delays = {"2.5": counter(prompt), "10": counter(prompt), "+Inf": counter([sum(both) for both in zip(prompt, late)])}
    flapping = [
        series("problem", gauge(0, 1), name="peers_unreachable"),
        series("peers", "1x160"),
        series("peers", gauge(1, 0), pod="b"),
        series("peers_failing", gauge(0, 1)),
        series("exchanges_total", counter(prompt), opened_by="this", outcome="completed"),
        *(series("propagation_delay_seconds_bucket", values, le=bound) for bound, values in delays.items()),
        series("store_bytes", gauge(50, 95)),
        series("store_max_bytes", "100x160"),
        series("ready", gauge(1, 0)),
        series("clock_offset_max_seconds", gauge(0, 60)),
        series("secret_file_failures_total", counter([int(it) for it in is_down])),
    ]
    yield case("short outages", flapping, never(40), interval="15s")

    def writes(group, prompt, total):
        counts = {"2.5": prompt, "10": total, "+Inf": total}
        return [series("propagation_delay_seconds_bucket", f"0+{count}x20", group=group, le=bound) for bound, count in counts.items()]

    yield case("a slow group beside a busy one", writes("shop", 0, 12) + writes("mail", 2400, 2400), (10, 1, "SlowPropagation"))


def play(timeline, evaluation_interval):
    assert_promtool_passes({"rule_files": [str(RULES)], "evaluation_interval": evaluation_interval, "tests": [timeline]})


@pytest.mark.parametrize("timeline", list(losses()), ids=lambda it: it["name"])
def test_the_alert_of_a_lost_map_begins_and_ends_in_time(timeline):
    play(timeline, "5m")


@pytest.mark.parametrize("timeline", list(outages()), ids=lambda it: it["name"])
def test_only_a_lasting_problem_is_an_alert(timeline):
    play(timeline, "15s")


def an_hour_of(group, name, start):
    """The series of real sidecars, as if their gauges stayed as they are now."""
    found = []
    for number, sidecar in enumerate(group):
        gauges = dict(re.findall(r"(?m)^gossip_sidecar_(keys|started_empty) (\d+)$", sidecar.get("/metrics").decode()))
        found += process(f"{name}-{number}", start, start + HOUR, gauges["keys"], range(HOUR * int(gauges["started_empty"])))
    return found


@pytest.mark.parametrize(("size", "lost_volumes", "fires"), [(1, 0, False), (1, 1, True), (3, 0, False), (3, 1, False), (3, 3, True)])
def test_the_alert_of_a_lost_map_fires_if_a_killed_group_has_lost_all_volumes(stage, key_file, size, lost_volumes, fires):
    ips = [new_ip() for _ in range(size)]
    volumes = [stage.folder / ip for ip in ips]

    def start_group():
        settings = {"SERVICE_DNS_NAME": ",".join(ips), "GOSSIP_KEY_FILE": key_file, "SNAPSHOT_INTERVAL": "10ms"}
        for volume in volumes:
            volume.mkdir(exist_ok=True)

        group = [stage.sidecar(ip, SNAPSHOT_FILE=volume / "map", **settings) for ip, volume in zip(ips, volumes)]
        for sidecar in group:
            sidecar.wait_until_ready()
        return group

    def is_saved(volume):
        return attempt("grep", "-rq", "saved-key", volume).returncode == 0

    group = start_group()
    assert group[0].status("PUT", "/map/saved-key", b"value") == 201
    until("all have saved the key", lambda: all(map(is_saved, volumes)))
    before = an_hour_of(group, "before", 0)

    for sidecar in group:
        sidecar.crash()
    for volume in volumes[:lost_volumes]:
        shutil.rmtree(volume)
    after = an_hour_of(start_group(), "after", HOUR)

    play(case("real pods", before + after, never(HOUR), lost_at(70) if fires else never(2 * HOUR)), "5m")
