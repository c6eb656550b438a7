"""During a rollout, applications with the released session stores and with the new ones serve the same users.

Usage: tests/released/sessions.py RELEASED-BINARY NEW-BINARY RELEASED-CLIENTS    Needs what tests/sessions/cases.py needs.
The last line is the verdict: "sessions: N passed, N failed".
"""

import functools
import sys
from pathlib import Path

import shops
from harness import ROOT
from harness.report import suite
from pair import NEW, OLD
from sidecar import Sidecar, compare

# As the changelog advises for the rollout.
shop_beside = functools.partial(shops.shop_beside, LONGEST=str(30 * 86400))


def share_user(name, first, second):
    cookie = shops.log_in_with_cart(first)
    compare(f"{name}: the second shop knows the user", shops.LOGGED_IN, shops.visit(second, cookie))

    shops.log_out(second, cookie)
    compare(f"{name}: its logout holds in the first", shops.LOGGED_OUT, shops.visit(first, cookie))


def share_former_visitor(name, new, old):
    """The login comes after a page that has begun a session, which only the new store knows."""
    browser = shops.Browser()
    for page in ["/visit", "/login", f"/save?cart={shops.CART}"]:
        browser.do(new, page)
    compare(f"{name}: the released shop knows the user", shops.LOGGED_IN, shops.visit(old, browser.cookie))

    shops.log_out(old, browser.cookie)
    compare(f"{name}: its logout holds in the new one", shops.LOGGED_OUT, shops.visit(new, browser.cookie))


with suite("sessions"), Sidecar(OLD, 1) as old_node, Sidecar(NEW, 2) as new_node:
    released_stores, new_stores = shops.stores_in(Path(sys.argv[3])), shops.stores_in(ROOT / "clients")

    # An application and its sidecar are upgraded independently.
    for age, node in {"released": old_node, "new": new_node}.items():
        node.wait_until_ready()

        for store, released_store in released_stores.items():
            with shop_beside(node, released_store) as old, shop_beside(node, new_stores[store]) as new:
                share_user(f"{store} on the {age} sidecar, forward", old, new)
                share_user(f"{store} on the {age} sidecar, back", new, old)
                share_former_visitor(f"{store} on the {age} sidecar, after a visit", new, old)
