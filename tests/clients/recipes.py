"""The code of the recipes and examples, taken from their pages: against the demo, under contention, and with the programs it is for.

doc-examples.sh runs the pages' `console` blocks.

Usage: tests/clients/recipes.py BINARY    Needs the Python of `.ci/install python-clients`, and nginx, traefik and prometheus.

The last line is the verdict: "recipes: N passed, N failed".
"""

import collections
import concurrent.futures
import functools
import json
import logging
import multiprocessing
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import types
from pathlib import Path
from unittest import mock

import requests
from harness import HANG_LIMIT_SECS, ROOT
from harness.commands import attempt, run
from harness.demo import running_demo
from harness.pages import block_among
from harness.report import check, eventually, same, suite
from harness.sidecar import NET, request
from harness.stage import Stage
from harness.wait import until

sys.path.append(str(ROOT / "clients/python"))
from gossip_sidecar import Client, SidecarError

BINARY = Path(sys.argv[1]).resolve()
PAGES = ["docs/RECIPES.md", "examples/README.md"]
TEXT = "".join((ROOT / page).read_text() for page in PAGES)
PODS = [f"{NET}.{place}" for place in (1, 2, 3)]


def recipe(name, replacements=None):
    """The block that begins with the comment "# NAME", with the test's addresses and paths in place of the page's."""
    text = block_among(PAGES, f"# {name}\n")
    for old, new in (replacements or {}).items():
        assert old in text, f"{name} lacks {old}"
        text = text.replace(old, str(new))
    return text


def module(name, replacements=None):
    names = {}
    exec(recipe(name, replacements), names)  # noqa: S102 - our own document
    return names


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return str(listener.getsockname()[1])


class Group(Stage):
    """Three pods, whose applications have the program on their PATH."""

    def __init__(self):
        super().__init__(BINARY)
        (self.folder / "gossip-sidecar").symlink_to(BINARY)
        self.pods = []

    def shell(self, pod, script, *arguments, **options):
        """The arguments of subprocess for a script in the application's container of this pod."""
        variables = {"PATH": f"{self.folder}:{os.environ['PATH']}", "HOSTNAME": pod.ip, "CLIENT_BIND": pod.ip, "CLIENT_PORT": "4747"}
        return {"args": ["sh", "-c", script, "sh", *arguments], "env": variables, "cwd": self.folder, "text": True, **options}

    def run(self, pod, script):
        subprocess.run(**self.shell(pod, script), check=True, timeout=HANG_LIMIT_SECS)

    def start(self, pod, script):
        process = self.enter_context(subprocess.Popen(**self.shell(pod, script)))
        self.callback(process.terminate)
        return process

    def restart(self, pod, process, script):
        """Kills the pod's sidecar and a process beside it, and starts both again."""
        process.kill()
        process.wait()
        pod.crash()
        pod.start_again()
        return self.start(pod, script)

    def application(self, name, before_answer=lambda _: None):
        """Returns the address of a server that answers with this name. It first calls the function with the path."""

        def answer(path):
            before_answer(path)
            return name

        url, _ = self.serve_text(answer)
        return url.removeprefix("http://")


def check_demo(stage):
    """The commands that need no other program work in a reader's shell, which has only the line that the demo prints."""
    scripts = ["offer.sh", "leads.sh", "route.sh"]
    commands = re.findall(r"`((?:gossip-sidecar (?:put|del)|sh) [^`]+)`", TEXT)

    with running_demo(BINARY) as demo:
        for name in scripts:
            stage.file(name, recipe(name))

        for command in ["sh offer.sh", "sh route.sh", *commands]:
            shell = ["sh", "-c", f"{demo.export_line}\n{command.replace('send-report', 'true')}"]
            done = attempt(*shell, env={"PATH": os.environ["PATH"]}, cwd=stage.folder)
            check(done.returncode == 0, f"demo: {command}", done)

        folders = {key.partition("/")[0] for key in Client(f"http://{demo.addresses[0]}").entries("")}
        same("demo: the commands have reached its first sidecar", folders, {"files", "flags", "leader", "traefik"})


