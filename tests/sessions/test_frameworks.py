"""Tests of what only gorilla/sessions or Express does. test_django.py and test_flask.py have those of Python's frameworks."""

import contextlib
import http.client
import re

from harness import HANG_LIMIT_SECS
from harness.sidecar import request
from harness.wait import until

from .actors import HOUR, SHOP_PORT, Browser, Shop, assert_refused, fill, log_in
from .stores import for_stores


@for_stores("gorilla")
def test_an_id_opens_only_the_session_of_its_own_name(stage):
    shop = stage.one_shop()
    cookie = log_in(shop).cookie
    for name, status in [("sid", 200), ("admin", 401)]:
        assert request((shop.ip, SHOP_PORT), "GET", f"/me?as={name}", headers={"Cookie": f"{name}={cookie}"}).status == status


@for_stores("gorilla")
def test_data_that_cannot_be_decoded_does_not_lock_a_browser_out(stage):
    shop = stage.one_shop()
    browser = log_in(shop)
    [_, data_key] = sorted(shop.entries())
    shop.sidecar.put(data_key, '{"name":"sid","typed":"AAAA"}', "ttl=1h")

    assert browser.get(shop, "/me").status == 500
    browser.do(shop, "/login?heedless=yes")
    browser.do(shop, "/me")


@for_stores("Express")
def test_a_stream_waits_for_its_login_and_undoes_no_logout(stage):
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


@for_stores("gorilla")
def test_a_logout_goes_on_when_the_browser_has_left(stage):
    shop = stage.one_shop()
    cookie = log_in(shop).cookie
    Browser(cookie).do(shop, "/logout?left=yes")
    assert_refused([cookie], shop)


@for_stores("gorilla")
def test_a_copy_of_a_request_that_changes_nothing_overwrites_nothing(stage):
    shop = stage.one_shop()
    for gate, query in [("first", "middleware"), ("second", "middleware&all")]:
        browser = log_in(shop)
        reader = stage.begin(Browser(browser.cookie), shop, f"/cart?gate={gate}&{query}")
        browser.do(shop, "/save?cart=scarf")
        shop.sidecar.put(gate, "open")
        assert (reader.result().status, reader.result().body, browser.do(shop, "/me")) == (200, b"", "scarf")


@for_stores("gorilla")
def test_the_cookie_is_secure(stage):
    assert "Secure" in Browser().get(stage.one_shop(), "/login").headers["Set-Cookie"].split("; ")


@for_stores("Express")
def test_a_session_that_is_not_stored_sets_no_cookie(stage):
    shop = stage.one_shop()
    browser = Browser()
    poll = stage.begin(browser, shop, "/cart?gate=gate")
    browser.do(shop, "/login")

    shop.sidecar.put("gate", "open")
    assert (poll.result().status, poll.result().headers["Set-Cookie"]) == (200, None)
    browser.do(shop, "/me")


@for_stores("Express", "Passport")
def test_a_save_that_fails_replaces_the_answer(stage):
    shop = stage.one_shop({"MAX_STORE_BYTES": "16KiB"})
    fill(shop.sidecar)

    response = Browser().get(shop, "/visit")
    assert (response.status, response.headers["Set-Cookie"], b"no room" in response.body) == (500, None, True)


@for_stores("Express")
def test_a_logout_by_unset_waits_too_and_fails_without_an_answer(stage):
    here, there = (Shop(stage, pod, UNSET="destroy") for pod in stage.two_pods(2, {}, {}))
    cookie = log_in(here).cookie

    with stage.network.cut():
        response = Browser(cookie).get(here, "/logout")
        assert (response.status, b"RemoteDisconnected" in response.body) == (None, True)

    stage.converge()
    Browser(cookie).do(here, "/logout")
    assert_refused([cookie], there, here)


@for_stores("Passport")
def test_an_answer_waits_for_a_logout_that_the_application_does_not_await(stage):
    here, there = stage.two_shops()
    browser = log_in(here)
    cookie = browser.cookie

    with stage.network.cut():
        response = browser.get(here, "/hasty-logout")
        assert (response.status, b"504" in response.body, browser.cookie == cookie) == (500, True, True)

    until("the logout succeeds", lambda: browser.get(here, "/hasty-logout").status == 302)
    assert_refused([cookie], there, here)


@for_stores("Express")
def test_a_second_answer_does_not_replace_a_held_one(stage):
    shop = stage.one_shop()
    assert log_in(shop).get(shop, "/two-answers").status == 401
    until("the second answer is refused", lambda: shop.sidecar.status("GET", "/map/refusal") == 200)


@for_stores("Express")
def test_a_request_that_has_saved_does_not_repeat_an_ended_cookie(stage):
    # Without `rolling`, express-session repeats a cookie that has an expiry if the request has changed the session.
    shop = stage.one_shop()
    browser = log_in(shop, f"remember={HOUR}")
    browser.do(shop, "/me")

    poll = stage.pool.submit(browser.get, shop, "/cart?saved&gate=gate")
    until("the request has saved", lambda: shop.cart_of(browser.cookie) == "first" and shop.sidecar.stat("blockedRequests"))
    browser.do(shop, "/login")
    shop.sidecar.put("gate", "open")
    assert (poll.result().status, poll.result().headers["Set-Cookie"]) == (200, None)
