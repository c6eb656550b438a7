"""One set of scenarios for all clients. Unless it is marked otherwise, each runs in Python, Node and Go, over TCP and the Unix socket."""

import contextlib
import itertools
import json
import signal
import socket
import socketserver
from pathlib import Path
from unittest import mock

import pytest
from harness import BINARY, HANG_LIMIT_SECS
from harness.commands import attempt
from harness.proxy import Proxy
from harness.sidecar import frozen
from harness.wait import until_same

from .actors import ClientStage, Failure, StandIn, fails, values_of

# After this many seconds the clients give up a sidecar that is silent.
SILENCE_S = 15
HEARTBEAT_S = 5
# After this many they close an idle connection.
IDLE_S = 30

SECRET = "0123456789"
TOKEN = f"the-right-token-{SECRET}"
OTHER_TOKEN = f"the-other-token-{SECRET}"
TOKEN_FILES = [
    f"{TOKEN}\n{OTHER_TOKEN}\n",
    f"{TOKEN}\r{OTHER_TOKEN}",
    f"\ufeff{TOKEN}\r\n{OTHER_TOKEN}\r\n",
    f"\ufeff# née today\r\n\r\n \t\n  #{OTHER_TOKEN}\n\ufeff \t{TOKEN} \n{OTHER_TOKEN}",
    f"# one\u2028line\fonly\n\u3000\n\u00a0{TOKEN}\u2003\n{OTHER_TOKEN}",
]
MALFORMED_TOKENS = [f"{TOKEN}\x01", f"{TOKEN}é", f"€{TOKEN}\n{TOKEN}", f"{TOKEN} # a remark"]

ODD_KEYS = ["a/b", "/", "a//b/", ".", "..", "a/../b", "100%", "%2F", "a?b=c&d", "a#b", "a+b c", "a;b", 'é€🦀"\\', "a\r\nb\0", "__proto__"]
ODD_VALUES = [b"", bytes(range(256)), b"\0" * 200, "\ufeffé\u2028\r\n\ndata: x\n".encode(), b'{"base64":"AA=="}', "€".encode() * 50_000]

HERE = Path(__file__).parent
DRIVERS = {
    "Python": ["python3", "-B", HERE / "driver.py"],
    "Node": ["node", HERE / "driver.mjs"],
    "shell": ["python3", "-B", HERE / "driver_shell.py"],
}
NODE = pytest.param("Node", marks=pytest.mark.needs("node"))
GO = pytest.param("Go", marks=pytest.mark.needs("go"))

# client.sh has only get, put and delete.
also_in_shell = pytest.mark.parametrize("language", ["Python", NODE, GO, "shell"])
not_in_go = pytest.mark.parametrize("language", ["Python", NODE])
only_over_tcp = pytest.mark.parametrize("transport", ["TCP"])


@pytest.fixture(params=["Python", NODE, GO])
def language(request):
    return request.param


@pytest.fixture(params=["TCP", "socket"])
def transport(request):
    return request.param


@pytest.fixture
def stage(request, language, transport):
    command = [request.getfixturevalue("go_project") / "bin/driver"] if language == "Go" else DRIVERS[language]
    with ClientStage(BINARY, command, uses_socket=transport == "socket") as stage:
        yield stage


# --- scenarios that wait for the clients' timeouts come first, so that the others run beside them ------------------------------------


def test_the_timeout_outlasts_wait(stage):
    client, sidecar = stage.client_and_sidecars(1)
    client.follow("flags/")

    assert client.call("get", "never", wait=SILENCE_S + 2) == None

    # Meanwhile only heartbeats have kept the feed alive.
    assert (client.status(), client.errors(), sidecar.stat("nFeedResets")) == ("current", [], 1)


def test_a_silent_sidecar_counts_as_dead(stage):
    client, sidecar, peer = stage.client_and_sidecars(2)
    client.follow("flags/")

    with frozen(sidecar.process):
        with fails(0):
            client.call("get", "flags/a")
        until_same(client.status, "stale")
        peer.put("flags/a", b"1")

    client.hears({"flags/a": b"1"})
    until_same(client.status, "current")


