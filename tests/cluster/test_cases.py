"""Starts the cluster, and runs the selected cases side by side, each in a namespace of its own. A test waits for its case."""

import concurrent.futures
import importlib
import time
from pathlib import Path

import pytest
from harness import STATIC_BINARY

from . import cluster, images, logs
from .case import CASES, USUAL_DOMAIN
from .group import Group
from .project import RELEASE
from .rack import Rack

# These cases mostly wait: for a stall, for DNS, or for Kubernetes to notice a dead node.
OWN_RACKS_AT_A_TIME = 5

# These mostly replace pods. With more, a rollout on two cores outlasts the DNS cache that it is meant to race.
ON_SHARED_RACK_AT_A_TIME = 3


def all_cases():
    """In the order in which they begin."""
    for file in sorted(Path(__file__).parent.glob("cases/*.py")):
        importlib.import_module(f".cases.{file.stem}", __package__)

    # A long case that began last would end the run all by itself. Those behind a DNS cache take longest.
    return sorted(CASES, key=lambda case: (not case.runs_alone, case.has_dns_cache, case.own_nodes), reverse=True)


def as_parameter(case):
    marks = [pytest.mark.ci] if case.is_in_ci else []
    if case.runs_alone:
        marks.append(pytest.mark.alone)
    return pytest.param(case, id=case.name, marks=marks)


def can_run(case):
    return RELEASE or not case.needs_release


def cached_namespaces(cases):
    return [namespace for case in cases if case.has_dns_cache for namespace in case.namespaces]


def describe(case, namespace):
    """What helps to understand a failure."""
    pods = cluster.try_kubectl(f"--namespace={namespace}", "get", "pods", "--output=wide").stdout
    warnings = cluster.try_kubectl(f"--namespace={namespace}", "events", "--types=Warning").stdout
    sidecars = [line for line in logs.lines(namespace) if "level=warn" in line or "level=error" in line]
    for line in pods.splitlines() + warnings.splitlines()[-10:] + sidecars[-20:]:
        case.note(line)


def stop_pods(namespace):
    cluster.try_kubectl(f"--namespace={namespace}", "delete", "deployments,statefulsets,daemonsets,jobs", "--all", "--wait=false")


def clean_up_after(case, rack):
    if case.runs_alone:
        cluster.start_control_plane()

    for namespace in case.namespaces:
        if case.failures:
            describe(case, namespace)
        stop_pods(namespace)

    if case.own_nodes:
        rack.remove()


def run_case(case, shared_rack):
    began = time.monotonic()
    rack = Rack(case.name, case.own_nodes, cached_namespaces([case]), case.domain, is_reserved=True) if case.own_nodes else shared_rack

    try:
        if case.own_nodes:
            rack.power_on()
        case.function(Group(case, case.name, rack))
    except Exception as error:
        case.check(False, "the case comes to its end", error)
        raise
    finally:
        clean_up_after(case, rack)
        case.note(f"took {time.monotonic() - began:.0f} s")


@pytest.fixture(scope="module")
def selected_cases(request):
    cases = [test.callspec.params["case"] for test in request.session.items if test.path == request.path]
    return list(filter(can_run, cases))


@pytest.fixture(scope="module")
def shared_rack(selected_cases):
    """Starts the cluster too. All of it ends with the namespaces of run.sh."""
    cluster.make_certificate()
    images.make_all(Path(STATIC_BINARY).resolve(strict=True), RELEASE)
    cluster.start_control_plane()
    logs.keep()

    rack = Rack("shared", 1, cached_namespaces(selected_cases), USUAL_DOMAIN, is_reserved=False)
    rack.power_on()
    return rack


@pytest.fixture(scope="module")
def runs(selected_cases, shared_rack):
    """The future of each case that does not run alone. In two lanes, the processors work for one kind of case while the other waits."""
    own_lane = concurrent.futures.ThreadPoolExecutor(OWN_RACKS_AT_A_TIME)
    shared_lane = concurrent.futures.ThreadPoolExecutor(ON_SHARED_RACK_AT_A_TIME)

    def start(case):
        lane = own_lane if case.own_nodes else shared_lane
        return lane.submit(run_case, case, shared_rack)

    yield {case.name: start(case) for case in selected_cases if not case.runs_alone}

    # If pytest stops early, no further case begins.
    own_lane.shutdown(wait=False, cancel_futures=True)
    shared_lane.shutdown(wait=False, cancel_futures=True)


@pytest.mark.parametrize("case", [as_parameter(case) for case in all_cases()])
def test_case(case, shared_rack, runs):
    if not can_run(case):
        pytest.skip("the history of this clone does not reach back to the last release")

    try:
        if case.runs_alone:
            concurrent.futures.wait(runs.values())
            run_case(case, shared_rack)
        else:
            runs[case.name].result()
    finally:
        print(*case.output, sep="\n")

    if case.failures:
        pytest.fail("\n".join(case.failures), pytrace=False)
