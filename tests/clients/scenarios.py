"""One set of scenarios for the clients in examples/clients. Each runs in every language, over TCP and over the Unix socket.

Usage: tests/clients/scenarios.py BINARY LANGUAGE=COMMAND...    The command starts the driver. SCENARIOS=PATTERN picks some by name.

The last line is the verdict: "client-scenarios: N passed, N failed".
"""

import contextlib
import itertools
import json
import os
import re
import shlex
import signal
import sys
import traceback
from concurrent.futures import ThreadPoolExecutor

from harness import (
    HANG_LIMIT_S,
    TOKEN,
    Stage,
    StandIn,
    eventually,
    fails,
    same,
    values_of,
)

# The scenarios mostly wait.
RUNS_AT_ONCE = 18

# After this many seconds the clients give up a sidecar that is silent.
SILENCE_S = 15

EVERYWHERE = "replicas=all&wait=60s"
ODD_KEYS = ["a/b", "/", "a//b/", ".", "..", "a/../b", "100%", "%2F", "a?b=c&d", "a#b", "a+b c", "a;b", 'é€🦀"\\', "a\r\nb\0", "__proto__"]
ODD_VALUES = [b"", bytes(range(256)), b"\0" * 200, "\ufeffé\u2028\r\n\ndata: x\n".encode(), b'{"base64":"AA=="}', "€".encode() * 50_000]

SCENARIOS = []


def scenario(function):
    SCENARIOS.append(function)
    return function


# --- scenarios that wait for the clients' timeouts come first, so that the others run beside them ------------------------------------


@scenario
def the_timeout_outlasts_wait(stage):
    [sidecar] = stage.sidecars(1)
    client = stage.client(sidecar)
    client.follow("flags/")

    same(client.call("get", "never", wait=SILENCE_S + 2), None)

    # Meanwhile only heartbeats have kept the feed alive.
    same((client.status(), client.errors(), sidecar.stat("nFeedResets")), ("current", [], 1))


@scenario
def a_silent_sidecar_counts_as_dead(stage):
    sidecar, peer = stage.sidecars(2)
    client = stage.client(sidecar)
    client.follow("flags/")

    with sidecar.frozen():
        with fails(0):
            client.call("get", "flags/a")
        eventually(client.status, "stale")
        peer.put("flags/a", b"1")

    client.hears({"flags/a": b"1"})
    eventually(client.status, "current")


@scenario
def a_copy_keeps_what_a_sidecar_without_the_map_lacks(stage):
    defaults = stage.folder / "defaults"
    defaults.mkdir()
    (defaults / "overridden").write_text("default")
    sidecar, peer = stage.sidecars(2, DEFAULTS_DIR=str(defaults))
    old = dict.fromkeys(["kept", "overridden", "rewritten", "revoked", "lost"], b"old")
    for key, value in old.items():
        peer.put(key, value, EVERYWHERE)
    client = stage.client(sidecar)
    client.follow("")
    client.hears(old)

    sidecar.stop()
    peer.stop()
    peer.start()
    with peer.frozen():
        sidecar.start(READY_TIMEOUT="100ms")
        eventually(client.status, "keys_missing")
        same(sidecar.ask("GET", "/map/overridden")[:2], (200, b"default"))
        same(client.copy(), old)
        eventually(lambda: "keys may be missing" in client.errors()[-1].reason, True)

        sidecar.put("rewritten", b"new")
        sidecar.put("revoked", b"new")
        client.hears({"rewritten": b"new", "revoked": b"new"})
        sidecar.delete("revoked")
        client.hears({"revoked": None})
        sidecar.put("kept", b"again")
        client.hears({"kept": b"again"})

        newcomer = stage.client(sidecar)
        newcomer.follow("")
        same((newcomer.status(), len(newcomer.errors())), ("keys_missing", 1))

    # The peer has lost the map too. Once it has answered, the keys are gone for good.
    client.hears({"lost": None, "overridden": b"default"})
    eventually(client.status, "current")


@scenario
def no_key_seems_gone_while_the_map_is_late(stage):
    sidecar, peer = stage.sidecars(2)
    peer.put("banned/mallory", b"yes", EVERYWHERE)
    client = stage.client(sidecar)
    client.follow("banned/")
    client.hears({"banned/mallory": b"yes"})

    sidecar.stop()
    with peer.frozen():
        sidecar.start(READY_TIMEOUT="100ms")
        eventually(client.status, "keys_missing")
        same(client.call("copy_get", "banned/mallory"), "yes")

    eventually(client.status, "current")
    client.hears({})


