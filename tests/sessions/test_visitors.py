"""Tests of sessions that a GET begins without a login, and of the first return of their cookies."""

from .actors import HOUR, Browser, fill, log_in, visit
from .stores import ONE_OF_EACH, for_stores


def kinds_of_keys(shop):
    """For each key, whether it is a new visitor's, and for how many half hours it lasts."""
    return [("/new/" in key, round(entry["ttlMs"] / 1000 / HOUR * 2)) for key, entry in shop.entries().items()]


def test_a_visitor_has_one_short_key_until_the_cookie_returns(stage):
    shop = stage.one_shop()
    stale = log_in(shop).cookie
    shop.sidecar.request("DELETE", "/map?prefix=sessions/")

    visitors = [Browser(cookie) for cookie in [None, "junk", stale]]
    for visitor in visitors:
        visitor.do(shop, "/visit")
    Browser().do(shop, "/visit", "HEAD")
    assert kinds_of_keys(shop) == [(True, 1)] * 4

    # The deletion stands for the 30 minutes.
    visitors[0].do(shop, "/cart")
    shop.sidecar.request("DELETE", "/map?prefix=sessions/new/")
    assert [visitor.do(shop, "/cart") for visitor in visitors] == ["hat", "", ""]
    assert min(shop.ttls_of_login()) > 23 * HOUR


@for_stores("Django", "Express", "gorilla")
def test_a_second_save_is_no_return_of_the_cookie(stage):
    shop = stage.one_shop()
    visitor = Browser()
    visitor.do(shop, "/visit?twice")
    assert (kinds_of_keys(shop), visitor.do(shop, "/cart")) == ([(True, 1)], "hat")


def test_a_post_or_a_login_begins_an_ordinary_session(stage):
    shop = stage.one_shop()
    Browser().do(shop, "/visit", "POST")
    Browser().do(shop, "/login", "GET")
    assert [is_visitors for is_visitors, _ in kinds_of_keys(shop)] == [False] * 4


@for_stores("Flask", "Flask with pop", "Flask-Login", "Passport")
def test_a_crawled_logout_leaves_only_a_visitor(stage):
    shop = stage.one_shop()
    for query in ["farewell", "farewell&token"]:
        Browser().do(shop, f"/logout?{query}")
    assert kinds_of_keys(shop) == [(True, 1)] * 2


@for_stores("Express", "Passport")
def test_a_login_after_a_save_is_no_visitor(stage):
    shop = stage.one_shop()
    log_in(shop, "saved")
    assert [is_visitors for is_visitors, _ in kinds_of_keys(shop)] == [False] * 2


@for_stores(*ONE_OF_EACH)
def test_in_a_full_map_a_visitor_stays_new(stage):
    shop = stage.one_shop({"MAX_STORE_BYTES": "16KiB"})
    visitor = visit(shop)
    fill(shop.sidecar)

    assert visitor.do(shop, "/cart") == "hat"
    visitor.do(shop, "/visit?cart=cap")
    assert (visitor.do(shop, "/cart"), kinds_of_keys(shop)) == ("cap", [(True, 1)])


@for_stores(*ONE_OF_EACH)
def test_a_first_return_on_each_pod_loses_no_write(stage):
    here, there = stage.two_tapped_shops()
    cookie = visit(here).cookie

    with stage.network.paused():
        writer = stage.begin(Browser(cookie), here, "/visit?cart=scarf")
        reader = stage.begin(Browser(cookie), there, "/cart")
    assert [writer.result().status, reader.result().status] == [200, 200]

    stage.converge()
    assert [here.cart_of(cookie), there.cart_of(cookie)] == ["scarf"] * 2


def carts_after_stalled_return(stage, path):
    """Another pod serves `path` while the cookie's first return stalls before its first write."""
    here, there = stage.two_tapped_shops()
    cookie = visit(here).cookie

    there.tap.before("PUT", lambda: Browser(cookie).do(here, path))
    there.cart_of(cookie)
    assert not there.tap.actions, "the request has not stalled"

    stage.converge()
    return [here.cart_of(cookie), there.cart_of(cookie)]


@for_stores(*ONE_OF_EACH)
def test_a_first_return_that_stalls_loses_no_write(stage):
    assert carts_after_stalled_return(stage, "/visit?cart=scarf") == ["scarf"] * 2


@for_stores(*ONE_OF_EACH)
def test_a_first_return_that_stalls_undoes_no_logout(stage):
    assert carts_after_stalled_return(stage, "/logout") == ["", ""]
