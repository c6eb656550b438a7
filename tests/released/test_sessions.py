"""During a rollout, applications with the released session stores and with the new ones serve the same users."""

import functools

import pytest
from harness import BINARY, ROOT
from sessions.actors import Browser
from sessions.stores import id_of

from . import shops
from .sidecar import ready_sidecar

# One worker builds the shops.
pytestmark = pytest.mark.xdist_group("shops")

STORES = ["Django", "Flask", "Flask with pop", "Flask-Login", "Express", "Passport", "gorilla"]

# As the changelog advises for the rollout.
shop_beside = functools.partial(shops.shop_beside, LONGEST=str(30 * 86400))


@pytest.fixture(scope="module")
def stores(old_source, tmp_path_factory):
    """By name, the released store and the new one."""
    folder = tmp_path_factory.mktemp("shops")
    released, new = shops.stores_in(old_source / "clients", folder), shops.stores_in(ROOT / "clients", folder)

    assert sorted(released) == sorted(STORES), "each store is tried"
    return {name: (released[name], new[name]) for name in STORES}


def share_user(first, second):
    cookie = shops.log_in_with_cart(first)
    assert shops.visit(second, cookie) == shops.LOGGED_IN

    shops.log_out(second, cookie)
    assert shops.visit(first, cookie) == shops.LOGGED_OUT


def share_former_visitor(new, old):
    """The login comes after a page that has begun a session, which only the new store knows."""
    browser = Browser()
    for page in ["/visit", "/login", f"/save?cart={shops.CART}"]:
        browser.do(new, page)
    assert shops.visit(old, browser.cookie) == shops.LOGGED_IN

    shops.log_out(old, browser.cookie)
    assert shops.visit(new, browser.cookie) == shops.LOGGED_OUT


# An application and its sidecar are upgraded independently.
@pytest.mark.parametrize("sidecar", ["old-sidecar", "new-sidecar"])
@pytest.mark.parametrize("name", STORES, ids=id_of)
def test_both_stores_serve_the_same_users(stores, old, name, sidecar):
    released_store, new_store = stores[name]

    with (
        ready_sidecar(old if sidecar == "old-sidecar" else BINARY, 1) as node,
        shop_beside(node, released_store) as old_shop,
        shop_beside(node, new_store) as new_shop,
    ):
        share_user(old_shop, new_shop)
        share_user(new_shop, old_shop)
        share_former_visitor(new_shop, old_shop)
