"""The shops of tests/sessions, with the session stores of any version."""

import contextlib
import tempfile
from pathlib import Path

from sessions.actors import Browser, Shop, ShopStage, log_in
from sessions.stores import MAKERS

# Samples hold this, so it must not change.
CART = "chapeau"

LOGGED_IN = {"status": 200, "cart": CART}
LOGGED_OUT = {"status": 401}


def stores_in(clients, folder):
    """By name, each in the shop of its own version."""
    shops = clients.parent / "tests/sessions/shops"
    return {store.name: store for make in MAKERS.values() for store in make(clients, Path(tempfile.mkdtemp(dir=folder)), shops)}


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
    return LOGGED_OUT if status == 401 else {"status": status, "cart": body.decode().strip()}
