"""Starts the cluster and runs the cases side by side, each in a namespace of its own. run.sh calls this."""

import contextlib
import importlib
import re
import sys
import time
import traceback
from pathlib import Path

import cluster
import images
import logs
from case import CASES, USUAL_DOMAIN
from group import Group
from harness.report import suite
from project import RELEASE
from rack import Rack
from waits import side_by_side

# These cases mostly wait: for a stall, for DNS, or for Kubernetes to notice a dead node.
OWN_RACKS_AT_A_TIME = 5

# These mostly replace pods. With more, a rollout on two cores outlasts the DNS cache that it is meant to race.
ON_SHARED_RACK_AT_A_TIME = 3


def describe(case, namespace):
    """What helps to understand a failure."""
    pods = cluster.try_kubectl(f"--namespace={namespace}", "get", "pods", "--output=wide").stdout
    warnings = cluster.try_kubectl(f"--namespace={namespace}", "events", "--types=Warning").stdout
    sidecars = [line for line in logs.lines(namespace) if "level=warn" in line or "level=error" in line]
    for line in pods.splitlines() + warnings.splitlines()[-10:] + sidecars[-20:]:
        case.note(line)


def stop_pods(namespace):
    cluster.try_kubectl(f"--namespace={namespace}", "delete", "deployments,statefulsets,daemonsets,jobs", "--all", "--wait=false")


def cached_namespaces(cases):
    return [namespace for case in cases if case.has_dns_cache for namespace in case.namespaces]


@contextlib.contextmanager
def failing_on_error(case, text):
    """Even an expired wait ends only its own case, since each case has its own pods."""
    try:
        yield
    except Exception:  # noqa: BLE001 - a bug in one case must not hide the results of the others
        case.check(False, text, traceback.format_exc())


def clean_up_after(case, rack):
    if case.runs_alone:
        cluster.start_control_plane()

    for namespace in case.namespaces:
        if case.has_failed:
            describe(case, namespace)
        stop_pods(namespace)

    if case.own_nodes:
        rack.remove()


def run_case(case, shared_rack):
    began = time.monotonic()
    rack = Rack(case.name, case.own_nodes, cached_namespaces([case]), case.domain, is_reserved=True) if case.own_nodes else shared_rack

    with failing_on_error(case, "comes to its end"):
        if case.own_nodes:
            rack.power_on()
        case.function(Group(case, case.name, rack))

    with failing_on_error(case, "is cleaned up"):
        clean_up_after(case, rack)

    case.note(f"took {time.monotonic() - began:.0f} s")


def run_side_by_side(cases, shared_rack):
    """In two lanes, so that the processors work for one kind of case while the other waits."""

    def run_lane(lane):
        its_cases, at_a_time = lane
        side_by_side(lambda case: run_case(case, shared_rack), its_cases, at_a_time)

    # A long case that began last would end the run all by itself. Those behind a DNS cache take longest.
    longest_first = sorted(cases, key=lambda case: (case.has_dns_cache, case.own_nodes), reverse=True)
    on_own_racks = [case for case in longest_first if case.own_nodes]
    on_shared_rack = [case for case in longest_first if not case.own_nodes]

    side_by_side(run_lane, [(on_own_racks, OWN_RACKS_AT_A_TIME), (on_shared_rack, ON_SHARED_RACK_AT_A_TIME)])


def start_cluster(binary, chosen):
    """Returns the rack that the cases share."""
    cluster.make_certificate()
    images.make_all(binary, RELEASE)
    cluster.start_control_plane()
    logs.keep()

    rack = Rack("shared", 1, cached_namespaces(chosen), USUAL_DOMAIN, is_reserved=False)
    rack.power_on()
    return rack


def main(binary, pattern):
    # Importing a file registers its cases.
    for file in sorted(Path(__file__).parent.glob("cases/*.py")):
        importlib.import_module(f"cases.{file.stem}")

    chosen = [case for case in CASES if (case.is_in_ci if pattern == "ci" else re.search(pattern, case.name))]
    if not chosen:
        sys.exit(f"cluster: no case matches {pattern!r}; there are {', '.join(case.name for case in CASES)}")

    began = time.monotonic()
    shared_rack = start_cluster(binary, chosen)
    print(f"# the cluster is up after {time.monotonic() - began:.0f} s; {len(chosen)} cases follow", flush=True)

    run_side_by_side([case for case in chosen if not case.runs_alone], shared_rack)

    for case in chosen:
        if case.runs_alone:
            run_case(case, shared_rack)


with suite("cluster"):
    main(Path(sys.argv[1]), sys.argv[2])
