"""The same cases for each session store, in real applications. Then the rules that make logouts stick are removed, and a case must fail.

Usage: tests/sessions/cases.py BINARY [PATTERN]    Needs `.ci/install python-frameworks node express go gorilla`, and that Python.

PATTERN picks runs by their names. The last line is the verdict: "session-cases: N passed, N failed".
"""

import contextlib
import functools
import http.client
import json
import random
import re
import shutil
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from actors import SHOP_PORT, Browser, Shop, ShopStage, assert_refused, log_in
from harness import HANG_LIMIT_SECS, ROOT
from harness.report import assert_same, check, counting_errors, suite
from harness.sidecar import request
from harness.wait import until, until_same
from stores import MAKERS

# The cases mostly wait.
RUNS_AT_ONCE = 6

HOUR = 3600
DAY = 24 * HOUR

CASES = []


def case(function=None, *, stores=""):
    """`stores` is a pattern for the names of those that the case concerns."""
    if function is None:
        return functools.partial(case, stores=stores)

    CASES.append((function, stores))
    return function


def log_out_at_last(browser, shop, query=""):
    until("the logout succeeds", lambda: browser.get(shop, f"/logout?{query}").status == 200)


def ttls_of(shop):
    """In seconds, of the only session's marker and data."""
    marker, data = (entry["ttlMs"] / 1000 for _, entry in sorted(shop.entries().items()))
    return marker, data


# --- the cases that wait for timeouts come first -----------------------------------------------------------------------------------------


@case
def a_logout_holds_where_a_busy_pod_lacks_the_session(stage):
    ready, lone = stage.two_shops(ready_count=1, MAX_STORE_BYTES="256KiB")
    junk = iter(range(10_000))
    until("the share is full", lambda: ready.sidecar.request("DELETE", f"/map/{next(junk):040}").headers["Remembered"], poll_secs=0)

    with stage.network.cut():
        browser = log_in(lone)
        cookie = browser.cookie
        assert_same((lone.accepts(cookie), ready.accepts(cookie)), (True, False))

        log_out_at_last(browser, ready, "token")
        assert lone.accepts(cookie), "the partition leaks"

    stage.converge()
    assert_refused([cookie], ready, lone)


@case
def a_save_across_a_partition_undoes_no_logout(stage):
    ready, lone = stage.two_shops(ready_count=1)
    browser = log_in(ready)
    tab = Browser(browser.cookie)

    with stage.network.cut():
        log_out_at_last(browser, ready)
        assert_same(tab.do(lone, "/save?cart=later"), "later")

    stage.converge()
    assert_refused([tab.cookie], ready, lone)


@case
def a_logout_that_fails_keeps_the_cookie_and_can_be_repeated(stage):
    here, there = stage.two_shops()
    browser = log_in(here)
    cookie = browser.cookie

    with stage.network.cut():
        # The second attempt meets a pod that no longer has the session.
        for _ in range(2):
            response = browser.get(here, "/logout")
            assert_same((response.status, b"504" in response.body, browser.cookie), (500, True, cookie))
        assert there.accepts(cookie), "the partition leaks"

    log_out_at_last(browser, here)
    assert_refused([cookie], there, here)


# With `saveUninitialized`, express-session gives a new cookie to each request whose session it does not find.
@case(stores="^(?!Express)")
def a_pod_that_lacks_a_session_leaves_its_cookie_alone(stage):
    here, there = stage.two_shops()
    with stage.network.cut():
        browser = log_in(here)
        assert_same(browser.get(there, "/me").status, 401)

    stage.converge()
    browser.do(there, "/me")


@case
def beside_a_dead_pod_only_a_logout_fails(stage):
    living, dead = stage.two_shops()
    browser = Browser()
    browser.do(living, "/visit")

    dead.sidecar.crash()
    assert_same(living.sidecar.status("PUT", "/map/probe?replicas=ready&wait=1s"), 504)
    assert_same(browser.do(living, "/login"), "hat")
    browser.do(living, "/save?cart=scarf")
    assert_same(browser.do(living, "/me"), "scarf")

    assert_same(browser.get(living, "/logout").status, 500)
    assert_refused([browser.cookie], living)


@case
def a_session_ends_when_idle_and_each_request_renews_it(stage):
    shop = stage.one_shop(AGE="5")
    idle, busy = log_in(shop), log_in(shop)

    # The idle one's data is the only key that expires.
    until("one session has expired", lambda: busy.do(shop, "/me") == "" and len(shop.entries()) < 4, poll_secs=0.1)
    time.sleep(1)
    assert_same((shop.accepts(idle.cookie), shop.accepts(busy.cookie)), (False, True))


