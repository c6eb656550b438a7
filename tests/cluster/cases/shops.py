"""Two public shops of tests/sessions, in Flask and in Express, serve users beside a crawler while pods are replaced and a node dies."""

import collections
import contextlib
import itertools
import random
import re
import shutil
import sys
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import ROOT
from sessions.actors import SHOP_PORT, Browser
from sessions.stores import NODE_PATH, SHOPS, Store, node_stores

from ..case import case
from ..group import Group, addresses, is_ready, is_terminating
from ..waits import side_by_side, until
from .dead_nodes import (
    await_notice,
    evict_from_dead_nodes_at_once,
    spread_over_nodes,
)

CRAWLS_PER_SEC = 10
USERS_AT_A_TIME = 2
# In place of 30 minutes.
VISITOR_SECS = 20
# As a load balancer would, a request gives up on a pod after this time, and tries another.
TIMEOUT_SECS = 10


def copy_clients_with_short_visits(folder):
    clients = shutil.copytree(ROOT / "clients", folder / "clients")
    for path, old, new in [
        ("python/gossip_sidecar/_session_layout.py", "= 30 * 60\n", f"= {VISITOR_SECS}\n"),
        ("node/session-layout.mjs", "= 30 * 60_000;", f"= {VISITOR_SECS * 1000};"),
    ]:
        text = (clients / path).read_text()
        assert text.count(old) == 1, f"{path} lacks {old}"
        (clients / path).write_text(text.replace(old, new))
    return clients


def flask_store(folder):
    clients = copy_clients_with_short_visits(folder)
    return Store("Flask", [sys.executable, "-B", SHOPS / "flask_shop.py", "flask-login"], {"PYTHONPATH": str(clients / "python")})


def express_store(folder):
    _, with_passport = node_stores(copy_clients_with_short_visits(folder), folder)
    return with_passport


def install(group, store):
    """No image has Python or Node, so the shop's container sees this machine's."""
    program, *arguments = Path(store.command[0]).resolve(), *store.command[1:]
    places = ["/usr", "/lib", "/lib64", ROOT, program.parents[1], group.folder, *NODE_PATH.split(":")]
    folders = {f"host-{number}": path for number, path in enumerate(sorted(set(map(str, places))))}

    variables = store.variables | {"IP": "0.0.0.0", "SECRETS": "secret", "GOSSIP_SIDECAR_URL": "http://127.0.0.1:4747"}
    container = {
        # As process 1, the shop would ignore SIGTERM.
        "command": ["sh", "-c", 'trap exit TERM; "$@" & wait', "sh", *map(str, [program, *arguments])],
        "env": [{"name": name, "value": value} for name, value in variables.items()],
        "volumeMounts": [{"name": name, "mountPath": path, "readOnly": True} for name, path in folders.items()],
        "readinessProbe": {"httpGet": {"path": "/about", "port": SHOP_PORT}, "periodSeconds": 2, "timeoutSeconds": TIMEOUT_SECS},
    }

    def change(_, pod):
        pod["containers"][0].update(container)
        pod["volumes"] = [{"name": name, "hostPath": {"path": path}} for name, path in folders.items()]
        del pod["initContainers"]

    group.edit(change)
    spread_over_nodes(group)
    evict_from_dead_nodes_at_once(group)
    group.create_key()
    group.apply()
    group.await_listing()