@scenario
def a_copy_keeps_keys_while_the_sidecar_is_still_cut_off(stage):
    """The problem keys_missing ends by itself after an hour, so a stand-in plays the sidecar."""
    sidecar = StandIn(stage)
    client = stage.client(sidecar)
    sidecar.keys = ["kept"]
    client.follow("")
    client.hears({"kept": b"1"})

    sidecar.play(["keys_missing"], [])
    sidecar.keys = []
    for problems, peers in [([], [("agree", 3), (None, 0)]), (["dns_failing"], []), (["not_listed"], [])]:
        sidecar.play(problems, peers)
        same(client.copy(), {"kept": b"1"})

    sidecar.play([], [("agree", 3), ("differ", 0)])
    client.hears({"kept": None})


# --- requests ---------------------------------------------------------------------------------------------------------------------------


@scenario
def keys_are_written_read_and_deleted(stage):
    [sidecar] = stage.sidecars(1)
    client = stage.client(sidecar)
    same(client.call("default_address"), "http://localhost:4747")
    same(client.call("get", "colour"), None)

    etag = client.put("colour", "grün".encode(), ttl=3600.5)
    _, value, headers = sidecar.ask("GET", "/map/colour")
    same((value.decode(), headers["ETag"]), ("grün", etag))
    assert 3_600_500 - 1000 * HANG_LIMIT_S < int(headers["Ttl"].removesuffix("ms")) <= 3_600_500, headers["Ttl"]
    same(client.call("get", "colour"), "grün")

    same([client.call("delete", "colour"), client.call("delete", "colour"), client.call("entry", "colour")], [True, False, None])
    same(client.log.read_text(), "")


@scenario
def any_key_and_any_value_survive(stage):
    [sidecar] = stage.sidecars(1)
    client = stage.client(sidecar)
    prefix = "a+b &%/"
    odd_values = {f"{prefix}{index}": value for index, value in enumerate(ODD_VALUES)}
    expected = {key: key.encode() for key in ODD_KEYS} | odd_values

    for key, value in expected.items():
        etag = client.put(key, value)
        same(client.call("entry", key), {"hex": value.hex(), "etag": etag})
    same(json.loads(sidecar.ask("GET", "/keys", headers={"Accept": "application/json"})[1])["keys"], sorted(expected))
    same(values_of(client.call("entries", "")), expected)
    same(values_of(client.call("entries", prefix)), odd_values)

    client.follow(prefix)
    same(client.copy(), odd_values)
    same([client.call("copy_get", f"{prefix}{index}") for index in (0, 3)], [ODD_VALUES[0].decode(), ODD_VALUES[3].decode()])

    same([client.call("delete", key) for key in expected], [True] * len(expected))
    same(sidecar.stat("keys"), 0)
    with fails(422, "no key"):
        client.call("get", "")


@scenario
def a_prefix_may_have_several_pages(stage):
    [sidecar] = stage.sidecars(1)
    expected = {f"many/a+{index}": b"1" for index in range(2500)}
    for keys in (list(expected)[start:start + 1000] for start in range(0, len(expected), 1000)):
        same(sidecar.ask("POST", "/map", json.dumps(dict.fromkeys(keys, "1")), {"Content-Type": "application/json"})[0], 204)

    client = stage.client(sidecar)
    same(values_of(client.call("entries", "many/")), expected)
    client.follow("many/")
    same(client.copy(), expected)


@scenario
def a_failed_precondition_is_412(stage):
    [sidecar] = stage.sidecars(1)
    client = stage.client(sidecar)

    first = client.put("owner", b"me", if_absent=True)
    with fails(412, "precondition"):
        client.put("owner", b"you", if_absent=True)

    second = client.put("owner", b"still me", if_match=client.call("entries", "owner")["owner"]["etag"])
    with fails(412):
        client.put("owner", b"you", if_match=first)
    with fails(412):
        client.call("delete", "owner", if_match=first)
    same(client.call("delete", "owner", if_match=second), True)


