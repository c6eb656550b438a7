"""Tests of finding sessions by their data, and of logging those out."""

from .actors import Browser, Shop, assert_refused, log_in, visit, write_large_values
from .stores import ONE_OF_EACH, for_stores
from .tap import Tap

LOG_OUT_HATS = "/logout-all?cart=hat"


def log_in_with(shop, cart):
    """Returns the cookie."""
    browser = log_in(shop)
    browser.do(shop, f"/save?cart={cart}")
    return browser.cookie


@for_stores(*ONE_OF_EACH)
def test_a_full_pod_claims_no_logout_that_it_cannot_check(stage):
    small, large = stage.small_and_large_shop()
    known = log_in_with(small, "scarf")
    stage.overfill_small_pod()

    Browser().do(large, "/visit", "POST")
    assert (Browser().do(small, "/count?cart=hat"), Browser().do(large, "/count?cart=hat")) == ("0", "1")
    assert Browser().get(small, LOG_OUT_HATS).status == 500

    # The keys are deleted, but this pod cannot learn whether they have stayed away.
    assert Browser(known).get(small, "/logout").status == 500
    assert_refused([known], small, large)


@for_stores(*ONE_OF_EACH)
def test_logging_out_everywhere_fails_beside_a_dead_pod_even_if_nothing_is_found(stage):
    living, dead = stage.two_shops()
    cookie = log_in_with(living, "hat")
    dead.sidecar.crash()

    assert Browser().get(living, LOG_OUT_HATS).status == 500
    assert_refused([cookie], living)
    assert Browser().get(living, LOG_OUT_HATS).status == 500


@for_stores(*ONE_OF_EACH)
def test_logging_out_everywhere_first_catches_up(stage):
    first, second = stage.two_pods(2, {}, {})
    here, there = Shop(stage, first, Tap(stage, first)), Shop(stage, second)

    with stage.network.paused():
        write_large_values(there.sidecar)
        browser = Browser()
        browser.do(there, "/visit", "POST")
        assert here.entries() == {}
        logout = stage.begin(Browser(), here, LOG_OUT_HATS)

    assert (logout.result().body, there.cart_of(browser.cookie)) == (b"1", "")


@for_stores(*ONE_OF_EACH)
def test_sessions_are_found_and_logged_out_by_their_data(stage):
    here, there = stage.two_shops()
    phone = log_in_with(here, "hat")

    # More than one deletion can name.
    _, data = here.keys_of_login()
    value = here.entries()[data]["value"]
    for number in range(150):
        here.sidecar.put(f"sessions/{number:022}", "", "ttl=1h")
        here.sidecar.put(f"sessions/{number:022}/d", value, "ttl=1h")

    laptop, other, visitor = log_in_with(there, "hat"), log_in_with(here, "scarf"), visit(here).cookie
    assert [Browser().do(here, f"/count?cart={cart}") for cart in ["hat", "scarf", "cap"]] == ["153", "1", "0"]

    assert [Browser().do(here, LOG_OUT_HATS) for _ in range(2)] == ["153", "0"]
    assert_refused([phone, laptop], there, here)
    assert (there.cart_of(visitor), there.cart_of(other), len(there.entries())) == ("", "scarf", 2)
