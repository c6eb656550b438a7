"""The manual's two applications, as a user would paste them, and its figures."""

import http.cookies
import re
import sys
from pathlib import Path
from urllib.parse import urlencode

from harness import ROOT
from harness.pages import block
from harness.sidecar import new_ip, request
from harness.wait import until

from .actors import DAY, HOUR, SHOP_PORT, Browser, log_in
from .stores import HERE, for_stores, link_node_modules

PAGE = "clients/README.md"
ANN = {"name": "ann", "password": "right"}

# The example has only the pages that concern the store.
FLASK_SERVER = """
from flask import session
from serving import serve
from shop import app

app.add_url_rule("/", "home", lambda: "Log out" if "user_id" in session else "Log in")
serve(app)
"""


class Customer:
    def __init__(self, cookies=None):
        self.cookies = dict(cookies or {})

    def ask(self, ip, method, target, form=None):
        headers = {"Cookie": "; ".join(map("=".join, self.cookies.items())), "Content-Type": "application/x-www-form-urlencoded"}
        response = request((ip, SHOP_PORT), method, target, urlencode(form or {}), headers)
        for line in response.headers.get_all("Set-Cookie", []):
            self.cookies |= {name: it.coded_value for name, it in http.cookies.SimpleCookie(line.partition(";")[0]).items()}
        return response

    def home_page(self, ip):
        return self.ask(ip, "GET", "/").body.decode()

    def is_logged_in(self, ip):
        return "Log out" in Customer(self.cookies).home_page(ip)


def start_in_two_pods(stage, command, variables):
    """Returns the addresses."""
    ips = []
    for pod in stage.two_pods(2, {}, {}):
        ip = new_ip()
        own = {"IP": ip, "HOST": ip, "PORT": str(SHOP_PORT), "GOSSIP_SIDECAR_URL": pod.url, "SECRET_KEY": "secret", "SECRETS": "secret"}
        with (stage.folder / f"{ip}.log").open("w") as log:
            stage.spawn(command, env=variables | own, cwd=stage.folder, stdout=log, stderr=log)
        until("the example answers", lambda ip=ip: Customer().ask(ip, "GET", "/").status, (stage.folder / f"{ip}.log").read_text)
        ips.append(ip)
    return ips


def check_repeated_logout(stage, customer, here, there):
    thief = Customer(customer.cookies)
    with stage.network.cut():
        for _ in range(2):
            response = customer.ask(here, "POST", "/logout")
            assert (response.status, b"not confirmed" in response.body, customer.cookies) == (503, True, thief.cookies)

    until("the logout succeeds", lambda: customer.ask(here, "POST", "/logout").status == 302)
    assert [thief.is_logged_in(ip) for ip in [there, here]] == [False, False]


@for_stores("Flask")
def test_the_manuals_flask_shop_works(stage):
    stage.file("shop.py", block(PAGE, "# shop.py"))
    stage.file("users.py", 'def check_password(form): return form["password"] == "right" and form["name"]')
    variables = stage.store.variables | {"PYTHONPATH": f"{stage.store.variables['PYTHONPATH']}:{HERE}/shops"}
    here, there = start_in_two_pods(stage, [sys.executable, stage.file("server.py", FLASK_SERVER)], variables)

    phone, laptop, bob = Customer(), Customer(), Customer()
    assert phone.ask(here, "POST", "/login", ANN | {"password": "wrong"}).status == 401
    for customer, form in [(phone, ANN), (laptop, ANN), (bob, ANN | {"name": "bob"})]:
        customer.ask(here, "POST", "/login", form)
        assert customer.is_logged_in(there)

    assert phone.ask(here, "POST", "/logout-everywhere").status == 302
    assert [it.is_logged_in(there) for it in [phone, laptop, bob]] == [False, False, True]
    check_repeated_logout(stage, bob, here, there)

    phone.ask(here, "POST", "/login", ANN)
    with stage.network.cut():
        response = phone.ask(here, "POST", "/logout-everywhere")
    assert (response.status, b"may still be logged in" in response.body) == (503, True)


@for_stores("Express")
def test_the_manuals_express_shop_works(stage):
    node, shop, *_ = stage.store.command
    stage.file("users.mjs", 'export const checkPassword = (form) => (form.password === "right" ? form.name : null);')
    (stage.folder / "node_modules").mkdir()
    (stage.folder / "node_modules/gossip-sidecar").symlink_to(Path(shop).parent / "node_modules/gossip-sidecar")
    link_node_modules(stage.folder, "express", "express-session", "passport")
    here, there = start_in_two_pods(stage, [node, stage.file("shop.mjs", block(PAGE, "// shop.mjs"))], stage.store.variables)

    ann = Customer()
    token = re.search('name="token" value="(.*?)"', ann.home_page(here))[1]
    for form, status in [(ANN, 403), (ANN | {"token": token, "password": "wrong"}, 401), (ANN | {"token": token}, 302)]:
        assert ann.ask(there, "POST", "/login", form).status == status
    assert ann.is_logged_in(here)

    assert ann.home_page(here).startswith("The shop")
    stage.pods[1].put("flags/new-shop", "on")
    until("the flag is on", lambda: ann.home_page(here).startswith("The new shop"))
    check_repeated_logout(stage, ann, here, there)


def rounded_down(number):
    """To two digits, as the manual writes it."""
    unit = 10 ** max(len(str(int(number))) - 2, 0)
    return f"{int(number // unit * unit):,}".replace(",", " ")


@for_stores("Django")
def test_the_manual_has_the_room_that_sessions_take(stage):
    shop = stage.one_shop()

    def bytes_of(action):
        before = shop.sidecar.stat("storeBytes")
        action()
        return shop.sidecar.stat("storeBytes") - before

    login_bytes = bytes_of(lambda: log_in(shop))
    lease_secs, data_secs = shop.ttls_of_login()
    lease_bytes = bytes_of(lambda: shop.sidecar.put("x" * len(shop.keys_of_login()[0]), "", "ttl=1h"))

    # With its name, this is as long as a token of Flask-WTF.
    crawler_bytes = round(bytes_of(lambda: Browser().do(shop, "/visit?cart=" + "x" * 46)), -1)
    [crawler_secs] = [entry["ttlMs"] / 1000 for key, entry in shop.entries().items() if "/new/" in key]

    def login_byte_days(lease_secs, data_secs):
        return (lease_bytes * lease_secs + (login_bytes - lease_bytes) * data_secs) / DAY

    page = " ".join((ROOT / "docs/RECIPES.md").read_text().split())
    assert f"A login takes {login_bytes} bytes, and a crawler's request about {crawler_bytes} bytes" in page, (login_bytes, crawler_bytes)
    assert f"logins a day that last {round(data_secs / DAY)} days | or 8 hours" in page

    loads = [login_byte_days(lease_secs, data_secs), login_byte_days(DAY, 8 * HOUR), crawler_bytes * crawler_secs]
    for mebibytes in [8, 24, 56]:
        row = " | ".join([f"{mebibytes} MiB", *(rounded_down(mebibytes * 2**20 / load) for load in loads)])
        assert f"| {row} |" in page, row