@scenario
def too_few_replicas_are_504(stage):
    sidecar, peer = stage.sidecars(2)
    client = stage.client(sidecar)

    client.put("answer", b"42", replicas="all", wait=60)
    same(peer.ask("GET", "/map/answer")[1], b"42")

    with fails(504, "of 2 other pods"):
        client.put("answer", b"43", replicas="2", wait=0.1)
    same(client.call("get", "answer"), "43")
    with fails(504):
        client.call("delete", "answer", replicas="2", wait=0.1)


@scenario
def a_full_sidecar_is_507(stage):
    [sidecar] = stage.sidecars(1, MAX_STORE_BYTES="1MiB", MAX_VALUE_BYTES="512KiB")
    client = stage.client(sidecar)
    client.follow("flags/")
    client.put("flags/a", b"1")

    with fails(413):
        client.put("large", b"x" * 600_000)
    with fails(507, "MAX_STORE_BYTES"):
        for index in range(3):
            client.put(f"large/{index}", b"x" * 400_000)

    same(client.call("get", "flags/a"), "1")
    same(client.call("delete", "large/0"), True)
    client.hears({"flags/a": b"1"})


@scenario
def threads_share_a_client(stage):
    [sidecar] = stage.sidecars(1)
    client = stage.client(sidecar)
    client.follow("")
    keys = [f"writer-{index}" for index in range(40)]

    etags = client.call("put_at_once", keys=keys)

    same(client.call("entries", ""), {key: {"hex": key.encode().hex(), "etag": etag} for key, etag in zip(keys, etags)})
    client.hears({key: key.encode() for key in keys})


# --- sidecars that refuse, and the live copy --------------------------------------------------------------------------------------------


def every_request_fails(client, status, words=""):
    for call in ["get", "entry", "entries", "delete"]:
        with fails(status, words):
            client.call(call, "banned/mallory")
    with fails(status, words):
        client.put("banned/mallory", b"yes", if_absent=True)


def every_read_of_the_copy_fails(client, status):
    with fails(status):
        client.call("copy_get", "banned/mallory")
    with fails(status):
        client.copy()
    same(client.status(), "loading")


@scenario
def a_starting_sidecar_does_not_make_keys_absent(stage):
    sidecar, peer = stage.sidecars(2)
    peer.put("banned/mallory", b"yes")
    sidecar.stop()
    client = stage.client(sidecar)
    every_request_fails(client, 0)

    with peer.frozen():
        sidecar.start()
        every_request_fails(client, 503)

        client.call("follow", "banned/")
        eventually(lambda: [error.status for error in client.errors()], [503])
        with fails(503):
            client.call("copy_wait", wait=0.1)
        every_read_of_the_copy_fails(client, 503)

    client.call("copy_wait", wait=HANG_LIMIT_S)
    same([client.status(), client.call("copy_get", "banned/mallory"), client.call("copy_get", "banned/alice")], ["current", "yes", None])


@scenario
def a_wrong_token_is_heard(stage):
    tokens = stage.folder / "tokens"
    tokens.write_text(TOKEN)
    [sidecar] = stage.sidecars(1, API_TOKEN_FILE=str(tokens))
    sidecar.put("banned/mallory", b"yes")

    right = stage.client(sidecar, token=TOKEN + "\n")
    right.follow("banned/")
    same([right.call("get", "banned/mallory"), right.call("copy_get", "banned/mallory")], ["yes", "yes"])

    missing = stage.client(sidecar)
    with fails(401):
        missing.follow("banned/", logs=True)
    eventually(lambda: "401" in missing.log.read_text(), True)
    missing.call("copy_close")

    wrong = stage.client(sidecar, token="the-wrong-token-0123456789")
    every_request_fails(wrong, 401, "token")
    wrong.call("follow", "banned/")
    with fails(401, "token"):
        wrong.call("copy_wait", wait=3600)
    every_read_of_the_copy_fails(wrong, 401)

    refusals = sidecar.stat("nBadHttpReqs")
    eventually(lambda: sidecar.stat("nBadHttpReqs") >= refusals + 2, True)
    same([error.status for error in wrong.errors()], [401])

    sidecar.stop()
    tokens.write_text("the-wrong-token-0123456789")
    sidecar.start()
    eventually(wrong.status, "current")
    eventually(lambda: [error.status for error in right.errors()[-1:]], [401])
    same((right.status(), right.copy()), ("stale", {"banned/mallory": b"yes"}))


