"""Encryption: the right key, a wrong one, a new one, and strangers at the peer port."""

import contextlib
import itertools
import select
import socket

import pytest
from harness.commands import attempt, run
from harness.sidecar import new_ip
from harness.wait import until

from .programs import (
    LARGE,
    MINIMAL,
    PEER_PORT,
    SIDECAR,
    busy,
    connect,
    first_turn,
    read_to_end,
)

NAMES = {MINIMAL: "minimal", SIDECAR: "sidecar"}
PAIRS = [(MINIMAL, SIDECAR), (SIDECAR, MINIMAL), (MINIMAL, MINIMAL)]

# The steps by which a running group gets a key. At first it has none.
MODES = ["", "accept", "send", "require"]

# The length of the longest message of a handshake, and nearly all of its bytes.
UNFINISHED_HANDSHAKE = b"\x40\x00" + bytes(16_000)
STRANGERS = 1000
MANY_ADDRESSES = [f"10.9.{number // 250}.{number % 250 + 1}" for number in range(STRANGERS)]
PEER_SLOTS = 64

# The program, a large value and its copy, and the buffers of that many slots.
MAX_PEAK_KIB = 8 * 1024

numbers = itertools.count()


def new_key():
    return run(SIDECAR, "keygen").strip() + "\n"


def start(stage, binary, keys, peer=None, **settings):
    """A node with a key file of its own, if it has keys. It calls only `peer`, and without one it is the first of a group."""
    if keys:
        settings["GOSSIP_KEY_FILE"] = stage.file(f"keys-{next(numbers)}", keys)

    stage.binary = binary
    ip = new_ip()
    node = stage.sidecar(ip, SERVICE_DNS_NAME=peer.ip if peer else ip, **settings)
    if not peer:
        node.wait_until_ready()
    return node


def check_writes_go_both_ways(text, one, other):
    paths = [f"/map/{next(numbers)}" for _ in range(2)]
    assert [one.status("PUT", paths[0], LARGE), other.status("PUT", paths[1], LARGE)] == [201, 201]
    until(text, lambda: other.request("GET", paths[0]) == one.request("GET", paths[1]) == (200, LARGE), other.log)


def change_keys(node, keys):
    def reloads():
        return node.log().count("GOSSIP_KEY_FILE has changed")

    before = reloads()
    path = node.settings["GOSSIP_KEY_FILE"]
    path.with_suffix(".new").write_text(keys)
    path.with_suffix(".new").replace(path)
    until("the node reads its new keys", lambda: reloads() > before, node.log)


@busy
@pytest.mark.parametrize(("caller", "called"), PAIRS, ids=NAMES.get)
def test_the_same_key(stage, caller, called):
    key = new_key()
    old = start(stage, called, key)
    new = start(stage, caller, key, old)
    check_writes_go_both_ways("writes go both ways", old, new)


@pytest.mark.parametrize(("caller_mode", "called_mode"), [*itertools.pairwise(MODES), *itertools.pairwise(reversed(MODES))])
def test_the_key_modes(stage, caller_mode, called_mode):
    """Each two modes that meet when a running group gets a key."""
    key = new_key()
    old = start(stage, MINIMAL, key if called_mode else "", GOSSIP_KEY_MODE=called_mode)
    new = start(stage, MINIMAL, key if caller_mode else "", old, GOSSIP_KEY_MODE=caller_mode)
    check_writes_go_both_ways("writes go both ways", old, new)


@busy
def test_bad_key_settings(stage):
    for settings in [{"GOSSIP_KEY_MODE": "require"}, {"GOSSIP_KEY_FILE": stage.file("keys", "short\n")}]:
        done = attempt(MINIMAL, env=settings)
        assert done.returncode == 1, settings
        assert "GOSSIP_KEY_FILE" in done.stderr


