"""What only the Python client can meet: forks, also those of the real gunicorn and uWSGI, and callbacks that a thread cannot serve."""

import contextlib
import json
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness import HANG_LIMIT_SECS, ROOT
from harness.commands import attempt
from harness.sidecar import new_ip, request
from harness.wait import until_same

from .forks import SCENARIOS

WORKERS = 3
GUNICORN = f"gunicorn clients.wsgi --preload --workers {WORKERS} --bind {{address}} --log-level error"
UWSGI = f"uwsgi_python3 --module clients.wsgi --master --enable-threads --processes {WORKERS} --http-socket {{address}}"


def spawn_with_children(stage, command, **options):
    """Its children end with the stage too."""
    process = stage.spawn(command, start_new_session=True, **options)

    @stage.callback
    def kill_all():
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)

    return process


@pytest.fixture(autouse=True)
def python_path(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", f"{ROOT}/clients/python:{ROOT}/tests")


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_the_python_client(stage, scenario):
    """In the system's Python, and in a process of its own, which has no thread of pytest or of an earlier test."""
    variables = os.environ | {"TEST_BINARY": stage.binary}
    process = spawn_with_children(stage, ["python3", "-m", "clients.forks", scenario.__name__], env=variables, cwd=stage.folder)

    # The scenario's own waits expire first, and say what they have waited for.
    assert process.wait(2 * HANG_LIMIT_SECS) == 0


@pytest.mark.parametrize(
    "command",
    [
        pytest.param(GUNICORN, id="gunicorn"),
        pytest.param(UWSGI, id="uWSGI", marks=pytest.mark.needs("uwsgi_python3")),
        pytest.param(f"{UWSGI} --py-call-uwsgi-fork-hooks", id="uWSGI-with-hooks", marks=pytest.mark.needs("uwsgi_python3")),
    ],
)
def test_the_workers_follow(stage, command):
    [sidecar] = stage.sidecars(1)
    sidecar.put("flags/shop", b"first")
    ip = new_ip()
    spawn_with_children(stage, command.format(address=f"{ip}:8000").split(), env=os.environ | {"SIDECAR": sidecar.url}, cwd=stage.folder)

    def ask(_):
        status, body = request((ip, 8000), "GET", "/")
        return None if not status and b"ConnectionRefusedError" in body else json.loads(body)

    def all_workers_answer(value):
        latest = {}

        def ask_many():
            with ThreadPoolExecutor(4 * WORKERS) as pool:
                latest.update({pid: [is_forked, answer] for pid, is_forked, answer in filter(None, pool.map(ask, range(4 * WORKERS)))})
            return list(latest.values())

        until_same(ask_many, [[True, {"copy": value, "status": "current", "read": value}]] * WORKERS)

    all_workers_answer("first")
    sidecar.put("flags/shop", b"second")
    all_workers_answer("second")

    sidecar.crash()
    sidecar.start_again()
    sidecar.put("flags/shop", b"third")
    all_workers_answer("third")


def test_the_greenlets_of_gevent_stay_behind(stage):
    [sidecar] = stage.sidecars(1)
    done = attempt(sys.executable, ROOT / "tests/clients/greenlets.py", env=os.environ | {"GOSSIP_SIDECAR_URL": sidecar.url})
    assert (done.stderr, done.stdout) == ("", "each change once\n" * (WORKERS + 1))