@only_over_tcp
def test_a_copy_whose_callback_hangs_is_stale(stage):
    client, sidecar = stage.client_and_sidecars(1)
    client.follow("", hangs=True)
    sidecar.put("a", b"1")
    client.hears({"a": b"1"})

    sidecar.put("b", b"1")
    until_same(client.status, "stale")
    assert client.copy() == {"a": b"1"}

    client.call("end_hanging")
    client.hears({"b": b"1"})
    until_same(client.status, "current")


@only_over_tcp
def test_a_short_timeout_spares_the_feed(stage):
    [sidecar] = stage.sidecars(1)
    client = stage.client(sidecar, timeout=1)
    client.follow("flags/")

    assert client.call("get", "never", wait=HEARTBEAT_S + 1) == None
    assert (client.status(), client.errors(), sidecar.stat("nFeedResets")) == ("current", [], 1)


@also_in_shell
def test_a_timeout_ends_a_call_sooner(stage):
    [sidecar] = stage.sidecars(1)
    patient, hasty = stage.client(sidecar), stage.client(sidecar, timeout=0.2)
    sidecar.put("a", b"1")

    # With the same timeout, the call that begins first would fail first.
    with frozen(sidecar.process):
        patient.send("get", "a")
        for _ in range(2):
            with fails(0):
                hasty.call("get", "a")
    assert patient.receive("get") == "1"


def test_a_copy_keeps_what_a_sidecar_without_the_map_lacks(stage):
    sidecar, peer = stage.sidecars(2, DEFAULTS_DIR=stage.file("defaults/overridden", "default").parent)
    old = dict.fromkeys(["kept", "overridden", "rewritten", "revoked", "lost"], b"old")
    for key, value in old.items():
        peer.put_everywhere(key, value)
    client = stage.client(sidecar)
    client.follow("")
    client.hears(old)

    sidecar.crash()
    peer.crash()
    peer.start()
    with frozen(peer.process):
        sidecar.start(READY_TIMEOUT="100ms")
        until_same(client.status, "keys_missing")
        assert sidecar.request("GET", "/map/overridden") == (200, b"default")
        assert client.copy() == old
        until_same(lambda: "keys may be missing" in client.errors()[-1].reason, True)

        sidecar.put("rewritten", b"new")
        sidecar.put("revoked", b"new")
        client.hears({"rewritten": b"new", "revoked": b"new"})
        sidecar.delete("revoked")
        client.hears({"revoked": None})
        sidecar.put("kept", b"again")
        client.hears({"kept": b"again"})

        newcomer = stage.client(sidecar)
        newcomer.follow("")
        assert (newcomer.status(), len(newcomer.errors())) == ("keys_missing", 1)

    # The peer has lost the map too. Once it has answered, the keys are gone for good.
    client.hears({"lost": None, "overridden": b"default"})
    until_same(client.status, "current")


def test_no_key_seems_deleted_while_the_map_is_late(stage):
    client, sidecar, peer = stage.client_and_sidecars(2)
    peer.put_everywhere("banned/mallory", b"yes")
    client.follow("banned/")
    client.hears({"banned/mallory": b"yes"})

    sidecar.crash()
    with frozen(peer.process):
        sidecar.start(READY_TIMEOUT="100ms")
        until_same(client.status, "keys_missing")
        assert client.call("copy_get", "banned/mallory") == "yes"

    until_same(client.status, "current")
    client.hears({})


def test_a_copy_keeps_keys_while_the_sidecar_is_still_cut_off(stage):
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
        assert client.copy() == {"kept": b"1"}

    sidecar.play([], [("agree", 3), ("differ", 0)])
    client.hears({"kept": None})


