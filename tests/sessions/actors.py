"""What a test works with: two pods with a shop in each, the network between them, and browsers."""

import contextlib
import http.cookies
import itertools
import json
import socket
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import HANG_LIMIT_SECS
from harness.sidecar import new_ip, request
from harness.stage import Stage
from harness.wait import until

from .tap import Tap

PEER_PORT = 46747
SHOP_PORT = 8000

HOUR = 3600
DAY = 24 * HOUR

# Without a delay, gossip is faster than the next request, and hides a write that does not wait.
DELAY_S = 0.01


class Network:
    """Carries all that the sidecars send each other."""

    def __init__(self, stage):
        self.stage = stage
        self.is_cut = False
        self.is_flowing = threading.Event()
        self.is_flowing.set()
        self.sockets = []

    def relay(self, ip, target_ip):
        listener = self.stage.enter_context(socket.create_server((ip, PEER_PORT)))
        self.stage.callback(listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=self.accept, args=[listener, target_ip], daemon=True).start()

    def accept(self, listener, target_ip):
        with contextlib.suppress(OSError):
            while True:
                caller, _ = listener.accept()
                self.sockets.append(caller)
                with contextlib.suppress(OSError):
                    self.connect(caller, socket.create_connection((target_ip, PEER_PORT)))

    def connect(self, *ends):
        self.sockets.append(ends[1])
        for source, target in [ends, ends[::-1]]:
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.copy, args=[source, target], daemon=True).start()

    def copy(self, source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                time.sleep(DELAY_S)
                self.is_flowing.wait()
                if not self.is_cut:
                    target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def close_connections(self):
        sockets, self.sockets = self.sockets, []
        for it in sockets:
            with contextlib.suppress(OSError), it:
                it.shutdown(socket.SHUT_RDWR)

    @contextlib.contextmanager
    def cut(self):
        self.is_cut = True
        yield
        # They have lost bytes.
        self.close_connections()
        self.is_cut = False

    @contextlib.contextmanager
    def paused(self):
        """Unlike a cut, this loses nothing."""
        self.is_flowing.clear()
        try:
            yield
        finally:
            self.is_flowing.set()


class Shop:
    """An application beside its sidecar. Each page answers with the cart, or with 500 and the error.

    /about                  does not use the session
    /visit?cart=…&twice     puts that, or a hat, into the cart; with `twice`, it has saved another cart before, except in Flask
    /cart?gate=KEY          changes nothing; it waits for that key between loading and saving; with `saved`, Express first saves a cart
    /login?remember=SECS    logs in under a new id, and keeps the cart; with `saved`, Express first saves the session
    /logout?farewell&token  logs out in the framework's usual way; Flask and Passport leave a message, and Express first stores a token
    /me                     401 unless the user is logged in
    /save?cart=…&gate=KEY   the same, and changes the cart after the gate
    /count?cart=…           answers with the number of sessions that have this cart
    /logout-all?cart=…      logs those out, and answers with their number

    Its variables are SECRETS, the first of which signs; AGE, the idle timeout, which also makes each request renew the session; and
    LONGEST, the absolute timeout.
    """

    def __init__(self, stage, sidecar, tap=None, **variables):
        self.sidecar = sidecar
        self.tap = tap
        self.ip = new_ip()

        store = stage.store
        variables = store.variables | {"IP": self.ip, "GOSSIP_SIDECAR_URL": (tap or sidecar).url, "SECRETS": "first-secret"} | variables
        log = stage.folder / f"{self.ip}.log"
        with log.open("w") as file:
            process = stage.spawn(store.command, env=variables, stdout=file, stderr=subprocess.STDOUT)

        until("the shop answers", lambda: process.poll() is not None or Browser().get(self, "/me").status, log.read_text)
        assert process.poll() is None, log.read_text()

    def accepts(self, cookie):
        response = Browser(cookie).get(self, "/me")
        assert response.status in (200, 401), response
        return response.status == 200

    def cart_of(self, cookie):
        return Browser(cookie).do(self, "/cart")

    def keys_of_login(self):
        """The lease and the data of the only session."""
        lease, data = sorted(key for key in self.entries() if "/new/" not in key)
        return lease, data

    def ttls_of_login(self):
        """In seconds."""
        entries = self.entries()
        return [entries[key]["ttlMs"] / 1000 for key in self.keys_of_login()]

    def entries(self):
        """Those of the sessions, by key."""
        lines = self.sidecar.get("/map?prefix=sessions/", headers={"Accept": "application/x-ndjson"}).splitlines()
        return {record["key"]: record for record in map(json.loads, lines)}


class Browser:
    """Any answer may replace or delete its cookie, even an error. It keeps the cookie beyond its expiry, as a thief would."""

    def __init__(self, cookie=None):
        self.cookie = cookie

    def get(self, shop, target, method="GET", timeout=HANG_LIMIT_SECS):
        headers = {"Cookie": f"sid={self.cookie}"} if self.cookie else {}
        response = request((shop.ip, SHOP_PORT), method, target, headers=headers, timeout=timeout)
        for line in response.headers.get_all("Set-Cookie", []):
            if line.startswith("sid="):
                self.cookie = http.cookies.SimpleCookie(line.partition(";")[0])["sid"].value or None
        return response

    def do(self, shop, target, method="GET"):
        """A request that must succeed. Returns the cart."""
        response = self.get(shop, target, method)
        assert response.status == 200, (target, response)
        return response.body.decode().strip()


def log_in(shop, query=""):
    browser = Browser()
    browser.do(shop, f"/login?{query}")
    assert browser.cookie
    return browser


def visit(shop):
    """A new visitor with a hat."""
    browser = Browser()
    browser.do(shop, "/visit")
    return browser


def log_out_at_last(browser, shop, query=""):
    until("the logout succeeds", lambda: browser.get(shop, f"/logout?{query}").status == 200)


class ShopStage(Stage):
    """One run of a test, with one store."""

    def __init__(self, binary, store):
        super().__init__(binary)
        self.store = store
        self.network = Network(self)
        self.callback(self.network.close_connections)
        self.pods = []
        self.pool = ThreadPoolExecutor()

    def one_shop(self, settings=None, **variables):
        [sidecar] = self.sidecars(1, **settings or {})
        return Shop(self, sidecar, **variables)

    def two_shops(self, ready_count=2, **settings):
        return [Shop(self, sidecar) for sidecar in self.two_pods(ready_count, settings, settings)]

    def two_tapped_shops(self):
        return [Shop(self, sidecar, Tap(self, sidecar)) for sidecar in self.two_pods(2, {}, {})]

    def small_and_large_shop(self):
        return [Shop(self, sidecar) for sidecar in self.two_pods(2, {"MAX_STORE_BYTES": "16KiB"}, {})]

    def overfill_small_pod(self):
        """It then refuses what the large one writes, although that one still confirms its writes."""
        small, large = self.pods
        for number in range(200):
            large.put(f"junk/{number}", "")
        until("the small pod cannot fetch", lambda: small.status("DELETE", "/map/probe?replicas=ready&wait=1s") == 504)

    def two_pods(self, ready_count, *settings_of_each):
        """DNS lists so many as ready, the first one first."""
        ips = [new_ip(), new_ip()]
        names = {"SERVICE_DNS_NAME": ",".join(ips), "READY_DNS_NAME": ",".join(ips[:ready_count]), "DNS_CACHE_TIME": "1s"}
        for ip, settings in zip(ips, settings_of_each, strict=True):
            hidden_ip = new_ip()
            self.network.relay(ip, hidden_ip)
            self.pods.append(self.sidecar(ip, PEER_BIND=hidden_ip, MY_POD_IP=ip, **names, **settings))

        self.converge()
        return self.pods

    def begin(self, browser, shop, target):
        """Returns the future response, once the request waits in the shop's sidecar or has ended."""
        response = self.pool.submit(browser.get, shop, target)
        until(f"{target} waits", lambda: response.done() or shop.sidecar.stat("blockedRequests"))
        return response

    def converge(self):
        for pod in self.pods:
            until("the pods are in touch", lambda pod=pod: pod.status("PUT", "/map/touch?replicas=1&wait=5s") in (201, 204), pod.log)


def fill(sidecar):
    """Until the map has no room for the smallest key."""
    numbers = itertools.count()
    for size in [1000, 0]:
        while sidecar.status("PUT", f"/map/junk/{next(numbers)}?ttl=1h", b"x" * size) == 201:
            pass


def write_large_values(sidecar):
    """An exchange may confirm a write while it postpones these, and whatever else their pod has."""
    for number in range(4):
        sidecar.put(f"large/{number}", b"x" * 300_000)


def assert_refused(cookies, *shops):
    accepted = [cookie for cookie in cookies if any(shop.accepts(cookie) for shop in shops)]
    assert accepted == []
