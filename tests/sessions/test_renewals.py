"""Tests of the lease's renewal, and of the logouts that it must not undo."""

from harness.wait import until

from .actors import (
    DAY,
    HOUR,
    Browser,
    Shop,
    assert_refused,
    log_in,
    log_out_at_last,
    write_large_values,
)
from .stores import ONE_OF_EACH, for_stores
from .tap import Tap


def make_lease_due(shop):
    """As the passing of time would. Returns its key."""
    lease, _ = shop.keys_of_login()
    shop.sidecar.put(lease, "", "ttl=50m&replicas=all&wait=60s")
    return lease


@for_stores(*ONE_OF_EACH)
def test_a_lease_that_is_due_undoes_no_logout_across_a_partition(stage):
    ready, lone = stage.two_shops(ready_count=1)
    browser = log_in(ready)
    cookie = browser.cookie
    make_lease_due(ready)

    with stage.network.cut():
        log_out_at_last(browser, ready)
        write_large_values(ready.sidecar)
        assert Browser(cookie).do(lone, "/save?cart=later") == "later"
    Browser(cookie).get(lone, "/save?cart=as-it-heals")

    stage.converge()
    assert_refused([cookie], ready, lone)


@for_stores(*ONE_OF_EACH)
def test_a_full_pod_renews_no_lease(stage):
    small, large = stage.small_and_large_shop()
    browser = log_in(small)
    browser.do(small, "/save?cart=hat")
    make_lease_due(small)
    stage.overfill_small_pod()

    browser.do(small, "/save?cart=cap")
    until("the large pod has the save", lambda: "cap" in str(large.entries()))
    assert small.ttls_of_login()[0] < HOUR


@for_stores(*ONE_OF_EACH)
def test_a_logout_that_crosses_a_renewal_holds(stage):
    here, there = stage.two_tapped_shops()
    cookie = log_in(here).cookie
    lease = make_lease_due(here)
    logouts = []

    def begin_logout():
        stage.network.is_flowing.clear()
        logouts.append(stage.begin(Browser(cookie), here, "/logout"))

    there.tap.before(f"PUT /map.*{lease}($|[?&])", begin_logout)
    Browser(cookie).do(there, "/save?cart=scarf")
    assert there.ttls_of_login()[0] > HOUR, "the lease was not renewed"

    # The data of a second tab crosses the logout too.
    _, data = there.keys_of_login()
    there.sidecar.put(data, there.entries()[data]["value"], "ttl=1h")
    write_large_values(there.sidecar)

    stage.network.is_flowing.set()
    assert [logout.result().status for logout in logouts] == [200]
    assert_refused([cookie], there, here)


@for_stores(*ONE_OF_EACH)
def test_a_logout_fails_if_the_keys_never_stay_away(stage):
    [sidecar] = stage.sidecars(1)
    shop = Shop(stage, sidecar, Tap(stage, sidecar))
    browser = log_in(shop)
    cookie, (lease, _) = browser.cookie, shop.keys_of_login()

    for _ in range(100):
        shop.tap.before("DELETE", lambda: sidecar.put(lease, "", "ttl=1h"))
    response = browser.get(shop, "/logout")
    assert (response.status, b"after 8 deletions" in response.body, browser.cookie) == (500, True, cookie)
    assert len(shop.tap.actions) == 100 - 8


def test_an_active_user_outlasts_the_lease(stage):
    shop = stage.one_shop(AGE=str(4 * DAY))
    browser = log_in(shop)
    make_lease_due(shop)

    browser.do(shop, "/save?cart=scarf")
    assert [round(ttl / DAY) for ttl in shop.ttls_of_login()] == [5, 4]


@for_stores(*ONE_OF_EACH)
def test_with_an_absolute_timeout_no_lease_is_renewed(stage):
    shop = stage.one_shop(LONGEST=str(2 * DAY))
    browser = log_in(shop)
    make_lease_due(shop)

    browser.do(shop, "/save?cart=scarf")
    assert shop.ttls_of_login()[0] < HOUR