@only_over_tcp
def test_a_copy_does_not_keep_what_was_deleted_while_it_was_away(stage):
    sidecar, peer = stage.sidecars(2, DEFAULTS_DIR=stage.file("defaults/overridden", "default").parent)
    old = dict.fromkeys(["kept", "re voked+", "expired", "overridden"], b"old")
    for key, value in old.items():
        sidecar.put(key, value)
    client = stage.client(sidecar)
    client.follow("")
    client.hears(old)

    sidecar.crash()
    with frozen(peer.process):
        with frozen(client.process):
            sidecar.start(READY_TIMEOUT="100ms")
            sidecar.wait_until_ready()
            for key in ["re voked+", "overridden"]:
                sidecar.put(key, b"new")
                sidecar.delete(key)

            # Only a value that has replaced a lasting one leaves a tombstone when it expires.
            sidecar.put("expired", b"new")
            sidecar.put("expired", b"new", "ttl=1ms")
            until_same(lambda: sidecar.stat("keys"), 0)

        client.hears({"re voked+": None, "expired": None, "overridden": b"default"})
        until_same(client.status, "keys_missing")
        assert client.copy() == {"kept": b"old", "overridden": b"default"}


@only_over_tcp
def test_a_sidecar_without_the_map_is_believed_about_the_keys_that_it_has_had_itself(stage):
    [sidecar] = stage.sidecars(1)
    proxy = Proxy(stage, sidecar)
    proxy.added_header = b"Has-Map: false\r\n"
    client = stage.client(proxy)
    client.follow("")
    sidecar.put("short-lived", b"old", "ttl=5s")
    client.hears({"short-lived": b"old"})

    with frozen(client.process):
        for connection in proxy.connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        until_same(lambda: (sidecar.stat("keys"), sidecar.stat("tombstones")), (0, 0))

    client.hears({"short-lived": None})
    until_same(client.status, "current")


@only_over_tcp
def test_a_copy_keeps_keys_while_the_sidecar_does_not_claim_the_map(stage):
    """A sidecar says so without a problem only if it has asked DNS in vain, so a proxy says it here."""
    [sidecar] = stage.sidecars(1, DEFAULTS_DIR=stage.file("defaults/plain", "default").parent)
    proxy = Proxy(stage, sidecar)
    proxy.added_header = b"Has-Map: false\r\n"
    old = dict.fromkeys(["rewritten", "deleted"], b"old")
    for key, value in old.items():
        sidecar.put(key, value)

    # A copy that keeps nothing has nothing to report.
    client = stage.client(proxy)
    client.follow("")
    client.hears(old | {"plain": b"default"})
    assert (client.status(), client.errors()) == ("current", [])

    sidecar.crash()
    sidecar.start()
    until_same(client.status, "keys_missing")
    until_same(lambda: "keys may be missing" in client.errors()[-1].reason, True)
    client.hears({})

    for key in old:
        assert client.status() == "keys_missing"
        sidecar.put(key, b"new")
        client.hears({key: b"new"})
    until_same(client.status, "current")
    sidecar.delete("deleted")
    client.hears({"deleted": None})

    sidecar.crash()
    sidecar.start()
    until_same(client.status, "keys_missing")
    proxy.added_header = b""
    client.hears({"rewritten": None})
    until_same(client.status, "current")


# --- requests ---------------------------------------------------------------------------------------------------------------------------


def test_keys_are_written_read_and_deleted(stage):
    client, sidecar = stage.client_and_sidecars(1)
    assert client.call("default_address") == "http://localhost:4747"
    assert client.call("get", "colour") == None

    etag = client.put("colour", "grün".encode(), ttl=3600.5)
    stored = sidecar.request("GET", "/map/colour")
    assert (stored.body.decode(), stored.headers["ETag"]) == ("grün", etag)
    assert 3_600_500 - 1000 * HANG_LIMIT_SECS < int(stored.headers["Ttl"].removesuffix("ms")) <= 3_600_500, stored.headers["Ttl"]
    assert client.call("get", "colour") == "grün"

    assert [client.call("delete", "colour"), client.call("delete", "colour"), client.call("entry", "colour")] == [True, False, None]
    assert client.log.read_text() == ""


@also_in_shell
@only_over_tcp
def test_a_deletion_that_is_not_remembered_succeeds_with_a_warning(stage):
    client, _ = stage.client_and_sidecars(1, MAX_STORE_BYTES="16KiB")
    assert (client.call("delete", "remembered"), client.log.read_text()) == (False, "")

    assert {client.call("delete", f"junk-{number}") for number in range(10)} == {False}
    until_same(lambda: "no room to remember" in client.log.read_text(), True)