def check_openfeature(group):
    writer, reader, _ = group.pods
    same("the recipe for flags has fewer than ten lines", len(recipe("shop.py").splitlines()) < 10, True)

    page = module("shop.py", {"http://localhost:4747": reader.url})["page"]
    before = page()
    writer.put_everywhere("flags/new-shop", "on")
    same("a flag that is set on one pod changes the application on another", [before, page()], ["old shop", "new shop"])


def check_proxy_variables(group):
    """The provider reads the variables of its process, so each case is an application of its own."""
    [pod] = group.sidecars_at(["127.0.0.1"], CLIENT_PORT=free_port(), PEER_PORT=free_port())
    pod.put("flags/new-shop", "on")
    group.file("shop.py", recipe("shop.py", {"4747": pod.port}))

    # This proxy refuses every connection.
    proxy = group.enter_context(socket.socket())
    proxy.bind(("127.0.0.1", 0))
    site = {"HTTP_PROXY": f"http://127.0.0.1:{proxy.getsockname()[1]}", "NO_PROXY": "127.0.0.1,.svc"}

    def page(**variables):
        return run(sys.executable, "-Bc", "import shop; print(shop.page(), end='')", env=site | variables, cwd=group.folder)

    advised = site["NO_PROXY"] + "," + re.search(r"[Aa]dd `(\S+)` to `NO_PROXY`", (ROOT / "docs/PROBLEMS.md").read_text())[1]
    same("proxy: HTTP_PROXY turns the flag off", page(), "old shop")
    same("proxy: the page's advice turns it on", page(NO_PROXY=advised), "new shop")
    same("proxy: no_proxy overrules NO_PROXY", page(NO_PROXY=advised, no_proxy=".svc"), "old shop")
    same("proxy: so the page advises to change both", page(NO_PROXY=advised, no_proxy=advised), "new shop")


def check_cache(group):
    writer, reader, _ = group.pods
    stale = Client(reader.url).follow("stale/")
    group.callback(stale.close)
    stale.wait(HANG_LIMIT_SECS)
    cached = functools.partial(module("stale.py")["cached"], stale, {})
    prices = {"kept": 1, "product": 1}

    def change_price():
        prices["product"] += 1
        etag = Client(writer.url).put("stale/product", "1")
        return lambda: getattr(stale.entry("stale/product"), "etag", None) == etag

    def load_and_be_overtaken(name):
        price = prices[name]
        until("the invalidation", change_price())
        return price

    cached("kept", prices.get)
    prices["kept"] = 2
    same("cache: an invalidation overtakes a load", cached("product", load_and_be_overtaken), 1)
    same("cache: the next read loads again", cached("product", prices.get), 2)

    until("the invalidation", change_price())
    same("cache: also when the same value is written again", cached("product", prices.get), 3)

    reader.crash()
    change_price()
    reader.start_again()
    eventually("cache: and when that happened while the sidecar was away", lambda: cached("product", prices.get) == 4)
    same("cache: other entries stay", cached("kept", prices.get), 1)


def logins_recipe(pod):
    """The block's functions, in the application of this pod."""
    with mock.patch.dict(os.environ, GOSSIP_SIDECAR_URL=pod.url, SECRET_KEY="secret"):
        return types.SimpleNamespace(**module("logins.py"))


def error_status(function, *arguments, **options):
    try:
        function(*arguments, **options)
    except SidecarError as error:
        return error.status
    return None


def check_logins(group):
    first, second, _ = applications = [logins_recipe(pod) for pod in group.pods]

    cookie = second.log_in("alice")
    same("log-ins: all pods know the session", [it.user_of(cookie) for it in applications], ["alice"] * 3)
    same("log-ins: neither key shows the cookie", [cookie in str(it) for it in Client(group.pods[0].url).entries("").items()], [False] * 2)

    first.log_out(cookie)
    same("log-ins: all pods refuse it after the log-out", [it.user_of(cookie) for it in applications], [None] * 3)
    same("log-ins: a request without a cookie is nobody's", (first.user_of(None), first.log_out(None)), (None, None))


