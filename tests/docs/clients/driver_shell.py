"""Lets test_scenarios.py use client.sh. `Driver` in actors.py describes the lines that this reads and writes."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path

CLIENT = Path(__file__).resolve().parents[3] / "clients/shell/client.sh"

# The value comes through standard input, since it may be too long for an argument.
SCRIPTS = {"get": 'sidecar_get "$1"', "put": 'value=$(cat; echo .); sidecar_put "$1" "${value%.}"', "delete": 'sidecar_delete "$1"'}


def answer_to(call, key, hex=""):
    script = f'set -euo pipefail; source "$0"; {SCRIPTS[call]}'
    done = subprocess.run(["bash", "-c", script, CLIENT, key], input=bytes.fromhex(hex), capture_output=True, check=False)

    is_there = done.returncode == 0
    if done.returncode in (0, 1):
        print(done.stderr.decode(), end="", file=sys.stderr, flush=True)
        value = done.stdout.decode() if is_there else None
        return {"result": value if call == "get" else is_there}

    reason = done.stderr.decode()
    return {"error": {"status": int(re.match(r"\d*", reason)[0] or 0), "reason": reason}}


for line in sys.stdin:
    request = json.loads(line)
    if request["call"] == "connect":
        os.environ |= {"SIDECAR": request["address"], "SIDECAR_TOKEN": request["token"], "SIDECAR_TIMEOUT": str(request.get("timeout", ""))}
        answer = {"result": None}
    else:
        answer = answer_to(**request)
    print(json.dumps(answer), flush=True)