def test_any_key_and_any_value_survive(stage):
    client, sidecar = stage.client_and_sidecars(1)
    prefix = "a+b &%/"
    odd_values = {f"{prefix}{index}": value for index, value in enumerate(ODD_VALUES)}
    expected = {key: key.encode() for key in ODD_KEYS} | odd_values

    for key, value in expected.items():
        etag = client.put(key, value)
        assert client.call("entry", key) == {"hex": value.hex(), "etag": etag}
    assert json.loads(sidecar.get("/keys", headers={"Accept": "application/json"}))["keys"] == sorted(expected)
    assert values_of(client.call("entries", "")) == expected
    assert values_of(client.call("entries", prefix)) == odd_values

    client.follow(prefix)
    assert client.copy() == odd_values
    assert [client.call("copy_get", f"{prefix}{index}") for index in (0, 3)] == [ODD_VALUES[0].decode(), ODD_VALUES[3].decode()]

    assert [client.call("delete", key) for key in expected] == [True] * len(expected)
    assert sidecar.stat("keys") == 0
    with fails(422, "no key"):
        client.call("get", "")


def test_several_keys_are_written_read_and_deleted_at_once(stage):
    client, sidecar, peer = stage.client_and_sidecars(2)
    values = dict(zip(["", *ODD_KEYS], itertools.cycle(ODD_VALUES)))
    client.call("put_many", pairs=[[key, value.hex()] for key, value in values.items()], ttl=3600, replicas="all", wait=60)
    assert values_of(stage.client(peer).call("entries_of", keys=[*values, "absent"])) == values
    assert 3500_000 < int(peer.request("GET", "/map?k=a/b").headers["Ttl"].removesuffix("ms")) <= 3600_000

    sidecar.put("text", "Zoë")
    found = [client.call("get_many", keys=keys) for keys in [["text"], ["text", "absent"], ["absent"], []]]
    assert found == [{"text": "Zoë"}, {"text": "Zoë"}, {}, {}]

    assert client.call("delete_prefix", "a/", replicas="all", wait=60) == 3
    assert [client.call("delete_many", keys=keys) for keys in [["text"], ["text"], []]] == [1, 0, 0]
    with fails(422, "empty prefix"):
        client.call("delete_prefix", "")
    assert client.call("delete_many", keys=list(values), replicas="all", wait=60) == len(values) - 3
    assert (client.call("delete_prefix", "a/"), client.call("put_many", pairs=[]), peer.stat("keys")) == (0, None, 0)


def test_several_keys_are_written_all_or_none(stage):
    client, sidecar = stage.client_and_sidecars(1, MAX_STORE_BYTES="4KiB")
    with fails(507):
        client.call("put_many", pairs=[[str(number), "31"] for number in range(100)])
    assert sidecar.stat("keys") == 0


@only_over_tcp
def test_a_wrong_address_does_not_make_several_keys_absent(stage):
    [sidecar] = stage.sidecars(1)
    for address in [sidecar.url + "/v1", sidecar.url + "/map", Proxy(stage, sidecar, "/kv").url]:
        client = stage.client_at(address)
        for call, arguments, result in [("get_many", {"keys": ["ban"]}, {"ban": "yes"}), ("delete_many", {"keys": ["ban"]}, 1),
                                        ("delete_prefix", {"key": "b"}, 1)]:
            sidecar.put("ban", b"yes")
            try:
                assert client.call(call, **arguments) == result
            except Failure as failure:
                assert "is not the address of a sidecar" in failure.reason, failure


def test_a_prefix_may_have_several_pages(stage):
    [sidecar] = stage.sidecars(1)
    expected = {f"many/a+{index}": b"1" for index in range(2500)}
    for keys in (list(expected)[start:start + 1000] for start in range(0, len(expected), 1000)):
        assert sidecar.status("POST", "/map", json.dumps(dict.fromkeys(keys, "1")), {"Content-Type": "application/json"}) == 204

    client = stage.client(sidecar)
    assert values_of(client.call("entries", "many/")) == expected
    client.follow("many/")
    assert client.copy() == expected