def check_logins_beside_dead_pod(group):
    *living, dead = group.pods
    first, second = (logins_recipe(pod) for pod in living)

    dead.crash()
    same("log-ins: a dead pod still counts as ready", error_status(Client(living[0].url).put, "probe", "1", replicas="ready"), 504)
    cookie = first.log_in("alice")
    eventually("log-ins: a log-in survives that", lambda: second.user_of(cookie))
    same("log-ins: a log-out reports it", error_status(first.log_out, cookie), 504)
    eventually("log-ins: the living pods refuse the session anyway", lambda: not second.user_of(cookie))


def sessions_after_crash(stage, **settings):
    """Two users log in, one logs out, and the only pod crashes. Returns who is logged in after its restart."""
    [pod] = stage.sidecars(1, **settings)
    logins = logins_recipe(pod)
    cookies = {user: logins.log_in(user) for user in ["stays", "leaves"]}

    def logged_in():
        return [user for user, cookie in cookies.items() if logins.user_of(cookie)]

    if "SNAPSHOT_FILE" in settings:
        pod.stop()  # A graceful stop saves the sessions.
        pod.start_again()

    logins.log_out(cookies["leaves"])
    same("log-ins: one session is left before the crash", logged_in(), ["stays"])
    pod.crash()
    pod.start_again()
    return logged_in()


def check_logins_after_crash(stage):
    same("log-ins: without snapshots, a crash logs everybody out", sessions_after_crash(stage), [])

    # With this interval, the crash comes before the next save on any machine.
    found = sessions_after_crash(stage, SNAPSHOT_FILE=stage.folder / "map", SNAPSHOT_INTERVAL="1h")
    same("log-ins: with snapshots, it undoes the last log-out", found, ["stays", "leaves"])


def offer_requests(url, all_started):
    """One worker process. Returns how many requests it has admitted, and how often another worker was first."""
    outcomes = collections.Counter()

    class CountingClient(Client):
        def put(self, *arguments, **options):
            try:
                return super().put(*arguments, **options)
            except SidecarError as error:
                outcomes["collisions"] += error.status == 412
                raise

    allow = module("limit.py")["allow"]
    sidecar = CountingClient(url)

    all_started.wait()
    with mock.patch("time.time", return_value=0):  # so that the window does not end during the test
        outcomes["admitted"] = sum(allow(sidecar, "pod-1", "search", "acme", limit=100, seconds=3600) for _ in range(100))
    return outcomes


def check_rate_limit(group):
    workers = 4
    processes = multiprocessing.get_context("fork")
    with processes.Manager() as manager, processes.Pool(workers) as pool:
        outcomes = pool.starmap(offer_requests, [(group.pods[0].url, manager.Barrier(workers))] * workers)

    total = sum(outcomes, collections.Counter())
    same("rate limit: the workers have collided", total["collisions"] > 0, True)
    same("rate limit: four processes of a pod together admit the limit", total["admitted"], 100)


def check_separate_limits(group):
    allow = functools.partial(module("limit.py")["allow"], Client(group.pods[0].url), "pod-1", limit=2, seconds=3600)

    # With the time at 0, the window's number is 0 too. So some of these would have the same key, or lie under another's prefix.
    limits = [("search", "acme/0"), ("search", "acme"), ("reset", "acme"), ("a/b", "c"), ("a", "b/c"), ("a", "b%2Fc"), ("a", 7)]
    with mock.patch("time.time", return_value=0):
        admitted = {limit: [allow(*limit) for _ in range(3)] for limit in limits}
    same("rate limit: each name and customer counts separately", admitted, {limit: [True, True, False] for limit in limits})


def check_size_of_counters(group):
    pod = group.pods[0]
    allow = module("limit.py")["allow"]
    allow(Client(pod.url), "my-shop-7d9c5b6f4d-x2x4q", "search", "customer-1234", limit=1, seconds=60)

    # A counter lives for up to two windows.
    needed = 2 * pod.stat("storeBytes")
    customers = int(re.search(r"count ([\d ]+) active customers", TEXT)[1].replace(" ", ""))
    advised = int(re.search(r"by (\d+) bytes for each\s+further", TEXT)[1])
    check(needed <= advised and 3 * customers * needed <= 8 << 20, "rate limit: the page's sizes suffice", f"{needed} bytes")