class Traffic:
    """A crawler, and users of whom every other logs out."""

    def __init__(self, group):
        self.group = group
        self.shops = []
        self.statuses = collections.defaultdict(collections.Counter)
        self.logged_in = []
        self.logged_out = []
        self.faults = []

    def find_shops(self):
        serving = [pod for pod in self.group.pods() if is_ready(pod) and not is_terminating(pod)]
        self.shops = [types.SimpleNamespace(ip=ip) for ip in addresses(serving)] or self.shops

    def ask(self, browser, page, method="GET"):
        """The status from the first pod that answers."""

        def attempt():
            return browser.get(random.choice(self.shops), page, method, TIMEOUT_SECS).status

        status = until(f"a shop to answer {page}", attempt)
        self.statuses[page][status] += 1
        return status

    def expect(self, status, browser, page, method="GET"):
        if (found := self.ask(browser, page, method)) != status:
            self.faults.append(f"{page} gives {found} instead of {status}")

    def be_a_user(self, logs_out):
        browser = Browser()
        self.expect(200, browser, "/visit?cart=hat")
        self.expect(200, browser, "/login", "POST")
        self.expect(200, browser, "/me")

        cookie = browser.cookie
        if logs_out:
            until("the logout to succeed", lambda: self.ask(browser, "/logout", "POST") == 200)
            self.expect(401, Browser(cookie), "/me")
        (self.logged_out if logs_out else self.logged_in).append(cookie)

    def crawl(self, is_over):
        """It keeps its rate even while each request takes a second."""
        with ThreadPoolExecutor(CRAWLS_PER_SEC * TIMEOUT_SECS) as pool:
            began, requests = time.monotonic(), []
            while not is_over.wait(began + len(requests) / CRAWLS_PER_SEC - time.monotonic()):
                requests.append(pool.submit(self.expect, 200, Browser(), "/visit"))
        for it in requests:
            it.result()

    def send_users(self, is_over):
        for logs_out in itertools.cycle([True, False]):
            if is_over.wait(0.5):
                return
            self.be_a_user(logs_out)

    def balance(self, is_over):
        while not is_over.wait(0.5):
            self.find_shops()

    def crawls(self):
        return self.statuses["/visit"].total()

    def store_bytes(self):
        """The most that a pod has."""
        return max(int(re.search(r"^storeBytes=(\d+)", self.group.sidecar("stats", pod=pod), re.MULTILINE)[1]) for pod in self.group.pods())


@contextlib.contextmanager
def running(functions):
    is_over = threading.Event()
    with ThreadPoolExecutor(len(functions)) as pool:
        runs = [pool.submit(function, is_over) for function in functions]
        try:
            yield
        finally:
            is_over.set()
    for it in runs:
        it.result()


def await_users(traffic):
    goal = len(traffic.logged_out) + 5
    until("further logouts", lambda: len(traffic.logged_out) >= goal)


def check_growth(name, traffic):
    """With the crawler alone. Before the first measurement, the keys of the last users' visits have expired."""
    sizes = []
    for _ in range(3):
        goal = traffic.crawls() + CRAWLS_PER_SEC * (VISITOR_SECS + 10)
        until("further crawls", lambda goal=goal: traffic.crawls() >= goal)
        sizes.append(traffic.store_bytes())

    # A key takes at least 171 bytes, so the last 600 requests have written over 100 000.
    text = f"{name}: the map stops growing, with {sizes} bytes at intervals of 30 s"
    traffic.group.check(sizes[-1] - sizes[0] < 10_000, text)


def check_sessions(name, traffic):
    check, statuses = traffic.group.check, traffic.statuses

    def answers(cookies):
        return {Browser(cookie).get(shop, "/me").status for cookie in cookies for shop in traffic.shops}

    logins, crawls = statuses["/login"].total(), traffic.crawls()
    check(not traffic.faults, f"{name}: all {logins} logins and {crawls} requests of the crawler have succeeded", traffic.faults)
    check(statuses["/logout"][500], f"{name}: {statuses['/logout'][500]} logouts had to be repeated", "so no node was dead")

    check(len(traffic.shops) == 3, f"{name}: 3 pods serve", traffic.shops)
    check(answers(traffic.logged_in) == {200}, f"{name}: each of them accepts the {len(traffic.logged_in)} users who have stayed")
    check(answers(traffic.logged_out) == {401}, f"{name}: and refuses the {len(traffic.logged_out)} who have logged out")


@case("shops", dns_cache=True, nodes=3)
def two_shops_outlast_a_rollout_and_a_dead_node(flask):
    express = Group(flask.case, f"{flask.namespace}-other", flask.rack)
    side_by_side(lambda it: install(*it), [(flask, flask_store(flask.folder)), (express, express_store(express.folder))])

    shops = {"Flask": Traffic(flask), "Express": Traffic(express)}
    traffics = list(shops.values())
    for traffic in traffics:
        traffic.find_shops()

    with running([it.balance for it in traffics] + [it.crawl for it in traffics]):
        with running([it.send_users for it in traffics] * USERS_AT_A_TIME):
            side_by_side(await_users, traffics)
            side_by_side(Group.roll_out, [flask, express])
            side_by_side(await_users, traffics)

            node = flask.rack.nodes[-1]
            node.power_off()
            for group in [flask, express]:
                await_notice(group, node)
                group.await_ready_pods(3)
            side_by_side(await_users, traffics)

        side_by_side(lambda it: check_growth(*it), shops.items())

    for name, traffic in shops.items():
        check_sessions(name, traffic)
