"""What tests/scripts/page.sh does in the browser. A tour that finds a fault ends with a failed assertion.

Usage: page-tours.py TOUR URL FOLDER    URL is that of a sidecar, and FOLDER takes the screenshots.
"""

import json
import sys
import urllib.parse

from browser import Browser
from harness.proxy import Proxy
from harness.report import assert_same
from harness.sidecar import Endpoint
from harness.stage import Stage

TOUR, URL, SHOTS = sys.argv[1:]
DESKTOP_PX, PHONE_PX, PICTURE_PX = 1400, 360, 860
TOKEN = "the-token-of-the-page"
SIDECAR = Endpoint(*URL.removeprefix("http://").split(":"), token=TOKEN)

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


def picture(browser):
    """The front page down to its peers, for the README."""
    browser.emulate(PICTURE_PX, "light")
    browser.open(URL)
    assert_same(browser.texts("h2"), ["Folders and keys", "Latest writes", "Peers", "Propagation delay"])

    height = browser.evaluate("Math.round([...document.querySelectorAll('h2')].pop().getBoundingClientRect().top)")
    browser.screenshot(f"{SHOTS}/page.png", height)


def links(browser):
    browser.open(URL)
    browser.click("config/")
    browser.click("shop")
    value = SIDECAR.get("/map/config/shop").decode()
    assert_same(browser.texts("pre"), [json.dumps(json.loads(value), indent=2)])

    browser.click("Whole value as plain text")
    assert_same(browser.texts("body"), [value])

    browser.open(f"{URL}/?key=config/shop")
    browser.click("config/")
    browser.evaluate("document.querySelector('input').value = 'flags/d'")
    browser.click("Search by prefix")
    assert_same(browser.texts(".name"), ["flags/dark-mode"])

    browser.click("Overview")
    assert_same(browser.evaluate("location.href"), f"{URL}/")


def markup(browser):
    def assert_harmless():
        assert_same(browser.texts("script, img"), [])
        assert_same(browser.evaluate("document.title"), "pod-1")

    for text in HOSTILE:
        SIDECAR.put(f"hostile/{text}", f"\n{text}")
    browser.open(URL)
    assert_harmless()

    for text in HOSTILE:
        browser.open(f"{URL}/?folder=hostile/")
        # The slash of an end tag makes a folder.
        *folders, name = text.split("/")
        for label in [*(f"{folder}/" for folder in folders), name]:
            assert_harmless()
            browser.click(label)

        assert_harmless()
        assert_same(browser.texts("pre"), [f"\n{text}"])
        assert_same("".join(browser.texts("nav > *")[2:]), f"hostile/{text}")

        browser.click("Whole value as plain text")
        assert_same(browser.texts("script, img"), [])

        browser.open(f"{URL}/?prefix={urllib.parse.quote(f'hostile/{text}')}")
        assert_harmless()
        assert_same(browser.evaluate("document.querySelector('input').value"), f"hostile/{text}")


def policy(browser):
    """Shows that a script would be noticed, and that the page's policy alone would stop it."""
    header = SIDECAR.request("GET", "/").headers["Content-Security-Policy"]

    for head, title in [("", "owned"), (f'<meta http-equiv=Content-Security-Policy content="{header}">', "mine")]:
        browser.open("data:text/html," + urllib.parse.quote(f"{head}<title>mine</title>{SCRIPT}"))
        assert_same(browser.evaluate("document.title"), title)


def reloading(browser):
    browser.open(URL)
    for value in ["first", "second"]:
        SIDECAR.put("reloaded", value)
        while value not in browser.texts(".value"):
            browser.load("Runtime.evaluate", expression="")


def widths(browser):
    SIDECAR.put(LONG_KEY, "x" * 100_000)
    SIDECAR.put("cache/thumbnail", b"\x89PNG\r\n\x1a\n" + bytes(range(256)) * 4)
    SIDECAR.put("a-long-key-without-any-slash-" * 4, "v")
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
                browser.open(f"{URL}/{query}")
                assert_same((name, browser.evaluate("document.documentElement.scrollWidth")), (name, width))
                assert_same(browser.evaluate(BROKEN_NAMES), [])
                assert_same(browser.evaluate("getComputedStyle(document.body).backgroundColor"), paper)
                browser.screenshot(f"{SHOTS}/{name}-{scheme}-{width}.png")

    browser.open(URL)
    assert_same(browser.evaluate(END_OF_WIDE_LABEL), ">10 s")

    # With a worse style, the same questions find both faults.
    browser.open(f"{URL}/?key={LONG_KEY}")
    browser.evaluate("document.querySelector('style').append('nav > * { white-space: normal; word-break: break-all } dl { width: 40em }')")
    assert browser.evaluate(BROKEN_NAMES) and browser.evaluate("document.documentElement.scrollWidth") > PHONE_PX


def proxy(browser):
    """With a sidecar that wants a token."""
    SIDECAR.put("../a//b", "found")
    assert_same(Endpoint(SIDECAR.ip, SIDECAR.port).status("GET", "/?text=../a//b"), 401)

    address = Proxy(stage, SIDECAR, PROXY_PATH).url.removeprefix("http://") + f"{PROXY_PATH}/"

    # The browser remembers the password, as if it had been typed.
    browser.open(f"http://anybody:{TOKEN}@{address}")
    browser.open(f"http://{address}")
    for label in ["../", "Overview", "../", "a/", "/", "b", "Whole value as plain text"]:
        browser.click(label)
    assert_same(browser.texts("body"), ["found"])


with Stage() as stage:
    tours = {tour.__name__: tour for tour in [picture, links, markup, policy, reloading, widths, proxy]}
    tours[TOUR](Browser(stage))