def elect(group, pods, name, wait="60s"):
    """Lets the pods contend at the same moment. Returns how many have created the key, and how many have won."""
    script = "echo; read -r go\n" + recipe("leads.sh", {"60s": wait})
    pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
    contenders = [subprocess.Popen(**group.shell(pod, script, name, **pipes)) for pod in pods]
    for contender in contenders:
        contender.stdout.readline()
    for contender in contenders:
        print("go", file=contender.stdin, flush=True)

    errors = [contender.communicate(timeout=HANG_LIMIT_SECS)[1] for contender in contenders]
    return errors.count(""), [contender.returncode for contender in contenders].count(0)


def winners_of_close_races(group, pods):
    """Holds elections until ten were so close that several pods created the key. Returns the numbers of winners that occurred."""
    results = []

    def elect_again():
        results.append(elect(group, pods, f"{len(pods)}-pods-{len(results)}"))
        return sum(creators > 1 for creators, _ in results) >= 10

    until("ten close races", elect_again)
    return {winners for _, winners in results}


def check_leader(group):
    # The third pod is not listed as serving, so the others wait for it only once it has answered them.
    for pod in group.pods:
        pod.put_everywhere("reached", pod.ip)
    same("leader: one of three pods wins each time", winners_of_close_races(group, group.pods), {1})

    *serving, dead = group.pods
    dead.crash()
    same("leader: also beside a dead pod that no longer counts as serving", winners_of_close_races(group, serving), {1})

    survivor, missed = serving
    missed.crash()
    _, winners = elect(group, [survivor], "alone", wait="100ms")
    same("leader: nobody wins while a dead pod counts as serving", winners, 0)


def check_rollout(group):
    writer, reader, _ = group.pods
    files = group.folder / "shop"
    group.run(writer, recipe("offer.sh"))
    group.start(reader, f"exec gossip-sidecar mirror files/ {files}")
    until("the file", (files / "flagd.json").exists)

    has_new_shop = module("rollout.py", {"/etc/shop": files})["has_new_shop"]

    def chosen():
        return {user for user in range(1000) if has_new_shop(f"user-{user}")}

    first = chosen()
    same("flagd: about a tenth of the users are chosen", round(len(first), -2), 100)

    group.run(writer, recipe("offer.sh", {'["on", 10], ["off", 90]': '["on", 50], ["off", 50]'}))
    eventually("flagd: a write on another pod raises that to half", lambda: round(len(chosen()), -2) == 500)
    same("flagd: the first users stay chosen", first - chosen(), set())


