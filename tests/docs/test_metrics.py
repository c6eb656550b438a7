"""The metrics as Prometheus sees them, the alert rules, and what the manual and the dashboard say of both."""

import re

import pytest
from harness import ROOT
from harness.commands import attempt, run

from .prometheus import MONITORING, RULES, assert_file_passes


def count_in(file, pattern):
    return len(re.findall(pattern, file.read_text(), re.MULTILINE))


def found_in(files, pattern):
    return {word for file in files for word in re.findall(pattern, file.read_text())}


@pytest.mark.needs("promtool")
def test_promtool_has_nothing_to_say_about_the_metrics(metrics):
    done = attempt("promtool", "check", "metrics", input=metrics)
    assert (done.returncode, done.stdout + done.stderr) == (0, "")

    assert attempt("promtool", "check", "metrics", input="no_help 1\n").returncode != 0, "it would say so if it had"


@pytest.mark.needs("promtool")
def test_promtool_accepts_the_alert_rules():
    run("promtool", "check", "rules", RULES)


@pytest.mark.needs("promtool")
def test_each_alert_fires_and_stays_silent_as_its_test_says():
    assert_file_passes(MONITORING / "alerts-test.yaml")


def test_every_alert_has_a_test():
    assert count_in(MONITORING / "alerts-test.yaml", "name: .* fires$") == count_in(RULES, "- alert:")


def test_every_alert_names_its_group():
    assert count_in(RULES, "summary: .*labels.gossip_sidecar_group") == count_in(RULES, "- alert:")


def test_every_alert_names_a_place_in_the_manual():
    """tests/project/links.rs follows the links."""
    assert count_in(RULES, "^ *runbook: docs/") == count_in(RULES, "- alert:")


def test_flux_finds_no_variable_to_substitute():
    files = [ROOT / "k8s-deploy.yaml", *ROOT.glob("deploy/**/*.yaml"), *ROOT.glob("deploy/**/*.json")]
    assert [file for file in files if count_in(file, r"\$\{[A-Za-z_]")] == []


def test_the_manual_names_alerts_that_exist():
    assert found_in([ROOT / "docs/OPERATIONS.md"], r"GossipSidecar\w+") <= found_in([RULES], r"GossipSidecar\w+")


def test_the_alerts_the_dashboard_and_the_pages_use_series_that_exist(metrics):
    internals = [path for path in ROOT.glob("docs/internals/**") if path.is_file()]
    names = found_in([RULES, MONITORING / "dashboard.json", *ROOT.glob("docs/*.md"), *internals], r"gossip_sidecar_\w+")

    # This is a label, that of the pods.
    names.discard("gossip_sidecar_group")

    used = {re.sub(r"_(bucket|sum|count)$", "", name) for name in names}
    assert used <= set(re.findall(r"(?m)^# TYPE (\S+)", metrics))
