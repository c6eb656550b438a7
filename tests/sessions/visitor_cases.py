"""Cases of sessions that a GET begins without a login, and of the first return of their cookies."""

from actors import HOUR, Browser, fill, log_in, visit
from catalog import ONE_OF_EACH, case
from harness.report import assert_same


def kinds_of_keys(shop):
    """For each key, whether it is a new visitor's, and for how many half hours it lasts."""
    return [("/new/" in key, round(entry["ttlMs"] / 1000 / HOUR * 2)) for key, entry in shop.entries().items()]


@case
def a_visitor_has_one_short_key_until_the_cookie_returns(stage):
    shop = stage.one_shop()
    stale = log_in(shop).cookie
    shop.sidecar.request("DELETE", "/map?prefix=sessions/")

    visitors = [Browser(cookie) for cookie in [None, "junk", stale]]
    for visitor in visitors:
        visitor.do(shop, "/visit")
    Browser().do(shop, "/visit", "HEAD")
    assert_same(kinds_of_keys(shop), [(True, 1)] * 4)

    # The deletion stands for the 30 minutes.
    visitors[0].do(shop, "/cart")
    shop.sidecar.request("DELETE", "/map?prefix=sessions/new/")
    assert_same([visitor.do(shop, "/cart") for visitor in visitors], ["hat", "", ""])
    assert min(shop.ttls_of_login()) > 23 * HOUR


@case(stores="Django|Express|gorilla")
def a_second_save_is_no_return_of_the_cookie(stage):
    shop = stage.one_shop()
    visitor = Browser()
    visitor.do(shop, "/visit?twice")
    assert_same((kinds_of_keys(shop), visitor.do(shop, "/cart")), ([(True, 1)], "hat"))


@case
def a_post_or_a_login_begins_an_ordinary_session(stage):
    shop = stage.one_shop()
    Browser().do(shop, "/visit", "POST")
    Browser().do(shop, "/login", "GET")
    assert_same([is_visitors for is_visitors, _ in kinds_of_keys(shop)], [False] * 4)


@case(stores="Flask|Passport")
def a_crawled_logout_leaves_only_a_visitor(stage):
    shop = stage.one_shop()
    for query in ["farewell", "farewell&token"]:
        Browser().do(shop, f"/logout?{query}")
    assert_same(kinds_of_keys(shop), [(True, 1)] * 2)


@case(stores="Express|Passport")
def a_login_after_a_save_is_no_visitor(stage):
    shop = stage.one_shop()
    log_in(shop, "saved")
    assert_same([is_visitors for is_visitors, _ in kinds_of_keys(shop)], [False] * 2)


@case(stores=ONE_OF_EACH)
def in_a_full_map_a_visitor_stays_new(stage):
    shop = stage.one_shop({"MAX_STORE_BYTES": "16KiB"})
    visitor = visit(shop)
    fill(shop.sidecar)

    assert_same(visitor.do(shop, "/cart"), "hat")
    visitor.do(shop, "/visit?cart=cap")
    assert_same((visitor.do(shop, "/cart"), kinds_of_keys(shop)), ("cap", [(True, 1)]))


@case(stores=ONE_OF_EACH)
def a_first_return_on_each_pod_loses_no_write(stage):
    here, there = stage.two_tapped_shops()
    cookie = visit(here).cookie

    with stage.network.paused():
        writer = stage.begin(Browser(cookie), here, "/visit?cart=scarf")
        reader = stage.begin(Browser(cookie), there, "/cart")
    assert_same([writer.result().status, reader.result().status], [200, 200])

    stage.converge()
    assert_same([here.cart_of(cookie), there.cart_of(cookie)], ["scarf"] * 2)


def carts_after_stalled_return(stage, path):
    """Another pod serves `path` while the cookie's first return stalls before its first write."""
    here, there = stage.two_tapped_shops()
    cookie = visit(here).cookie

    there.tap.before("PUT", lambda: Browser(cookie).do(here, path))
    there.cart_of(cookie)
    assert not there.tap.actions, "the request has not stalled"

    stage.converge()
    return [here.cart_of(cookie), there.cart_of(cookie)]


@case(stores=ONE_OF_EACH)
def a_first_return_that_stalls_loses_no_write(stage):
    assert_same(carts_after_stalled_return(stage, "/visit?cart=scarf"), ["scarf"] * 2)


@case(stores=ONE_OF_EACH)
def a_first_return_that_stalls_undoes_no_logout(stage):
    assert_same(carts_after_stalled_return(stage, "/logout"), ["", ""])
