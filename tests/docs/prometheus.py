"""The project's files for Prometheus, and the unit tests that promtool runs."""

import json
import subprocess
import tempfile

from harness import ROOT

MONITORING = ROOT / "deploy/monitoring"
RULES = MONITORING / "alerts.yaml"


def assert_file_passes(path):
    # Without a time limit, since promtool only computes, and a busy machine may take long.
    assert subprocess.run(["promtool", "test", "rules", path], check=False).returncode == 0


def assert_promtool_passes(tests):
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump(tests, file)
        file.flush()
        assert_file_passes(file.name)
