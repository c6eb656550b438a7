"""Tests of logins, saves and logouts, which every store must pass."""

import json
import random
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness.wait import until, until_same

from .actors import DAY, HOUR, Browser, Shop, assert_refused, log_in, log_out_at_last
from .stores import ONE_OF_EACH, for_stores
from .tap import Tap


def test_a_logout_holds_where_a_busy_pod_lacks_the_session(stage):
    ready, lone = stage.two_shops(ready_count=1, MAX_STORE_BYTES="256KiB")
    junk = iter(range(10_000))
    until("the share is full", lambda: ready.sidecar.request("DELETE", f"/map/{next(junk):040}").headers["Remembered"], poll_secs=0)

    with stage.network.cut():
        browser = log_in(lone)
        cookie = browser.cookie
        assert (lone.accepts(cookie), ready.accepts(cookie)) == (True, False)

        log_out_at_last(browser, ready, "token")
        assert lone.accepts(cookie), "the partition leaks"

    stage.converge()
    assert_refused([cookie], ready, lone)


def test_a_save_across_a_partition_undoes_no_logout(stage):
    ready, lone = stage.two_shops(ready_count=1)
    browser = log_in(ready)
    tab = Browser(browser.cookie)

    with stage.network.cut():
        log_out_at_last(browser, ready)
        assert tab.do(lone, "/save?cart=later") == "later"

    stage.converge()
    assert_refused([tab.cookie], ready, lone)


def test_a_logout_that_fails_keeps_the_cookie_and_can_be_repeated(stage):
    here, there = stage.two_shops()
    browser = log_in(here)
    cookie = browser.cookie

    with stage.network.cut():
        # The second attempt meets a pod that no longer has the session.
        for _ in range(2):
            response = browser.get(here, "/logout")
            assert (response.status, b"504" in response.body, browser.cookie) == (500, True, cookie)
        assert there.accepts(cookie), "the partition leaks"

    log_out_at_last(browser, here)
    assert_refused([cookie], there, here)


def test_a_pod_that_lacks_a_session_leaves_its_cookie_alone(stage):
    here, there = stage.two_shops()
    with stage.network.cut():
        browser = log_in(here)
        assert browser.get(there, "/me").status == 401

    stage.converge()
    browser.do(there, "/me")


def test_beside_a_dead_pod_only_a_logout_fails(stage):
    living, dead = stage.two_shops()
    browser = Browser()
    browser.do(living, "/visit")

    dead.sidecar.crash()
    assert living.sidecar.status("PUT", "/map/probe?replicas=ready&wait=1s") == 504
    assert browser.do(living, "/login") == "hat"
    browser.do(living, "/save?cart=scarf")
    assert browser.do(living, "/me") == "scarf"

    assert browser.get(living, "/logout").status == 500
    assert_refused([browser.cookie], living)


def test_a_session_ends_at_its_idle_timeout_and_each_request_renews_it(stage):
    shop = stage.one_shop(AGE="5")
    idle, busy = log_in(shop), log_in(shop)

    # The idle one's data is the only key that expires.
    until("one session has expired", lambda: busy.do(shop, "/me") == "" and len(shop.entries()) < 4, poll_secs=0.1)
    time.sleep(1)
    assert (shop.accepts(idle.cookie), shop.accepts(busy.cookie)) == (False, True)


def test_no_renewal_outlasts_the_absolute_timeout(stage):
    shop = stage.one_shop(AGE=str(HOUR), LONGEST="5")
    browser = log_in(shop)
    browser.do(shop, "/save?cart=scarf")

    # A request during which the session ends may fail, as gorilla's Save does.
    until("the session ends", lambda: Browser(browser.cookie).get(shop, "/me").status == 401, poll_secs=0.2)


@for_stores("Django")
def test_a_timeout_fails_no_request_that_changes_nothing(stage):
    shop = stage.one_shop(AGE=str(HOUR), LONGEST="5")
    browser = log_in(shop)
    lease, _ = shop.keys_of_login()
    reader = stage.begin(browser, shop, "/cart?gate=gate")

    until("the session ends", lambda: lease not in shop.entries(), poll_secs=0.2)
    shop.sidecar.put("gate", "open")
    assert reader.result().status == 200
    assert_refused({browser.cookie} - {None}, shop)