def test_a_failed_precondition_is_412(stage):
    client, _ = stage.client_and_sidecars(1)

    first = client.put("owner", b"me", if_absent=True)
    with fails(412, "precondition"):
        client.put("owner", b"you", if_absent=True)

    second = client.put("owner", b"still me", if_match=client.call("entries", "owner")["owner"]["etag"])
    with fails(412):
        client.put("owner", b"you", if_match=first)
    with fails(412):
        client.call("delete", "owner", if_match=first)
    assert client.call("delete", "owner", if_match=second) == True


def test_too_few_replicas_are_504(stage):
    client, _, peer = stage.client_and_sidecars(2)

    client.put("answer", b"42", replicas="all", wait=60)
    assert peer.get("/map/answer") == b"42"

    with fails(504, "of 2 other pods"):
        client.put("answer", b"43", replicas="2", wait=0.1)
    assert client.call("get", "answer") == "43"
    with fails(504):
        client.call("delete", "answer", replicas="2", wait=0.1)


def test_a_full_sidecar_is_507(stage):
    client, _ = stage.client_and_sidecars(1, MAX_STORE_BYTES="1MiB", MAX_VALUE_BYTES="512KiB")
    client.follow("flags/")
    client.put("flags/a", b"1")

    with fails(413):
        client.put("large", b"x" * 600_000)
    with fails(507, "MAX_STORE_BYTES"):
        for index in range(3):
            client.put(f"large/{index}", b"x" * 400_000)

    assert client.call("get", "flags/a") == "1"
    assert client.call("delete", "large/0") == True
    client.hears({"flags/a": b"1"})


def test_threads_share_a_client(stage):
    client, _ = stage.client_and_sidecars(1)
    client.follow("")
    keys = [f"writer-{index}" for index in range(40)]

    etags = client.call("put_at_once", keys=keys)

    assert client.call("entries", "") == {key: {"hex": key.encode().hex(), "etag": etag} for key, etag in zip(keys, etags)}
    client.hears({key: key.encode() for key in keys})


@also_in_shell
def test_text_of_any_length_survives(stage):
    client, sidecar = stage.client_and_sidecars(1)

    for text in ["", "@file", "-", " 1 200", "é\r\n\n", "€" * 70_000]:
        client.put("text", text.encode())
        assert (sidecar.get("/map/text").decode(), client.call("get", "text")) == (text, text)


@only_over_tcp
def test_a_slip_is_an_error_that_names_it(stage):
    client, sidecar = stage.client_and_sidecars(1)
    sidecar.put("bans/7", b"yes")
    client.follow("bans/")
    before = client.call("entries", "")

    slips = client.call("slips")

    assert slips
    assert [(word, message) for word, message in slips if word not in message] == []
    assert client.call("entries", "") == before


@not_in_go
@only_over_tcp
def test_an_idiom_of_the_language_is_no_slip(stage):
    key = "123e4567-e89b-12d3-a456-426614174000"
    client, sidecar = stage.client_and_sidecars(1)
    sidecar.put(key, b"yes")
    client.follow("")

    idioms = client.call("idioms", key)

    assert idioms
    assert idioms == dict.fromkeys(idioms, True)


@not_in_go
@only_over_tcp
def test_a_number_is_a_key(stage):
    client, _ = stage.client_and_sidecars(1)
    client.put(7, b"yes")
    client.follow("")
    assert [client.call("get", "7"), client.call("get", 7), client.call("copy_get", 7)] == ["yes"] * 3


# --- addresses and connections ----------------------------------------------------------------------------------------------------------


@also_in_shell
@only_over_tcp
def test_a_wrong_address_does_not_make_keys_absent(stage):
    [sidecar] = stage.sidecars(1)
    other_server = Proxy(stage, sidecar, "/kv").url
    addresses = [sidecar.url + path for path in ["/v1", "/map", "/map/bans/"]]

    for address in [*addresses, other_server, f"{other_server}/typo", f"{other_server}/kv/map"]:
        client = stage.client_at(address)
        sidecar.put("ban", b"yes")
        for call, arguments, result in [("get", {}, "yes"), ("put", {"hex": "31"}, mock.ANY), ("delete", {}, True)]:
            try:
                assert client.call(call, "ban", **arguments) == result
            except Failure as failure:
                assert "is not the address of a sidecar" in failure.reason or (call, failure.status) == ("put", 404), failure
        assert sidecar.get("/keys").replace(b"ban\n", b"") == b""


