"""The shops of tests/sessions, with the session stores of any version. Needs the Python of `.ci/install python-frameworks`."""

import contextlib
import sys
import tempfile
from pathlib import Path

from harness import ROOT
from sidecar import FILES

sys.path.append(str(ROOT / "tests/sessions"))

from actors import Browser, Shop, ShopStage, log_in
from stores import MAKERS

# Samples hold this, so it must not change.
CART = "chapeau"

LOGGED_IN = {"status": 200, "cart": CART}
LOGGED_OUT = {"status": 401}


def stores_in(clients):
    """By name, each in the shop of its own version."""
    shops = clients.parent / "tests/sessions/shops"
    return {store.name: store for make in MAKERS.values() for store in make(clients, Path(tempfile.mkdtemp(dir=FILES)), shops)}


@contextlib.contextmanager
def shop_beside(node, store, **variables):
    with ShopStage(None, store) as stage:
        yield Shop(stage, node, **variables)


def log_in_with_cart(shop):
    """Returns the cookie."""
    browser = log_in(shop, "remember=86400")
    browser.do(shop, f"/save?cart={CART}")
    return browser.cookie


def log_out(shop, cookie):
    Browser(cookie).do(shop, "/logout")


def visit(shop, cookie):
    """To be compared with LOGGED_IN or LOGGED_OUT."""
    status, body = Browser(cookie).get(shop, "/me")
    return {"status": status, "cart": body.decode().strip()}
