"""Cases of what only gorilla/sessions or Express does. django_suite.py and flask_suite.py have those of Python's frameworks."""

import contextlib
import http.client
import re

from actors import HOUR, SHOP_PORT, Browser, Shop, assert_refused, fill, log_in
from catalog import case
from harness import HANG_LIMIT_SECS
from harness.report import assert_same
from harness.sidecar import request
from harness.wait import until


@case(stores="gorilla")
def an_id_opens_only_the_session_of_its_own_name(stage):
    shop = stage.one_shop()
    cookie = log_in(shop).cookie
    for name, status in [("sid", 200), ("admin", 401)]:
        assert_same(request((shop.ip, SHOP_PORT), "GET", f"/me?as={name}", headers={"Cookie": f"{name}={cookie}"}).status, status)


@case(stores="gorilla")
def data_that_cannot_be_decoded_does_not_lock_a_browser_out(stage):
    shop = stage.one_shop()
    browser = log_in(shop)
    [_, data_key] = sorted(shop.entries())
    shop.sidecar.put(data_key, '{"name":"sid","typed":"AAAA"}', "ttl=1h")

    assert_same(browser.get(shop, "/me").status, 500)
    browser.do(shop, "/login?heedless=yes")
    browser.do(shop, "/me")


@case(stores="Express")
def a_stream_waits_for_its_login_and_undoes_no_logout(stage):
    shop = stage.one_shop()
    with contextlib.closing(http.client.HTTPConnection(shop.ip, SHOP_PORT, HANG_LIMIT_SECS)) as connection:
        connection.request("GET", "/stream")
        response = connection.getresponse()
        cookie = re.match("sid=([^;]+)", response.headers["Set-Cookie"])[1]
        assert shop.accepts(cookie)

        Browser(cookie).do(shop, "/logout")
        shop.sidecar.put("gate", "open")
        response.read()
    assert_refused([cookie], shop)


@case(stores="gorilla")
def a_logout_goes_on_when_the_browser_has_left(stage):
    shop = stage.one_shop()
    cookie = log_in(shop).cookie
    Browser(cookie).do(shop, "/logout?left=yes")
    assert_refused([cookie], shop)


@case(stores="gorilla")
def a_copy_of_a_request_that_changes_nothing_overwrites_nothing(stage):
    shop = stage.one_shop()
    for gate, query in [("first", "middleware"), ("second", "middleware&all")]:
        browser = log_in(shop)
        reader = stage.begin(Browser(browser.cookie), shop, f"/cart?gate={gate}&{query}")
        browser.do(shop, "/save?cart=scarf")
        shop.sidecar.put(gate, "open")
        assert_same((reader.result().status, reader.result().body, browser.do(shop, "/me")), (200, b"", "scarf"))


@case(stores="gorilla")
def the_cookie_is_secure(stage):
    assert "Secure" in Browser().get(stage.one_shop(), "/login").headers["Set-Cookie"].split("; ")


@case(stores="Express")
def a_session_that_is_not_stored_sets_no_cookie(stage):
    shop = stage.one_shop()
    browser = Browser()
    poll = stage.begin(browser, shop, "/cart?gate=gate")
    browser.do(shop, "/login")

    shop.sidecar.put("gate", "open")
    assert_same((poll.result().status, poll.result().headers["Set-Cookie"]), (200, None))
    browser.do(shop, "/me")


@case(stores="Express|Passport")
def a_save_that_fails_replaces_the_answer(stage):
    shop = stage.one_shop({"MAX_STORE_BYTES": "16KiB"})
    fill(shop.sidecar)

    response = Browser().get(shop, "/visit")
    assert_same((response.status, response.headers["Set-Cookie"], b"no room" in response.body), (500, None, True))


@case(stores="Express")
def a_logout_by_unset_waits_too_and_fails_without_an_answer(stage):
    here, there = (Shop(stage, pod, UNSET="destroy") for pod in stage.two_pods(2, {}, {}))
    cookie = log_in(here).cookie

    with stage.network.cut():
        response = Browser(cookie).get(here, "/logout")
        assert_same((response.status, b"RemoteDisconnected" in response.body), (None, True))

    stage.converge()
    Browser(cookie).do(here, "/logout")
    assert_refused([cookie], there, here)


@case(stores="Passport")
def an_answer_waits_for_a_logout_that_the_application_does_not_await(stage):
    here, there = stage.two_shops()
    browser = log_in(here)
    cookie = browser.cookie

    with stage.network.cut():
        response = browser.get(here, "/hasty-logout")
        assert_same((response.status, b"504" in response.body, browser.cookie == cookie), (500, True, True))

    until("the logout succeeds", lambda: browser.get(here, "/hasty-logout").status == 302)
    assert_refused([cookie], there, here)


@case(stores="Express")
def a_second_answer_does_not_replace_a_held_one(stage):
    shop = stage.one_shop()
    assert_same(log_in(shop).get(shop, "/two-answers").status, 401)
    until("the second answer is refused", lambda: shop.sidecar.status("GET", "/map/refusal") == 200)


@case(stores="Express")
def a_request_that_has_saved_does_not_repeat_an_ended_cookie(stage):
    # Without `rolling`, express-session repeats a cookie that has an expiry if the request has changed the session.
    shop = stage.one_shop()
    browser = log_in(shop, f"remember={HOUR}")
    browser.do(shop, "/me")

    poll = stage.pool.submit(browser.get, shop, "/cart?saved&gate=gate")
    until("the request has saved", lambda: shop.cart_of(browser.cookie) == "first" and shop.sidecar.stat("blockedRequests"))
    browser.do(shop, "/login")
    shop.sidecar.put("gate", "open")
    assert_same((poll.result().status, poll.result().headers["Set-Cookie"]), (200, None))