@also_in_shell
@only_over_tcp
def test_a_path_may_lead_through_a_proxy(stage):
    [sidecar] = stage.sidecars(1)
    for path in ["/kv", "/map"]:
        client = stage.client_at(Proxy(stage, sidecar, path).url + path + "/")
        client.put("ban", b"yes")
        assert (sidecar.get("/map/ban"), client.call("get", "ban")) == (b"yes", "yes")
        assert [client.call("delete", "ban"), client.call("delete", "ban"), client.call("get", "ban")] == [True, False, None]


@only_over_tcp
def test_a_copy_follows_through_a_proxy(stage):
    [sidecar] = stage.sidecars(1)
    client = stage.client_at(Proxy(stage, sidecar, "/kv").url + "/kv")
    client.follow("")
    sidecar.put("a", b"1")
    client.hears({"a": b"1"})


@only_over_tcp
def test_a_proxy_may_frame_an_answer_in_any_way(stage):
    def client_that_gets(answer):
        class Handler(socketserver.StreamRequestHandler):
            def handle(self):
                while self.rfile.readline().strip():
                    pass
                self.wfile.write(answer)

        url, _ = stage.serve(Handler)
        return stage.client_at(url)

    head = b'HTTP/1.1 200 OK\r\netag: "1"\r\n'
    for rest in [b"transfer-encoding: chunked\r\n\r\n1\r\ny\r\n2\r\nes\r\n0\r\n\r\n", b"content-length:3\r\n\r\nyes", b"\r\nyes"]:
        assert client_that_gets(head + rest).call("entry", "ban") == {"hex": b"yes".hex(), "etag": '"1"'}

    cut_short = [b"", b"Content-Length: 4\r\n\r\nyes", b"Transfer-Encoding: chunked\r\n\r\n3\r\nyes\r\n"]
    for broken in [b"SSH-2.0\r\n\r\n", *(head + rest for rest in cut_short)]:
        with fails(0):
            client_that_gets(broken).call("get", "ban")


@also_in_shell
@only_over_tcp
def test_localhost_may_have_only_ipv4(stage):
    [sidecar] = stage.sidecars(1)
    sidecar.put("a", b"1")
    address = Proxy(stage, sidecar).url.replace("127.0.0.1", "localhost")
    assert stage.client_at(address).call("get", "a") == "1"


def test_connections_are_kept(stage):
    [sidecar] = stage.sidecars(1)
    proxy = Proxy(stage, sidecar)
    client = stage.client(proxy)
    keys = [f"key-{index}" for index in range(20)]

    for key in keys:
        assert client.call("get", key) == None
        client.put(key, key.encode())
    assert len(proxy.connections) <= 2, len(proxy.connections)

    for _ in range(10):
        assert client.call("get_at_once", keys=keys) == keys
    assert len(proxy.connections) <= 2 * len(keys), len(proxy.connections)

    # Pooled connections do not keep the process.
    client.process.stdin.close()
    assert (client.process.wait(IDLE_S / 2), client.log.read_text()) == (0, "")


def test_a_write_avoids_connections_that_a_restart_has_closed(stage):
    client, sidecar = stage.client_and_sidecars(1)
    client.call("put_at_once", keys=list("abcde"))

    # In this pause Node's event loop stands still, as it does while a test restarts the sidecar with execSync.
    restarted = stage.folder / "restarted"
    client.send("put_after_pause", "f", until_file=str(restarted))
    until_same(client.log.read_text, "paused\n")
    sidecar.crash()
    sidecar.start()
    restarted.touch()

    client.receive("put")
    assert sidecar.get("/map/f") == b"f"