@case
def no_renewal_outlasts_the_longest_life(stage):
    shop = stage.one_shop(AGE=str(HOUR), LONGEST="5")
    browser = log_in(shop)
    browser.do(shop, "/save?cart=scarf")
    until("the session ends", lambda: not shop.accepts(browser.cookie), poll_secs=0.2)


@case
def a_second_tab_undoes_no_logout(stage):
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


# The store for gorilla loads the session again before it saves, which leaves no room for the gate. packages.py has its rule.
@case(stores="^(?!gorilla)")
def a_save_that_beats_the_deletion_of_the_data_leaves_nothing_behind(stage):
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
    assert_same([data_key in shop.entries() for shop in [here, there]], [False, False])


@case
def the_next_request_may_go_to_the_other_pod(stage):
    shops = stage.two_shops()
    for here, there in [shops, shops[::-1]] * 3:
        browser = Browser()
        browser.do(here, "/visit")
        before_login = browser.cookie

        assert_same(browser.do(there, "/login"), "hat")
        assert_same(browser.do(here, "/me"), "hat")
        assert browser.cookie != before_login
        assert_refused([before_login], here, there)

        browser.do(here, "/save?cart=Zo%C3%AB")
        assert_same(browser.do(there, "/me"), "Zoë")

        cookie = browser.cookie
        browser.do(there, "/logout")
        assert_refused([cookie], here)


@case
def a_full_map_fails_a_login_with_the_cure_and_no_logout(stage):
    shop = stage.one_shop({"MAX_STORE_BYTES": "16KiB"})
    browsers = [Browser()]
    while (response := browsers[-1].get(shop, "/login")).status == 200:
        browsers.append(Browser())
        assert len(browsers) < 100

    *users, refused = browsers
    assert re.search(b"no room for this session.*raise MAX_STORE_BYTES", response.body), response
    assert_same(len(shop.entries()), 2 * len(users))
    assert_refused({refused.cookie} - {None}, shop)

    cookies = [browser.cookie for browser in users]
    for browser in users:
        browser.do(shop, "/me")
        browser.do(shop, "/logout?farewell")
    assert_refused(cookies, shop)

    # This pod lacks the session now, and has no room for the word `ended`.
    Browser(cookies[0]).do(shop, "/logout")


@case
def junk_cookies_take_no_room_and_are_never_adopted(stage):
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
    assert_same([shop.sidecar.stat(name) for name in stats], before)

    Browser(real).do(shop, "/logout")
    for cookie in [real, *junk]:
        victim = Browser(cookie)
        victim.do(shop, "/visit")
        assert victim.cookie != cookie
        Browser(cookie).do(shop, "/login")
    assert_refused([real, *junk], shop)


@case
def an_outage_is_an_error_and_costs_no_cookie(stage):
    shop = stage.one_shop({"SNAPSHOT_FILE": str(stage.folder / "map")})
    browser = log_in(shop)
    cookie = browser.cookie

    shop.sidecar.stop()
    for page in ["/me", "/save?cart=scarf", "/logout"]:
        assert_same((page, browser.get(shop, page).status, browser.cookie), (page, 500, cookie))
    assert_same(Browser().get(shop, "/login").status, 500)

    shop.sidecar.start_again()
    browser.do(shop, "/me")


@case
def all_stores_have_one_layout(stage):
    shop = stage.one_shop(AGE=str(HOUR))
    browser = log_in(shop)

    [(marker_key, marker), (data_key, data)] = sorted(shop.entries().items())
    assert re.fullmatch(r"sessions/[\w-]{22}", marker_key) and data_key == marker_key + "/d", marker_key
    assert marker_key[-22:] not in browser.cookie and browser.cookie not in data["value"]
    assert_same((marker["value"], type(json.loads(data["value"]))), ("", dict))
    assert_same([round(ttl / HOUR) for ttl in ttls_of(shop)], [24, 1])

    # Flask-Login and Express may add to a new session in its second request.
    browser.do(shop, "/me")
    version = shop.entries()[data_key]["version"]
    for _ in range(10):
        browser.do(shop, "/me")
    assert_same(shop.entries()[data_key]["version"], version)

    browser.do(shop, "/save?cart=scarf")
    assert_same(shop.entries()[marker_key]["version"], marker["version"])


@case
def a_remember_me_lasts(stage):
    # Flask has one lifetime for all sessions.
    days = 31 if stage.store.name.startswith("Flask") else 100
    shop = stage.one_shop()
    browser = log_in(shop, f"remember={days * DAY}")

    browser.do(shop, "/save?cart=scarf")
    assert_same([round(ttl / DAY) for ttl in ttls_of(shop)], [2 * days, days])


