"""What only the Python client can meet: forks, also those of the real gunicorn and uWSGI, and callbacks that a thread cannot serve.

Usage: tests/clients/forks.py BINARY    Needs gunicorn, gevent and uwsgi_python3.
The last line is the verdict: "client-forks: N passed, N failed".
"""

import ctypes
import functools
import json
import os
import pickle
import shutil
import signal
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import HANG_LIMIT_SECS, ROOT
from harness.commands import attempt
from harness.proxy import Proxy
from harness.report import assert_same, check, suite
from harness.sidecar import frozen, new_ip, request
from harness.stage import Stage
from harness.wait import until_same
from idle import await_idle_threads

sys.path.append(str(ROOT / "clients/python"))
from gossip_sidecar import Client, Status

WORKERS = 3


def fork_in_c():
    """Like uWSGI's fork, this runs no hook of os.register_at_fork."""
    await_idle_threads()
    return ctypes.PyDLL(None).fork()


def start_child(work, fork=os.fork, time_limit_s=HANG_LIMIT_SECS):
    """Returns a function that waits for the child, and checks that its work has succeeded."""
    pid = fork()
    if pid != 0:
        return lambda: assert_same(os.waitpid(pid, 0)[1], 0)

    try:
        signal.alarm(time_limit_s)
        work()
        os._exit(0)
    finally:
        traceback.print_exc()
        os._exit(1)


def follow(stage, sidecar, *callbacks):
    copy = Client(sidecar.url).follow("", *callbacks)
    stage.callback(copy.close)
    return copy


def the_first_read_has_what_changed_since_the_fork(stage, sidecar, fork):
    sidecar.put("a", b"old")
    heard = []
    copy = follow(stage, sidecar, lambda key, _: heard.append(copy.get(key)))
    copy.wait(HANG_LIMIT_SECS)

    def work():
        heard.clear()
        sidecar.put("a", b"new")
        with ThreadPoolExecutor(8) as pool:
            assert_same(set(pool.map(copy.get, "a" * 8)), {"new"})
        assert_same((copy.status, heard), (Status.CURRENT, ["new"]))
        sidecar.put("a", b"newer")
        until_same(lambda: heard, ["new", "newer"])

    start_child(work, fork)()
    until_same(lambda: copy.get("a"), "newer")


def a_child_whose_sidecar_is_silent_has_a_stale_copy(stage, sidecar):
    sidecar.put("a", b"old")
    copy = follow(stage, sidecar)
    copy.wait(HANG_LIMIT_SECS)

    def work():
        copy.wait()
        assert_same((copy.get("a"), copy.status), ("old", Status.STALE))

    with frozen(sidecar.process):
        start_child(work)()


def a_fork_may_come_before_the_first_copy(stage, sidecar):
    sidecar.put("a", b"1")

    def work():
        copy.wait()
        assert_same(copy.get("a"), "1")

    with frozen(sidecar.process):
        copy = follow(stage, sidecar)
        assert_same(copy.status, Status.LOADING)
        join = start_child(work)
    join()


def a_fork_may_come_amid_callbacks_and_while_a_lock_is_held(stage, sidecar):
    for key in "abc":
        sidecar.put(key, b"1")
    parent, has_begun, heard = os.getpid(), threading.Event(), []

    def on_change(key, _):
        if os.getpid() == parent:
            has_begun.set()
            threading.Event().wait()
        heard.append(key)

    def work():
        copy.wait()
        assert_same((sorted(heard), sorted(copy.entries())), (list("abc"), list("abc")))

    copy = follow(stage, sidecar, on_change)
    assert has_begun.wait(HANG_LIMIT_SECS)
    with copy._entries_lock:
        start_child(work)()


def a_closed_copy_stays_closed(stage, sidecar):
    copy = follow(stage, sidecar)
    copy.wait(HANG_LIMIT_SECS)
    copy.close()

    sidecar.put("a", b"1")
    start_child(lambda: assert_same((copy.wait(), copy.entries(), copy.status), (None, {}, Status.STALE)))()


