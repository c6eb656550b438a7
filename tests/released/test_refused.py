"""A rollout of nodes that the old ones refuse, here since a gossip key is switched on in one step: it stalls at the first ones,
the old nodes keep the map, and it can be undone.
"""

import itertools

from harness import BINARY
from harness.wait import until

from .addresses import service_of
from .sidecar import start_on

PLACES = [1, 2, 3]
KEYS = 3000
KEYS_IN_A_FORM = 1000

# READY_TIMEOUT is not set, since the rule is about its default.
SETTINGS = {"SERVICE_DNS_NAME": service_of(PLACES), "CLUSTER": "refused"}
SECS_BEYOND_READY_TIMEOUT = 12


def fill(node):
    for numbers in itertools.batched(range(KEYS), KEYS_IN_A_FORM, strict=True):
        form = "&".join(f"key{number}=v" for number in numbers)
        assert node.status("POST", "/map", form, {"Content-Type": "application/x-www-form-urlencoded"}) == 204


def await_refusal(node):
    until(f"{node.ip} says that it is refused", lambda: b"refuse each other" in node.request("GET", "/readyz").body, node.log)


def test_a_rollout_of_refused_nodes_stalls_and_can_be_undone(stage, old, key_file):
    nodes = {}

    def start_old(place):
        nodes[place] = start_on(stage, old, place, SETTINGS | {"MY_POD_NAME": f"pod-{place}"})

    def start_new(place, **settings):
        nodes[place] = start_on(stage, BINARY, place, SETTINGS | {"MY_POD_NAME": f"pod-{place}", "GOSSIP_KEY_FILE": key_file} | settings)

    for place in PLACES:
        start_old(place)
    for node in nodes.values():
        node.wait_until_ready()

    fill(nodes[1])
    until("the old nodes have all keys", lambda: all(it.stat("keys") == KEYS for it in nodes.values()))

    for place in [2, 3]:
        assert nodes[place].stop()[0] == 0
        start_new(place)
    for node in [nodes[2], nodes[3]]:
        await_refusal(node)
        until("it logs that", lambda node=node: 'level=warn msg="not ready as long as' in node.log(), node.log)

    # As its startup probe would.
    nodes[3].crash()
    start_new(3)
    await_refusal(nodes[3])

    for node in [nodes[2], nodes[3]]:
        until("it runs for longer than READY_TIMEOUT", lambda node=node: node.stat("upSecs") >= SECS_BEYOND_READY_TIMEOUT, poll_secs=0.2)
        assert node.status("GET", "/readyz") == 503, "it is not ready, though another new one lets it in"
        assert node.stat("peersRefusing") > 0
    assert nodes[1].stat("keys") == KEYS

    # The rollout is undone.
    nodes[3].stop()
    start_old(3)
    nodes[3].wait_until_ready()
    assert nodes[3].stat("keys") == KEYS

    # The only old node restarts, and the new one does not hold it up.
    nodes[3].crash()
    nodes[1].crash()
    start_old(1)
    nodes[1].wait_until_ready()
    assert nodes[2].status("GET", "/readyz") == 503

    # A READY_TIMEOUT that is set ends the wait.
    nodes[2].stop()
    start_new(2, READY_TIMEOUT="1s")
    nodes[2].wait_until_ready()