def test_a_second_tab_undoes_no_logout(stage):
    shops = stage.two_shops()
    cookies = set()

    def keep_saving(tab, shop, has_saved, is_over):
        while not is_over.is_set():
            if tab.get(shop, f"/save?cart={random.random()}").status == 200:
                has_saved.set()

    for number in range(20):
        here, there = shops if number % 2 else shops[::-1]
        browser = log_in(here)
        cookie, tab, has_saved, is_over = browser.cookie, Browser(browser.cookie), threading.Event(), threading.Event()

        with ThreadPoolExecutor() as pool:
            pool.submit(keep_saving, tab, there, has_saved, is_over)
            try:
                until("the tab has saved", has_saved.is_set)
                browser.do(here, "/logout?farewell" if number % 4 < 2 else "/logout")
            finally:
                is_over.set()

        assert_refused([cookie], there)
        cookies |= {cookie, tab.cookie, browser.cookie} - {None}

    stage.converge()
    assert_refused(cookies, *shops)


def test_a_save_that_beats_the_deletion_of_the_data_leaves_nothing_behind(stage):
    here, there = stage.two_shops()
    browser = log_in(here)
    tab = Browser(browser.cookie)
    [_, (data_key, data)] = sorted(here.entries().items())

    with ThreadPoolExecutor() as pool:
        pool.submit(tab.get, there, "/save?cart=late&gate=gate")
        until_same(lambda: there.sidecar.stat("blockedRequests"), 1)
        browser.do(here, "/logout")

        # In a real race the data is still there because its deletion is on its way.
        there.sidecar.put(data_key, data["value"], "ttl=1h")
        there.sidecar.put("gate", "open")

    assert_refused({tab.cookie} - {None}, here, there)
    stage.converge()
    assert [data_key in shop.entries() for shop in [here, there]] == [False, False]


@for_stores(*ONE_OF_EACH)
def test_a_request_that_changes_nothing_overwrites_nothing(stage):
    # With AGE, the frameworks save in each request. The shortened ttl makes that a real write.
    shop = stage.one_shop(AGE=str(HOUR))
    browser = log_in(shop)
    browser.do(shop, "/save?cart=hat")
    _, data_key = shop.keys_of_login()
    shop.sidecar.put(data_key, shop.entries()[data_key]["value"], "ttl=30m")

    reader = stage.begin(Browser(browser.cookie), shop, "/cart?gate=gate")
    browser.do(shop, "/save?cart=scarf")
    shop.sidecar.put("gate", "open")
    assert (reader.result().body.strip(), browser.do(shop, "/me")) == (b"hat", "scarf")


@for_stores(*ONE_OF_EACH, "Passport")
def test_a_request_from_before_a_login_does_not_undo_it(stage):
    # With AGE, each answer repeats the cookie. Express's store learns that from the first one.
    shop = stage.one_shop(AGE=str(HOUR))
    for gate in ["first", "second"]:
        browser = Browser()
        browser.do(shop, "/visit", "POST")
        poll = stage.begin(browser, shop, f"/cart?gate={gate}")
        browser.do(shop, "/login")
        assert not poll.done(), "the request has not waited"

        shop.sidecar.put(gate, "open")
        assert poll.result().headers["Set-Cookie"] is None
        response = browser.get(shop, "/me")
        assert (response.status, "Set-Cookie" in response.headers) == (200, True)


@for_stores(*ONE_OF_EACH, "Passport")
def test_an_unchanged_session_is_read_again_only_for_a_cookie(stage):
    [sidecar] = stage.sidecars(1)
    for variables in [{}, {"AGE": str(HOUR)}]:
        shop = Shop(stage, sidecar, Tap(stage, sidecar), **variables)
        browser = log_in(shop)
        for page in ["/me", "/save?cart=hat"]:
            browser.do(shop, page)

        shop.tap.methods.clear()
        has_cookie = "Set-Cookie" in browser.get(shop, "/me").headers
        assert shop.tap.methods == ["GET"] * (2 if has_cookie else 1)


@for_stores(*ONE_OF_EACH)
def test_a_save_fetches_the_data_once(stage):
    [sidecar] = stage.sidecars(1)
    shop = Shop(stage, sidecar, Tap(stage, sidecar), AGE=str(HOUR))
    browser = log_in(shop)
    cart_bytes = 3000
    browser.do(shop, "/save?cart=" + "a" * cart_bytes)

    shop.tap.bytes_read = 0
    browser.do(shop, "/save?cart=" + "b" * cart_bytes)
    assert cart_bytes < shop.tap.bytes_read < 2 * cart_bytes


def test_the_next_request_may_go_to_the_other_pod(stage):
    shops = stage.two_shops()
    for here, there in [shops, shops[::-1]] * 3:
        browser = Browser()
        browser.do(here, "/visit")
        before_login = browser.cookie

        assert browser.do(there, "/login") == "hat"
        assert browser.do(here, "/me") == "hat"
        assert browser.cookie != before_login
        assert_refused([before_login], here, there)

        browser.do(here, "/save?cart=Zo%C3%AB")
        assert browser.do(there, "/me") == "Zoë"

        cookie = browser.cookie
        browser.do(there, "/logout")
        assert_refused([cookie], here)