def each_process_has_its_own_connections(stage, sidecar):
    proxy = Proxy(stage, sidecar)
    client = Client(proxy.url)
    for key in "abc":
        client.put(key, key)

    def read(key):
        assert_same({client.get(key) for _ in range(50)}, {key})

    joins = [start_child(functools.partial(read, key)) for key in "ab"]
    read("c")
    for join in joins:
        join()
    assert_same(len(proxy.connections), 3)
    assert_same(pickle.loads(pickle.dumps(client)).get("a"), "a")


def the_copy_outlives_a_callback(stage, sidecar, on_change, words):
    errors = []
    copy = follow(stage, sidecar, on_change, errors.append)
    copy.wait(HANG_LIMIT_SECS)

    for key in "ab":
        sidecar.put(key, b"1")
    until_same(lambda: [words in str(error) for error in errors], [True, True])
    assert_same((copy.status, copy.get("b")), (Status.CURRENT, "1"))


def the_workers_follow(stage, sidecar, command):
    sidecar.put("flags/shop", b"first")
    ip = new_ip()
    paths = f"{ROOT}/clients/python:{ROOT}/tests/clients"
    environment = {"PATH": os.environ["PATH"], "SIDECAR": sidecar.url, "PYTHONPATH": paths, "PYTHONDONTWRITEBYTECODE": "1"}
    server = stage.spawn(command.format(address=f"{ip}:8000").split(), env=environment, cwd=stage.folder, start_new_session=True)
    stage.callback(os.killpg, server.pid, signal.SIGKILL)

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


def greenlets_stay_behind(stage, sidecar):
    """gunicorn's Python is the one that has gevent."""
    python = Path(shutil.which("gunicorn")).resolve().with_name("python")
    variables = {"PYTHONPATH": f"{ROOT}/clients/python", "GOSSIP_SIDECAR_URL": sidecar.url}
    done = attempt(python, "-B", ROOT / "tests/clients/greenlets.py", env=variables)
    assert_same((done.stderr, done.stdout), ("", "each change once\n" * (WORKERS + 1)))


async def evict():
    pass


def cases():
    yield "a fork in C", the_first_read_has_what_changed_since_the_fork, [fork_in_c]
    yield "os.fork", the_first_read_has_what_changed_since_the_fork, [os.fork]
    for test in [
        a_child_whose_sidecar_is_silent_has_a_stale_copy,
        a_fork_may_come_before_the_first_copy,
        a_fork_may_come_amid_callbacks_and_while_a_lock_is_held,
        a_closed_copy_stays_closed,
        each_process_has_its_own_connections,
    ]:
        yield "os.fork", test, []

    yield "sys.exit", the_copy_outlives_a_callback, [lambda *_: sys.exit(), "SystemExit"]
    yield "a coroutine", the_copy_outlives_a_callback, [lambda *_: evict(), "async"]

    gunicorn = f"gunicorn wsgi --preload --workers {WORKERS} --bind {{address}} --log-level error"
    uwsgi = f"uwsgi_python3 --module wsgi --master --enable-threads --processes {WORKERS} --http-socket {{address}} --logto uwsgi.log"
    yield "gunicorn", the_workers_follow, [gunicorn]
    yield "gevent", greenlets_stay_behind, []
    yield "uWSGI", the_workers_follow, [uwsgi]
    yield "uWSGI with hooks", the_workers_follow, [f"{uwsgi} --py-call-uwsgi-fork-hooks"]


def run(test, arguments):
    with Stage(os.path.abspath(sys.argv[1])) as stage:
        test(stage, *stage.sidecars(1), *arguments)


with suite("client-forks"):
    for name, test, arguments in cases():
        # In a process of its own, a case meets no thread of an earlier one. A time limit would leave its sidecar running.
        # A failure ends the suite, since it may be an expired wait.
        start_child(functools.partial(run, test, arguments), time_limit_s=0)()
        check(True, f"{name}: {test.__name__.replace('_', ' ')}")
