"""The alerts and the dashboard in a Prometheus that collects from two clusters."""

import json
import re

import pytest

from .prometheus import MONITORING, RULES, assert_file_passes, assert_promtool_passes

pytestmark = pytest.mark.needs("promtool")


def test_each_alert_fires_for_each_cluster_by_itself(tmp_path):
    text = (MONITORING / "alerts-test.yaml").read_text()
    text = text.replace("[alerts.yaml]", json.dumps([str(RULES)]))

    # Each series and each expected alert is split where its labels begin, and written twice.
    text = re.sub(r"( +- \{series: '\w+\{)([^}]*\}[^}]*\}\n)", r'\1cluster="north", \2\1cluster="south", \2', text)
    text = re.sub(r"( +- exp_labels: \{)(.*\n(?: {12}.*\n)+)", r"\1cluster: north, \2\1cluster: south, \2", text)

    (tmp_path / "test.yaml").write_text(text)
    assert_file_passes(tmp_path / "test.yaml")


def series_of(metrics, labels, power):
    """The series of a pod with these labels. Each rises at its own rate, and another power gives other sums, ratios and quantiles."""
    found = re.findall(r"^(\w+)(?:\{(.*)\})? ", metrics, re.MULTILINE)
    return [
        {"series": f"{name}{{{labels}, {own_labels}}}", "values": f"0+{place**power}x5"}
        for place, (name, own_labels) in enumerate(found, 1)
    ]


def test_the_dashboard_shows_the_chosen_cluster_and_group(metrics):
    """With a cluster and a group chosen, a panel shows what it shows for the same pod without those labels, and nothing of the others."""
    dashboard = json.loads((MONITORING / "dashboard.json").read_text())
    [everywhere] = [it["allValue"] for it in dashboard["templating"]["list"] if it["name"] == "cluster"]
    [all_groups] = [it["allValue"] for it in dashboard["templating"]["list"] if it["name"] == "group"]
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]

    def total(query, cluster, namespace, group=all_groups):
        query = query.replace("$cluster", cluster).replace("$namespace", namespace).replace("$group", group)
        return f"sum({query})".replace("$__rate_interval", "5m")

    # Not ==, since the order of a sum changes its last digits.
    comparisons = [f"abs({total(it, 'north', 'shop', 'web')} - {total(it, everywhere, 'unlabelled')}) < bool 1e-6" for it in queries]

    # The Prometheus operator sets a label `endpoint` of its own, and so the sidecar's becomes `exported_endpoint`.
    scraped_by_operator = metrics.replace('endpoint="', 'endpoint="health",exported_endpoint="')
    [by_endpoint] = [query for query in queries if "endpoint" in query]
    lines = [total(by_endpoint, everywhere, namespace).replace("sum", "count", 1) for namespace in ["operator", "unlabelled"]]
    comparisons += [f"{lines[0]} == bool {lines[1]}", f"{lines[0]} > bool 1"]

    test = {
        "interval": "1m",
        "input_series": [
            *series_of(metrics, 'namespace="unlabelled"', power=1),
            *series_of(scraped_by_operator, 'namespace="operator"', power=1),
            *series_of(metrics, 'namespace="shop", cluster="north", gossip_sidecar_group="web"', power=1),
            *series_of(metrics, 'namespace="shop", cluster="north", gossip_sidecar_group="mail"', power=2),
            *series_of(metrics, 'namespace="shop", cluster="south", gossip_sidecar_group="web"', power=3),
        ],
        "promql_expr_test": [{"expr": it, "eval_time": "5m", "exp_samples": [{"value": 1}]} for it in comparisons],
    }
    assert_promtool_passes({"tests": [test]})
