"""The page at / in a browser: its links, keys that try to run a script, a token and a proxy, light and dark, a desktop and a phone.

The screenshots are kept in target/page. Its page.png is the picture in docs/.
"""

import json
import urllib.parse

import pytest
from harness import TARGET
from harness.proxy import Proxy
from harness.sidecar import NET, Endpoint
from harness.wait import until

SHOTS = TARGET / "page"
DESKTOP_PX, PHONE_PX, PICTURE_PX = 1400, 360, 860
TOKEN = "the-token-of-the-page"

# As with `kubectl proxy`.
PROXY_PATH = "/api/v1/namespaces/shop/pods/pod-4:8081/proxy"

SCRIPT = '<script>document.title="owned"</script>'
HOSTILE = [SCRIPT, '"><img src=x onerror=document.title="owned">', f"</pre></table></title></style>{SCRIPT}", "&amp;'"]
LONG_KEY = "tenants/3f2c9a1e-5b7d-4c08-9e61-a4d2f0b8c735/sessions/" + "0123456789abcdef" * 8

# The elements whose text takes more than one line.
BROKEN_NAMES = """[...document.querySelectorAll('h1, dd, li, nav > *, .name, .pod')].filter(element => {
    const range = document.createRange();
    range.selectNodeContents(element);
    return range.getBoundingClientRect().height > 1.5 * parseFloat(getComputedStyle(element).lineHeight);
}).map(element => element.textContent)"""

# What is drawn at the right end of the chart's last label, in a font too wide for the label's column.
END_OF_WIDE_LABEL = """(label => {
    label.style.fontSize = '14px';
    label.scrollIntoView();
    const box = label.getBoundingClientRect();
    return document.elementFromPoint(box.right - 2, box.top + box.height / 2).textContent;
})(document.querySelector('svg text:last-of-type'))"""

pytestmark = pytest.mark.needs("chromium")


@pytest.fixture
def sidecar(stage):
    """The first of a shop's three pods."""
    ips = [f"{NET}.{place}" for place in (1, 2, 3)]
    settings = {"SERVICE_DNS_NAME": ",".join(ips), "CLUSTER": "shop", "CLIENT_PORT": "8081", "READY_TIMEOUT": "3s"}
    first, second, third = pods = [stage.sidecar(ip, MY_POD_NAME=f"pod-{place}", **settings) for place, ip in enumerate(ips, 1)]
    for pod in pods:
        pod.wait_until_ready()

    def write(pod, key, value, query=""):
        assert pod.status("PUT", f"/map/{key}?replicas=2&wait=1m{query}", value) == 201

    config = '{"currency":"EUR","banner":"Winter sale","limits":{"cart":50,"rate":100},"regions":["eu-west-1","eu-central-1"]}'
    write(second, "flags/old-checkout", "on")
    third.request("DELETE", "/map/flags/old-checkout?replicas=2&wait=1m")
    write(first, "config/shop", config)
    write(third, "flags/dark-mode", "on")
    write(second, "bans/203.0.113.7", "too many logins", "&ttl=1h")
    write(third, "cart/4711", '["hat","scarf"]')
    write(second, "flags/new-checkout", "off")

    until("both peers agree", lambda: b"2 of 2 agree" in first.get("/"))
    return first


def put_hostile_keys(sidecar):
    for text in HOSTILE:
        sidecar.put(f"hostile/{text}", f"\n{text}")


def test_the_front_page_has_its_sections(sidecar, browser):
    bad_requests = sidecar.stat("nBadHttpReqs")
    browser.emulate(PICTURE_PX, "light")
    browser.open(sidecar.url)
    assert browser.texts("h2") == ["Folders and keys", "Latest writes", "Peers", "Propagation delay"]

    # The README shows it down to the peers.
    height = browser.evaluate("Math.round([...document.querySelectorAll('h2')].pop().getBoundingClientRect().top)")
    browser.screenshot(SHOTS / "page.png", height)
    assert sidecar.stat("nBadHttpReqs") == bad_requests


def test_links_lead_to_a_whole_value_to_a_search_and_back(sidecar, browser):
    browser.open(sidecar.url)
    browser.click("config/")
    browser.click("shop")
    value = sidecar.get("/map/config/shop").decode()
    assert browser.texts("pre") == [json.dumps(json.loads(value), indent=2)]

    browser.click("Whole value as plain text")
    assert browser.texts("body") == [value]

    browser.open(f"{sidecar.url}/?key=config/shop")
    browser.click("config/")
    browser.evaluate("document.querySelector('input').value = 'flags/d'")
    browser.click("Search by prefix")
    assert browser.texts(".name") == ["flags/dark-mode"]

    browser.click("Overview")
    assert browser.evaluate("location.href") == f"{sidecar.url}/"