def prepare_nginx(group, pod, application):
    """Returns the recipe's script for the container, and a function that counts the reloads so far."""
    folder = group.folder
    replacements = {"8080": f"{pod.ip}:8080", "/run/allow": folder / "allow", "127.0.0.1:3000": application}
    temporary = "".join(f"{kind}_temp_path {folder};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    site = recipe("site.conf", replacements)
    group.file("nginx.conf", f"pid nginx.pid; error_log nginx.log; events {{}} http {{ access_log off; {temporary}\n{site} }}")

    # Stands first on the PATH, to keep nginx away from the machine's own configuration.
    group.file("nginx", f'#!/bin/sh\necho "$*" >>calls\nexec {shutil.which("nginx")} -p {folder} -c nginx.conf "$@"\n')
    (folder / "nginx").chmod(0o755)
    (folder / "calls").touch()

    # A shell cannot trap a signal that was ignored at its start, as SIGQUIT is in a background job.
    signal.signal(signal.SIGQUIT, signal.SIG_DFL)
    script = "exec 2>>container.log\n" + recipe("start.sh", {"/run/allow": folder / "allow"})
    return script, lambda: (folder / "calls").read_text().count("reload")


def nginx_status(pod, client, path="/"):
    return request((pod.ip, 8080), "GET", path, source_address=(client, 0)).status


def check_nginx(group):
    writer, reader, _ = group.pods
    office, stranger, *branches = (f"{NET}.{place}" for place in range(100, 152))
    admit, revoke = (re.search(rf"`(gossip-sidecar {verb} allow/.*?)`", TEXT)[1] for verb in ["put", "del"])
    status_for = functools.partial(nginx_status, reader)

    group.run(writer, admit.replace("192.0.2.7", office) + " --replicas all --wait 60s")
    script, reloads = prepare_nginx(group, reader, group.application("shop"))
    container = group.start(reader, script)
    until("the reload after the first sync", lambda: reloads() == 1)
    same("nginx: it admits the listed address and no other", [status_for(office), status_for(stranger)], [200, 403])

    requests.post(f"{writer.url}/map", {f"allow/{branch}.conf": f"allow {branch};" for branch in branches}).raise_for_status()
    eventually("nginx: it admits 50 more", lambda: all(status_for(branch) == 200 for branch in branches))

    reader.crash()
    group.run(writer, revoke)
    same("nginx: it keeps the list while the sidecar is away", status_for(office), 200)

    reader.start_again()
    eventually("nginx: it then refuses the address that was revoked meanwhile", lambda: status_for(office) == 403)
    same("nginx: it still admits the others", {status_for(branch) for branch in branches}, {200})
    same("nginx: one reload each for the start, the 50 keys and the revocation", reloads(), 3)

    writer.put_everywhere("allow/typo.conf", f"allow {stranger}")
    eventually("nginx: the log names an invalid value", lambda: "typo.conf" in (group.folder / "container.log").read_text())
    container.terminate()
    container.wait(HANG_LIMIT_SECS)
    group.start(reader, script)
    eventually("nginx: a restarted container serves the last good list", lambda: status_for(branches[0]) == 200)

    writer.put_everywhere("allow/typo.conf", f"allow {stranger};")
    eventually("nginx: it follows again once the value is corrected", lambda: status_for(stranger) == 200)


def check_nginx_stop(group):
    writer, reader, _ = group.pods
    client = f"{NET}.100"
    has_arrived, may_answer = threading.Event(), threading.Event()

    def hold(path):
        if path == "/slow":
            has_arrived.set()
            may_answer.wait(HANG_LIMIT_SECS)

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex((reader.ip, 8080)) == 0

    writer.put_everywhere("allow/office.conf", f"allow {client};")
    script, _ = prepare_nginx(group, reader, group.application("shop", hold))

    for stop in [signal.SIGQUIT, signal.SIGTERM]:
        has_arrived.clear()
        may_answer.clear()
        container = group.start(reader, script)
        until("nginx serves", lambda: nginx_status(reader, client) == 200)

        with concurrent.futures.ThreadPoolExecutor() as pool:
            status = pool.submit(nginx_status, reader, client, "/slow")
            has_arrived.wait(HANG_LIMIT_SECS)
            container.send_signal(stop)
            until("nginx takes no more requests", lambda: not is_listening())

            has_waited = container.poll() is None
            may_answer.set()
            found = has_waited, status.result(), container.wait(HANG_LIMIT_SECS)
        same(f"nginx: after {stop.name} it finishes its request, and the container ends", found, (True, 200, 0))


def check_prometheus(group):
    writer, reader, _ = group.pods
    address, files = f"{reader.ip}:9090", group.folder / "shop"
    group.file("prometheus.yaml", recipe("prometheus.yaml", {"/etc/shop": files}))
    script = "exec 2>>mirror.log\n" + recipe("rules.sh", {"/etc/shop": files, "localhost:9090": address})

    def add_rule(name):
        writer.put_everywhere(f"files/rules/{name}.yaml", f"groups: [{{name: {name}, rules: [{{record: {name}, expr: '1'}}]}}]")

    def has_rules(*names):
        status, body = request((reader.ip, 9090), "GET", "/api/v1/rules")
        return status == 200 and sorted(it["name"] for it in json.loads(body)["data"]["groups"]) == list(names)

    mirror = group.start(reader, script)
    group.start(reader, f"exec prometheus --config.file=prometheus.yaml --storage.tsdb.path=data --web.listen-address={address} "
                "--web.enable-lifecycle 2>prometheus.log")
    until("Prometheus has started", has_rules)
    add_rule("first")
    eventually("Prometheus: it loads a rule that another pod has written", lambda: has_rules("first"))

    group.restart(reader, mirror, script)
    add_rule("second")
    group.run(writer, "gossip-sidecar del files/rules/first.yaml")
    eventually("Prometheus: it follows through a restart of mirror and sidecar", lambda: has_rules("second"))

    writer.put_everywhere("files/rules/typo.yaml", "groups: 7")
    eventually("Prometheus: the mirror logs its refusal", lambda: "failed to reload" in (group.folder / "mirror.log").read_text())


def check_traefik_with_files(group):
    writer, reader, _ = group.pods
    script = "exec gossip-sidecar mirror files/ shop"

    def add_route(name):
        routers = f"http: {{routers: {{{name}: {{rule: Path(`/{name}`), service: ping@internal}}}}}}"
        writer.put_everywhere(f"files/routes/{name}.yaml", routers)

    def serves(*names):
        routes = ["first", "second", "third"]
        return all(request((reader.ip, 8080), "GET", f"/{it}").status == (200 if it in names else 404) for it in routes)

    add_route("first")
    mirror = group.start(reader, script)
    until("the file", (group.folder / "shop/routes/first.yaml").exists)
    group.start(reader, f"exec traefik --global.checkNewVersion=false --entryPoints.web.address={reader.ip}:8080 --ping.manualRouting "
                "--providers.file.directory=shop/routes --providers.providersThrottleDuration=1ms >traefik.log")
    until("Traefik has started", lambda: serves("first"))
    add_route("second")
    eventually("Traefik: it follows a subfolder of a mirror", lambda: serves("first", "second"))

    group.restart(reader, mirror, script)
    group.run(writer, "gossip-sidecar del --prefix files/")
    eventually("Traefik: also through a restart of mirror and sidecar", serves)
    add_route("third")
    eventually("Traefik: and after the subfolder was empty", lambda: serves("third"))


def check_traefik(group):
    writer, reader, _ = group.pods
    log = group.folder / "traefik.log"

    def route_to(name):
        group.run(writer, recipe("route.sh", {"10.0.0.17:9000": group.application(name)}))

    def response():
        return request((reader.ip, 8080), "GET", "/")

    # Traefik would otherwise ask its makers for a newer version, and pause for 2 s after each change.
    static = recipe("traefik.yaml", {"localhost": reader.ip, "providers:": "providers:\n  providersThrottleDuration: 1ms"})
    static += f"global: {{checkNewVersion: false}}\nentryPoints: {{web: {{address: '{reader.ip}:8080'}}}}\n"
    group.file("traefik.yaml", static)

    route_to("blue")
    group.start(reader, f"exec traefik --configFile=traefik.yaml >{log}")
    eventually("Traefik: it routes as the key says", lambda: response().body == b"blue")

    route_to("green")
    eventually("Traefik: it follows a write on another pod", lambda: response().body == b"green")

    log_length = len(log.read_text())
    group.run(writer, "gossip-sidecar del traefik")
    until("Traefik misses the key", lambda: "code: 404" in log.read_text()[log_length:])
    same("Traefik: it keeps the routes of a deleted key", response().body, b"green")

    writer.put_everywhere("traefik", "{}")
    eventually("Traefik: {} removes them", lambda: response().status == 404)


def each_in_a_new_group(*tests, **settings):
    for test in tests:
        with Group() as group:
            group.pods = group.sidecars_at(PODS, **settings)
            test(group)


logging.disable()
with suite("recipes"), Stage(BINARY) as stage:
    # The rate limit is first, since it forks, and the others leave threads behind.
    each_in_a_new_group(check_rate_limit, check_separate_limits, check_size_of_counters)
    each_in_a_new_group(check_openfeature, check_proxy_variables, check_cache, check_rollout)
    each_in_a_new_group(check_nginx, check_nginx_stop, check_prometheus, check_traefik, check_traefik_with_files)
    each_in_a_new_group(check_leader, READY_DNS_NAME=",".join(PODS[:2]))

    each_in_a_new_group(check_logins, check_logins_beside_dead_pod, READY_DNS_NAME=",".join(PODS))
    check_logins_after_crash(stage)
    check_demo(stage)