def test_a_full_map_fails_a_login_with_the_cure_and_no_logout(stage):
    shop = stage.one_shop({"MAX_STORE_BYTES": "16KiB"})
    browsers = [Browser()]
    while (response := browsers[-1].get(shop, "/login")).status == 200:
        browsers.append(Browser())
        assert len(browsers) < 100

    *users, refused = browsers
    assert re.search(b"no room for this session.*raise MAX_STORE_BYTES", response.body), response
    assert len(shop.entries()) == 2 * len(users)
    assert_refused({refused.cookie} - {None}, shop)

    cookies = [browser.cookie for browser in users]
    for browser in users:
        browser.do(shop, "/me")
        browser.do(shop, "/logout?farewell")
    assert_refused(cookies, shop)

    # This pod lacks the session now, and has no room for the word `ended`.
    Browser(cookies[0]).do(shop, "/logout")


def test_junk_cookies_take_no_room_and_are_never_adopted(stage):
    shop = stage.one_shop()
    sliding = Shop(stage, shop.sidecar, AGE=str(HOUR))
    real = log_in(shop).cookie
    stats = ["keys", "tombstones", "storeBytes"]
    before = [shop.sidecar.stat(name) for name in stats]

    junk = ["".join(random.sample(real, len(real))) for _ in range(20)] + ["x", "a" * 40, "%00", "../flags/x&k=y", "é" * 40, "z" * 3000]
    for cookie in [None, *junk]:
        for either in [shop, sliding]:
            assert not either.accepts(cookie)
            Browser(cookie).do(either, "/about")
            Browser(cookie).do(either, "/logout")
    assert [shop.sidecar.stat(name) for name in stats] == before

    Browser(real).do(shop, "/logout")
    for cookie in [real, *junk]:
        victim = Browser(cookie)
        victim.do(shop, "/visit")
        assert victim.cookie != cookie
        Browser(cookie).do(shop, "/login")
    assert_refused([real, *junk], shop)


def test_an_outage_is_an_error_and_costs_no_cookie(stage):
    shop = stage.one_shop({"SNAPSHOT_FILE": str(stage.folder / "map")})
    browser = log_in(shop)
    cookie = browser.cookie

    shop.sidecar.stop()
    for page in ["/me", "/save?cart=scarf", "/logout"]:
        assert (page, browser.get(shop, page).status, browser.cookie) == (page, 500, cookie)
    assert Browser().get(shop, "/login").status == 500

    shop.sidecar.start_again()
    browser.do(shop, "/me")


@for_stores(*ONE_OF_EACH)
def test_a_refused_token_is_no_status_of_the_page(stage):
    shop = stage.one_shop({"API_TOKEN_FILE": str(stage.file("token", "a-token-that-the-shop-lacks"))})
    for page in ["/visit", "/login"]:
        response = Browser().get(shop, page)
        assert (response.status, b"401" in response.body) == (500, True)


def test_all_stores_have_one_layout(stage):
    shop = stage.one_shop(AGE=str(HOUR))
    browser = log_in(shop)

    [(lease_key, lease), (data_key, data)] = sorted(shop.entries().items())
    assert re.fullmatch(r"sessions/[\w-]{22}", lease_key) and data_key == lease_key + "/d", lease_key
    assert lease_key[-22:] not in browser.cookie and browser.cookie not in data["value"]
    assert (lease["value"], type(json.loads(data["value"]))) == ("", dict)
    assert [round(ttl / HOUR) for ttl in shop.ttls_of_login()] == [24, 1]

    # Flask-Login and Express may add to a new session in its second request.
    browser.do(shop, "/me")
    version = shop.entries()[data_key]["version"]
    for _ in range(10):
        browser.do(shop, "/me")
    assert shop.entries()[data_key]["version"] == version

    browser.do(shop, "/save?cart=scarf")
    assert shop.entries()[lease_key]["version"] == lease["version"]


def test_a_remember_me_lasts(stage):
    # Flask has one lifetime for all sessions.
    days = 31 if stage.store.name.startswith("Flask") else 100
    shop = stage.one_shop()
    browser = log_in(shop, f"remember={days * DAY}")

    browser.do(shop, "/save?cart=scarf")
    assert [round(ttl / DAY) for ttl in shop.ttls_of_login()] == [round(1.25 * days), days]


def test_only_the_applications_own_secrets_open_a_session(stage):
    old = stage.one_shop()
    rotated, other = (Shop(stage, old.sidecar, SECRETS=secrets) for secrets in ["second-secret first-secret", "second-secret"])
    browser = log_in(old)
    cookie = browser.cookie

    assert not other.accepts(cookie)
    browser.do(rotated, "/me")
    browser.do(rotated, "/logout")
    assert_refused([cookie], old, rotated)
