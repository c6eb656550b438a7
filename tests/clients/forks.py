"""A program of test_forks.py, which runs the scenario that its argument names. It runs in the system's Python, without pytest."""

import ctypes
import functools
import os
import pickle
import signal
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

from harness import BINARY, HANG_LIMIT_SECS
from harness.proxy import Proxy
from harness.sidecar import frozen
from harness.stage import Stage
from harness.wait import until_same

from .idle import await_idle_threads
from .python_client import Client, Status


def assert_same(found, expected):
    """Without pytest, a plain assert would not show the values."""
    assert found == expected, f"{found!r} is not {expected!r}"


def fork_in_c():
    """Like uWSGI's fork, this runs no hook of os.register_at_fork."""
    await_idle_threads()
    return ctypes.PyDLL(None).fork()


def start_child(work, fork=os.fork):
    """Returns a function that waits for the child, and checks that its work has succeeded."""
    pid = fork()
    if pid != 0:
        return lambda: assert_same(os.waitpid(pid, 0)[1], 0)

    try:
        signal.alarm(HANG_LIMIT_SECS)
        work()
        os._exit(0)
    finally:
        traceback.print_exc()
        os._exit(1)


def follow(stage, sidecar, *callbacks):
    copy = Client(sidecar.url).follow("", *callbacks)
    stage.callback(copy.close)
    return copy


def the_first_read_has_what_changed_since_the_fork(stage, sidecar, fork=os.fork):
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


def the_first_read_has_what_changed_since_a_fork_in_c(stage, sidecar):
    the_first_read_has_what_changed_since_the_fork(stage, sidecar, fork_in_c)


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


def the_copy_outlives_a_callback_that_exits(stage, sidecar):
    the_copy_outlives_a_callback(stage, sidecar, lambda *_: sys.exit(), "SystemExit")


def the_copy_outlives_a_callback_that_returns_a_coroutine(stage, sidecar):
    async def evict():
        pass

    the_copy_outlives_a_callback(stage, sidecar, lambda *_: evict(), "async")


SCENARIOS = [
    the_first_read_has_what_changed_since_the_fork,
    the_first_read_has_what_changed_since_a_fork_in_c,
    a_child_whose_sidecar_is_silent_has_a_stale_copy,
    a_fork_may_come_before_the_first_copy,
    a_fork_may_come_amid_callbacks_and_while_a_lock_is_held,
    a_closed_copy_stays_closed,
    each_process_has_its_own_connections,
    the_copy_outlives_a_callback_that_exits,
    the_copy_outlives_a_callback_that_returns_a_coroutine,
]

if __name__ == "__main__":
    with Stage(BINARY) as stage:
        globals()[sys.argv[1]](stage, *stage.sidecars(1))