@scenario
def a_copy_follows_changes(stage):
    sidecar, peer = stage.sidecars(2)
    sidecar.put("flags/a", b"1")
    client = stage.client(sidecar)
    client.follow("flags/")
    same(len(client.call("copy_state")["changes"]), 1)
    client.hears({"flags/a": b"1"})

    peer.put("other", b"1")
    for _ in range(2):
        peer.put("flags/b", b"\xff")
        client.hears({"flags/b": b"\xff"})

    sidecar.delete("flags/a")
    client.hears({"flags/a": None})
    sidecar.put("flags/b", b"brief", "ttl=1ms")
    eventually(lambda: client.call("copy_state")["changes"][-1], ["flags/b", None])
    same((client.status(), client.copy(), client.errors()), ("current", {}, []))


@scenario
def a_copy_reports_what_it_missed_in_a_restart(stage):
    sidecar, peer = stage.sidecars(2)
    client = stage.client(sidecar)
    client.follow("flags/")

    for how in [signal.SIGKILL, signal.SIGTERM]:
        old = dict.fromkeys(["flags/kept", "flags/changed", "flags/deleted"], how.name.encode())
        for key, value in old.items():
            peer.put(key, value, EVERYWHERE)
        client.hears(old)
        known_errors = len(client.errors())

        sidecar.stop(how)
        peer.put("flags/changed", b"new")
        peer.put("flags/added", b"new")
        peer.delete("flags/deleted")
        with peer.frozen():
            sidecar.start()
            eventually(lambda known=known_errors: [error.status for error in client.errors()[known:][-1:]], [503])
            same((client.status(), client.copy()), ("stale", old))

        client.hears({"flags/changed": b"new", "flags/added": b"new", "flags/deleted": None})
        eventually(client.status, "current")
        peer.delete("flags/added")
        client.hears({"flags/added": None})


@scenario
def a_copy_survives_callbacks_that_throw(stage):
    [sidecar] = stage.sidecars(1)
    sidecar.put("a", b"1")
    sidecar.put("b", b"1")
    client = stage.client(sidecar)
    client.follow("", throws=True)
    client.hears({"a": b"1", "b": b"1"})

    sidecar.put("c", b"1")
    client.hears({"c": b"1"})
    eventually(lambda: ["own bug" in error.reason for error in client.errors()], [True] * 3)
    same((client.status(), sidecar.stat("nFeedResets")), ("current", 1))


@scenario
def a_closed_copy_lets_go(stage):
    [sidecar] = stage.sidecars(1)
    sidecar.put("a", b"1")
    client = stage.client(sidecar)
    client.follow("")
    client.hears({"a": b"1"})
    same(sidecar.stat("feeds"), 1)

    client.call("copy_close")
    sidecar.put("b", b"1")
    eventually(lambda: sidecar.stat("feeds"), 0)
    client.hears({})
    same((client.status(), client.copy(), client.errors()), ("stale", {"a": b"1"}, []))

    client.process.stdin.close()
    same(client.process.wait(HANG_LIMIT_S), 0)


def run(binary, function, driver, uses_socket):
    """Returns whether the scenario has passed."""
    language, _, command = driver.partition("=")
    name = f"{language} over {'the socket' if uses_socket else 'TCP'}: {function.__name__.replace('_', ' ')}"
    try:
        with contextlib.ExitStack() as stack:
            function(Stage(stack, binary, shlex.split(command), uses_socket))
    except Exception:  # noqa: BLE001 - the other scenarios go on
        sys.stdout.write(f"not ok - {name}\n{traceback.format_exc()}")
        return False

    sys.stdout.write(f"ok - {name}\n")
    return True


def main(binary, *drivers):
    sys.stdout.reconfigure(line_buffering=True)
    chosen = [function for function in SCENARIOS if re.search(os.environ.get("SCENARIOS", ""), function.__name__)]
    with ThreadPoolExecutor(RUNS_AT_ONCE) as pool:
        results = list(pool.map(lambda case: run(binary, *case), itertools.product(chosen, drivers, [False, True])))

    print(f"client-scenarios: {results.count(True)} passed, {results.count(False)} failed")
    return 0 if results and all(results) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