def test_only_a_read_is_repeated_when_its_answer_is_lost(stage):
    [sidecar] = stage.sidecars(1)
    proxy = Proxy(stage, sidecar)
    client = stage.client(proxy)
    client.put("a", b"1")

    def lose_an_answer():
        """Each call then begins on a pooled connection."""
        client.call("get", "a")
        proxy.methods.clear()
        proxy.answers_to_lose = 1

    lose_an_answer()
    assert (client.call("get", "a"), proxy.methods) == ("1", ["GET", "GET"])

    lose_an_answer()
    with fails(0):
        client.put("a", b"2")
    assert (proxy.methods, sidecar.get("/map/a")) == (["PUT"], b"2")

    lose_an_answer()
    with fails(0):
        client.call("delete", "a")
    assert (proxy.methods, sidecar.stat("keys")) == (["DELETE"], 0)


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
    assert client.status() == "loading"


def test_a_starting_sidecar_does_not_make_keys_absent(stage):
    sidecar, peer = stage.sidecars(2)
    peer.put("banned/mallory", b"yes")
    sidecar.crash()
    client = stage.client(sidecar)
    every_request_fails(client, 0)

    with frozen(peer.process):
        sidecar.start()
        every_request_fails(client, 503)

        client.call("follow", "banned/")
        until_same(lambda: [error.status for error in client.errors()], [503])
        with fails(503):
            client.call("copy_wait", wait=0.1)
        every_read_of_the_copy_fails(client, 503)

    client.call("copy_wait", wait=HANG_LIMIT_SECS)
    assert client.status() == "current"
    assert [client.call("copy_get", "banned/mallory"), client.call("copy_get", "banned/alice")] == ["yes", None]


def test_a_wrong_token_is_heard(stage):
    tokens = stage.file("tokens", TOKEN)
    [sidecar] = stage.sidecars(1, API_TOKEN_FILE=tokens)
    sidecar.token = TOKEN
    sidecar.put("banned/mallory", b"yes")

    right = stage.client(sidecar, token=TOKEN + "\n")
    right.follow("banned/")
    assert [right.call("get", "banned/mallory"), right.call("copy_get", "banned/mallory")] == ["yes", "yes"]

    missing = stage.client(sidecar)
    with fails(401):
        missing.follow("banned/", logs=True)
    until_same(lambda: "401" in missing.log.read_text(), True)
    missing.call("copy_close")

    wrong = stage.client(sidecar, token="the-wrong-token-0123456789")
    every_request_fails(wrong, 401, "token")
    wrong.call("follow", "banned/")
    with fails(401, "token"):
        wrong.call("copy_wait", wait=3600)
    every_read_of_the_copy_fails(wrong, 401)

    refusals = sidecar.stat("nBadHttpReqs")
    until_same(lambda: sidecar.stat("nBadHttpReqs") >= refusals + 2, True)
    assert [error.status for error in wrong.errors()] == [401]

    sidecar.crash()
    tokens.write_text("the-wrong-token-0123456789")
    sidecar.start()
    until_same(wrong.status, "current")
    until_same(lambda: [error.status for error in right.errors()[-1:]], [401])
    assert (right.status(), right.copy()) == ("stale", {"banned/mallory": b"yes"})


@also_in_shell
@only_over_tcp
def test_the_first_token_of_a_file_is_used(stage):
    """Each file is also given to the command line. This sidecar would refuse the second token."""
    [sidecar] = stage.sidecars(1, API_TOKEN_FILE=stage.file("tokens", TOKEN))
    sidecar.token = TOKEN
    sidecar.put("a", b"1")

    for text in TOKEN_FILES:
        tokens = stage.folder / "application.tokens"
        tokens.write_bytes(text.encode())
        done = attempt(stage.binary, "get", "a", "--server", f"{sidecar.ip}:{sidecar.port}", env={"API_TOKEN_FILE": tokens})
        assert (text, done.stdout) == (text, "1")

        assert (text, stage.client(sidecar, token=text).call("get", "a")) == (text, "1")

    with fails(401, "no token"):
        stage.client(sidecar, token=f"\n# {TOKEN}\n").call("get", "a")