def test_markup_in_keys_and_values_is_text_in_every_view(sidecar, browser):
    def assert_harmless():
        assert browser.texts("script, img") == []
        assert browser.evaluate("document.title") == "pod-1"

    put_hostile_keys(sidecar)
    browser.open(sidecar.url)
    assert_harmless()

    for text in HOSTILE:
        browser.open(f"{sidecar.url}/?folder=hostile/")
        # The slash of an end tag makes a folder.
        *folders, name = text.split("/")
        for label in [*(f"{folder}/" for folder in folders), name]:
            assert_harmless()
            browser.click(label)

        assert_harmless()
        assert browser.texts("pre") == [f"\n{text}"]
        assert "".join(browser.texts("nav > *")[2:]) == f"hostile/{text}"

        browser.click("Whole value as plain text")
        assert browser.texts("script, img") == []

        browser.open(f"{sidecar.url}/?prefix={urllib.parse.quote(f'hostile/{text}')}")
        assert_harmless()
        assert browser.evaluate("document.querySelector('input').value") == f"hostile/{text}"


def test_an_unescaped_script_would_run_and_the_pages_policy_alone_would_stop_it(sidecar, browser):
    header = sidecar.request("GET", "/").headers["Content-Security-Policy"]

    for head, title in [("", "owned"), (f'<meta http-equiv=Content-Security-Policy content="{header}">', "mine")]:
        browser.open("data:text/html," + urllib.parse.quote(f"{head}<title>mine</title>{SCRIPT}"))
        assert browser.evaluate("document.title") == title


def test_the_page_loads_itself_again_and_again(sidecar, browser):
    def values_after_next_load():
        browser.load("Runtime.evaluate", expression="")
        return browser.texts(".value")

    bad_requests = sidecar.stat("nBadHttpReqs")
    browser.open(sidecar.url)
    for value in ["first", "second"]:
        sidecar.put("reloaded", value)
        until(f"the page shows {value}", lambda value=value: value in values_after_next_load())

    assert sidecar.stat("nBadHttpReqs") == bad_requests, "it asks for nothing that is not there"


def test_no_view_overflows_and_no_name_breaks_on_a_desktop_or_a_phone(sidecar, browser):
    put_hostile_keys(sidecar)
    sidecar.put(LONG_KEY, "x" * 100_000)
    sidecar.put("cache/thumbnail", b"\x89PNG\r\n\x1a\n" + bytes(range(256)) * 4)
    sidecar.put("a-long-key-without-any-slash-" * 4, "v")
    views = {
        "front": "",
        "folder": "?folder=flags/",
        "search": "?prefix=t",
        "json": "?key=config/shop",
        "long": f"?key={LONG_KEY}",
        "binary": "?key=cache/thumbnail",
        "deleted": "?key=flags/old-checkout",
    }

    for scheme, paper in [("light", "rgb(255, 255, 255)"), ("dark", "rgb(21, 25, 31)")]:
        for width in [DESKTOP_PX, PHONE_PX]:
            browser.emulate(width, scheme)
            for name, query in views.items():
                browser.open(f"{sidecar.url}/{query}")
                assert (name, browser.evaluate("document.documentElement.scrollWidth")) == (name, width)
                assert browser.evaluate(BROKEN_NAMES) == []
                assert browser.evaluate("getComputedStyle(document.body).backgroundColor") == paper
                browser.screenshot(SHOTS / f"{name}-{scheme}-{width}.png")

    browser.open(sidecar.url)
    assert browser.evaluate(END_OF_WIDE_LABEL) == ">10 s"

    # With a worse style, the same questions find both faults.
    browser.open(f"{sidecar.url}/?key={LONG_KEY}")
    browser.evaluate("document.querySelector('style').append('nav > * { white-space: normal; word-break: break-all } dl { width: 40em }')")
    assert browser.evaluate(BROKEN_NAMES)
    assert browser.evaluate("document.documentElement.scrollWidth") > PHONE_PX


def test_the_links_work_with_a_token_and_behind_a_proxy_that_adds_a_path(stage, browser):
    [sidecar] = stage.sidecars(1, API_TOKEN_FILE=stage.file("token", f"{TOKEN}\n"))
    sidecar.token = TOKEN
    sidecar.put("../a//b", "found")
    assert Endpoint(sidecar.ip, sidecar.port).status("GET", "/?text=../a//b") == 401

    address = Proxy(stage, sidecar, PROXY_PATH).url.removeprefix("http://") + f"{PROXY_PATH}/"

    # The browser remembers the password, as if it had been typed.
    browser.open(f"http://anybody:{TOKEN}@{address}")
    browser.open(f"http://{address}")
    for label in ["../", "Overview", "../", "a/", "/", "b", "Whole value as plain text"]:
        browser.click(label)
    assert browser.texts("body") == ["found"]
