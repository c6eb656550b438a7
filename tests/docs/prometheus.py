"""The project's files for Prometheus, and the unit tests that promtool runs."""

import json
import tempfile

from harness import ROOT
from harness.commands import run

MONITORING = ROOT / "deploy/monitoring"
RULES = MONITORING / "alerts.yaml"


def assert_promtool_passes(tests):
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(tests, file)
        file.flush()
        run("promtool", "test", "rules", file.name)