def test_a_wrong_key_or_none(stage):
    right, wrong = new_key(), new_key()
    mistakes = {"a wrong key": (right, wrong), "no key": (right, ""), "the only key": ("", right)}

    refused = {}
    for (caller, called), (mistake, (old_keys, new_keys)) in itertools.product(PAIRS, mistakes.items()):
        old = start(stage, called, old_keys)
        old.put("old", "secret")
        new = start(stage, caller, new_keys, old)
        new.put("new", "intruder")
        refused[f"{NAMES[caller]} calls {NAMES[called]} with {mistake}"] = old, new

    # This node starts last, and finds nobody. Its timeout shows that those of the others have passed.
    stage.sidecar(new_ip(), SERVICE_DNS_NAME=new_ip()).wait_until_ready()

    for who, (old, new) in refused.items():
        status, reason = new.request("GET", "/readyz")
        assert status == 503, who
        assert b"refuse each other" in reason, who
        assert "level=warn" in new.log(), who

        statuses = [new.status("GET", "/map/old"), old.status("GET", "/map/new")]
        assert statuses == [503, 404], f"{who}: no key has passed, and none is denied"


@busy
def test_a_keyless_caller_with_the_map(stage):
    """The listed peer never answers, so the node can learn only from its call that there is a map."""
    node = stage.sidecar(new_ip(), SERVICE_DNS_NAME=new_ip(), GOSSIP_KEY_FILE=stage.file("keys", new_key()))
    until("the node knows its peer", lambda: "call to" in node.log())

    assert read_to_end(connect(stage, node, first_turn(), PEER_PORT)) == b"", "a node that is not ready refuses by hanging up"
    until("it then waits for that caller's map", lambda: b"refuse each other" in node.request("GET", "/readyz").body)


def test_a_change_of_the_key(stage):
    old_key, next_key = new_key(), new_key()
    first = start(stage, MINIMAL, old_key, SYNC_INTERVAL="1h")
    second = start(stage, MINIMAL, old_key, first)

    for step, keys in {"accept": old_key + next_key, "use": next_key + old_key, "retire": next_key}.items():
        for node in [second, first]:
            change_keys(node, keys)
            check_writes_go_both_ways(f"{step}: writes go on when a node has changed its keys", first, second)

    first.settings["GOSSIP_KEY_FILE"].write_text("no key\n")
    until("a warning of the invalid file", lambda: "what it said before is still used" in first.log(), first.log)
    check_writes_go_both_ways("an invalid file leaves the keys as they were", first, second)


@busy
def test_a_retired_key_ends_its_connections(stage):
    """A sidecar keeps its connection open between exchanges."""
    key = new_key()
    node = start(stage, MINIMAL, key)
    sidecar = start(stage, SIDECAR, key, node, LOG_LEVEL="debug")
    check_writes_go_both_ways("a sidecar has a connection", node, sidecar)

    change_keys(node, new_key())
    sidecar.put("late", "intruder")
    until("the sidecar is refused", lambda: "does not accept our key" in sidecar.log(), sidecar.log)
    assert node.status("GET", "/map/late") == 404, "its connection with the retired key takes no more writes"


@busy
@pytest.mark.parametrize("ips", [MANY_ADDRESSES, ["127.0.0.1"]], ids=["many-addresses", "loopback"])
def test_strangers_who_never_finish_a_handshake(stage, ips):
    """Loopback counts as the address of a member, so only the other addresses have limits of their own."""
    run("ip", "route", "replace", "local", "10.9.0.0/16", "dev", "lo")

    key = new_key()
    node = start(stage, MINIMAL, key)
    threads = node.process_status("Threads")

    hung_up = select.poll()
    for ip, sent in zip(itertools.cycle(ips), [UNFINISHED_HANDSHAKE, b""] * (STRANGERS // 2), strict=False):
        stranger = stage.enter_context(socket.create_connection((node.ip, PEER_PORT), source_address=(ip, 0)))
        hung_up.register(stranger, select.POLLRDHUP)
        with contextlib.suppress(ConnectionError):
            stranger.sendall(sent)

    # Calls are accepted in order, so this one is answered after the node has seen all strangers.
    assert read_to_end(connect(stage, node, first_turn(), PEER_PORT)) == b"refuse protocol\n", "a further call is answered"
    remaining = STRANGERS - len(hung_up.poll(0))
    assert 0 < remaining <= PEER_SLOTS, "by then, few strangers have kept their connections"

    check_writes_go_both_ways("a new pod is served", node, start(stage, MINIMAL, key, node))
    assert node.process_status("Threads") - threads <= PEER_SLOTS + 8
    assert node.process_status("VmHWM") <= MAX_PEAK_KIB