@case
def only_the_applications_own_secrets_open_a_session(stage):
    old = stage.one_shop()
    rotated, other = (Shop(stage, old.sidecar, SECRETS=secrets) for secrets in ["second-secret first-secret", "second-secret"])
    browser = log_in(old)
    cookie = browser.cookie

    assert not other.accepts(cookie)
    browser.do(rotated, "/me")
    browser.do(rotated, "/logout")
    assert_refused([cookie], old, rotated)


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
def a_cookie_that_was_sent_before_the_first_save_can_be_logged_out(stage):
    shop = stage.one_shop()
    with contextlib.closing(http.client.HTTPConnection(shop.ip, SHOP_PORT, HANG_LIMIT_SECS)) as connection:
        connection.request("GET", "/stream")
        response = connection.getresponse()
        cookie = re.match("sid=([^;]+)", response.headers["Set-Cookie"])[1]

        Browser(cookie).do(shop, "/logout")
        shop.sidecar.put("gate", "open")
        response.read()
    assert_refused([cookie], shop)


@case(stores="Django")
def the_manual_has_the_room_that_logins_take(stage):
    shop = stage.one_shop()
    log_in(shop)
    login_bytes = shop.sidecar.stat("storeBytes")
    marker_days, data_days = (round(ttl / DAY) for ttl in ttls_of(shop))

    [marker_key, _] = sorted(shop.entries())
    shop.sidecar.put("x" * len(marker_key), "", "ttl=1h")
    marker_bytes = shop.sidecar.stat("storeBytes") - login_bytes

    def logins_a_day(marker_days, data_days):
        return 4 * 2**20 / (marker_bytes * marker_days + (login_bytes - marker_bytes) * data_days)

    page = " ".join((ROOT / "docs/RECIPES.md").read_text().split())
    assert f"A login takes {login_bytes} bytes" in page, login_bytes
    assert f"room for {logins_a_day(marker_days, data_days) // 10:.0f}0 logins a day** with Django's lifetime of {data_days} days" in page
    assert f"for {logins_a_day(1, 8 / 24) // 1000:.0f} 000 with one of 8 hours" in page


# --- the rules are removed ---------------------------------------------------------------------------------------------------------------

SOURCES = {"python": "python/gossip_sidecar/sessions.py", "node": "node/sessions.mjs", "go": "go/sessions.go"}

# For each rule, the case that must fail without it, and what to replace in each language.
MUTATIONS = {
    "the marker": (a_save_across_a_partition_undoes_no_logout, {
        "python": ("if has_marker else None", ""),
        "node": ('found.get(marker)?.text === ""', "true"),
        "go": ("!hasMarker || !hasData", "!hasMarker && false || !hasData"),
    }),
    "the word `ended`": (a_logout_holds_where_a_busy_pod_lacks_the_session, {
        "python": ('self._client.put(marker, "ended", ttl=_LONGEST_TTL)', "pass"),
        "node": ('await this.#client.put(marker, "ended"', 'if (false) await this.#client.put(marker, "ended"'),
        "go": ("if !isKnown {", "if false {"),
    }),
}


def name_of(function, store):
    return f"{store.name}: {function.__name__.replace('_', ' ')}"


def run_case(binary, function, store):
    name = name_of(function, store)
    with counting_errors(name), ShopStage(binary, store) as stage:
        function(stage)
        check(True, name)


def run_mutation(binary, rule, language, work):
    function, replacements = MUTATIONS[rule]
    name = f"{language}: without {rule}, a logout is undone"

    with counting_errors(name):
        folder = Path(tempfile.mkdtemp(dir=work))
        clients = shutil.copytree(ROOT / "clients", folder / "_clients")
        source = clients / SOURCES[language]
        old, new = replacements[language]
        assert source.read_text().count(old) == 1, f"{source} lacks {old}"
        source.write_text(source.read_text().replace(old, new))

        for store in MAKERS[language](clients, folder):
            with ShopStage(binary, store) as stage:
                try:
                    function(stage)
                    failure = "the case passes"
                except AssertionError as error:
                    failure = str(error)
            check(failure.endswith("is not []"), f"{name} in {store.name}", failure)


def main(binary, pattern=""):
    with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor(RUNS_AT_ONCE) as pool:
        stores = [store for make in MAKERS.values() for store in make(ROOT / "clients", Path(tempfile.mkdtemp(dir=work)))]

        runs = []
        for rule in MUTATIONS:
            for language in MAKERS:
                if re.search(pattern, f"{language}: without {rule}"):
                    runs.append(pool.submit(run_mutation, binary, rule, language, work))
        for function, concerned in CASES:
            for store in stores:
                if re.search(concerned, store.name) and re.search(pattern, name_of(function, store)):
                    runs.append(pool.submit(run_case, binary, function, store))

        # An expired wait is raised only here.
        for run in runs:
            run.result()


with suite("session-cases"):
    main(*sys.argv[1:])