@also_in_shell
@only_over_tcp
def test_a_malformed_token_is_refused_and_not_quoted(stage):
    [guarded] = stage.sidecars(1, API_TOKEN_FILE=stage.file("tokens", TOKEN))
    [unguarded] = stage.sidecars(1)

    for text in MALFORMED_TOKENS:
        client = stage.client(guarded, token=text)
        with fails(401, "token", without=SECRET):
            client.call("get", "a")
        assert client.log.read_text() == ""

        # A sidecar without tokens ignores whatever it is sent.
        assert stage.client(unguarded, token=text).call("get", "a") == None


@only_over_tcp
def test_a_copy_logs_no_token(stage):
    [sidecar] = stage.sidecars(1, API_TOKEN_FILE=stage.file("tokens", TOKEN))

    for text in [f"{OTHER_TOKEN}\n{TOKEN}\n", f"{TOKEN}\x01€"]:
        client = stage.client(sidecar, token=text)
        with fails(401, "token", without=SECRET):
            client.follow("", logs=True)
        until_same(lambda log=client.log: "401" in log.read_text(), True)

        assert SECRET not in client.log.read_text() + client.call("print_client"), text


def test_a_copy_follows_changes(stage):
    client, sidecar, peer = stage.client_and_sidecars(2)
    sidecar.put("flags/a", b"1")
    client.follow("flags/")
    assert len(client.call("copy_state")["changes"]) == 1
    client.hears({"flags/a": b"1"})

    peer.put("other", b"1")
    for _ in range(2):
        peer.put("flags/b", b"\xff")
        client.hears({"flags/b": b"\xff"})

    sidecar.delete("flags/a")
    client.hears({"flags/a": None})
    sidecar.put("flags/b", b"brief", "ttl=1ms")
    until_same(lambda: client.call("copy_state")["changes"][-1], ["flags/b", None])
    assert (client.status(), client.copy(), client.errors()) == ("current", {}, [])


def test_a_copy_reports_what_it_missed_in_a_restart(stage):
    client, sidecar, peer = stage.client_and_sidecars(2)
    client.follow("flags/")

    for how in [signal.SIGKILL, signal.SIGTERM]:
        old = dict.fromkeys(["flags/kept", "flags/changed", "flags/deleted"], how.name.encode())
        for key, value in old.items():
            peer.put_everywhere(key, value)
        client.hears(old)
        known_errors = len(client.errors())

        sidecar.stop(how)
        peer.put("flags/changed", b"new")
        peer.put("flags/added", b"new")
        peer.delete("flags/deleted")
        with frozen(peer.process):
            sidecar.start()
            until_same(lambda known=known_errors: [error.status for error in client.errors()[known:][-1:]], [503])
            assert (client.status(), client.copy()) == ("stale", old)

        client.hears({"flags/changed": b"new", "flags/added": b"new", "flags/deleted": None})
        until_same(client.status, "current")
        peer.delete("flags/added")
        client.hears({"flags/added": None})


def test_a_copy_survives_callbacks_that_throw(stage):
    client, sidecar = stage.client_and_sidecars(1)
    sidecar.put("a", b"1")
    sidecar.put("b", b"1")
    client.follow("", throws=True)
    client.hears({"a": b"1", "b": b"1"})

    sidecar.put("c", b"1")
    client.hears({"c": b"1"})
    until_same(lambda: ["own bug" in error.reason for error in client.errors()], [True] * 3)
    assert (client.status(), sidecar.stat("nFeedResets")) == ("current", 1)


def test_a_closed_copy_ends_its_feed(stage):
    client, sidecar = stage.client_and_sidecars(1)
    sidecar.put("a", b"1")
    client.follow("")
    client.hears({"a": b"1"})
    assert sidecar.stat("feeds") == 1

    client.call("copy_close")
    sidecar.put("b", b"1")
    until_same(lambda: sidecar.stat("feeds"), 0)
    client.hears({})
    assert (client.status(), client.copy(), client.errors()) == ("stale", {"a": b"1"}, [])

    client.process.stdin.close()
    assert client.process.wait(HANG_LIMIT_SECS) == 0
