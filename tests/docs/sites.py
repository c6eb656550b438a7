"""Prints tests for `promtool test rules`: alerts and dashboard in a Prometheus that collects from two clusters.

Usage: python3 tests/docs/sites.py alerts               the tests of alerts-test.yaml, with everything happening in both clusters
       python3 tests/docs/sites.py dashboard METRICS    the dashboard's queries, on the series in this copy of /metrics
"""

import json
import re
import sys
from pathlib import Path

MONITORING = Path(__file__).resolve().parents[2] / "deploy/monitoring"


def alert_tests():
    text = (MONITORING / "alerts-test.yaml").read_text()
    text = text.replace("[alerts.yaml]", json.dumps([str(MONITORING / "alerts.yaml")]))

    # Each series and each expected alert is split where its labels begin, and written twice.
    text = re.sub(r"( +- \{series: '\w+\{)([^}]*\}[^}]*\}\n)", r'\1cluster="north", \2\1cluster="south", \2', text)
    return re.sub(r"( +- exp_labels: \{)(.*\n(?: {12}.*\n)+)", r"\1cluster: north, \2\1cluster: south, \2", text)


def series_of(metrics, labels, power):
    """The series of a pod with these labels. Each rises at its own rate, and another power gives other sums, ratios and quantiles."""
    found = re.findall(r"^(\w+)(?:\{(.*)\})? ", metrics, re.MULTILINE)
    return [
        {"series": f"{name}{{{labels}, {own_labels}}}", "values": f"0+{place**power}x5"}
        for place, (name, own_labels) in enumerate(found, 1)
    ]


def dashboard_tests(metrics):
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
    return json.dumps({"tests": [test]})


print(alert_tests() if sys.argv[1] == "alerts" else dashboard_tests(Path(sys.argv[2]).read_text()))
