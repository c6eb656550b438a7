"""The code of the recipes and examples, taken from their pages: against the demo, under contention, and with the programs it is for.

tests/docs runs the pages' `console` blocks.
"""

import concurrent.futures
import functools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import threading
import types
from unittest import mock

import pytest
import requests
from harness import BINARY, HANG_LIMIT_SECS, ROOT
from harness.commands import run
from harness.demo import running_demo
from harness.sidecar import NET, new_ip, request
from harness.wait import until

from .python_client import Client, SidecarError
from .recipes import PAGES, module, recipe

TEXT = "".join((ROOT / page).read_text() for page in PAGES)


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return str(listener.getsockname()[1])


class Group:
    """Three pods, whose applications have the program on their PATH. With a count, DNS lists so many as ready."""

    def __init__(self, stage, ready_count=None):
        self.stage = stage
        self.folder = stage.folder
        (self.folder / "gossip-sidecar").symlink_to(BINARY)

        ips = [new_ip() for _ in range(3)]
        settings = {"READY_DNS_NAME": ",".join(ips[:ready_count])} if ready_count else {}
        self.pods = stage.sidecars_at(ips, **settings)

    def shell(self, pod, script, *arguments, **options):
        """The arguments of subprocess for a script in the application's container of this pod."""
        variables = {"PATH": f"{self.folder}:{os.environ['PATH']}", "HOSTNAME": pod.ip, "CLIENT_BIND": pod.ip, "CLIENT_PORT": "4747"}

        # A shell cannot trap a signal that was ignored at its start, as SIGQUIT is in a background job.
        command = ["env", "--default-signal=QUIT", "sh", "-c", script, "sh", *arguments]
        return {"args": command, "env": variables, "cwd": self.folder, "text": True, **options}

    def run(self, pod, script):
        subprocess.run(**self.shell(pod, script), check=True, timeout=HANG_LIMIT_SECS)

    def start(self, pod, script):
        process = self.stage.enter_context(subprocess.Popen(**self.shell(pod, script)))
        self.stage.callback(process.terminate)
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

        url, _ = self.stage.serve_text(answer)
        return url.removeprefix("http://")


@pytest.fixture
def group(stage):
    return Group(stage)


def let_go_at_once(processes):
    """Each prints a line when it is ready, and then waits for one."""
    for process in processes:
        process.stdout.readline()
    for process in processes:
        print("go", file=process.stdin, flush=True)


def test_the_commands_work_with_the_demo(stage):
    """The commands that need no other program work in a reader's shell, which has only the line that the demo prints."""
    scripts = ["offer.sh", "leads.sh", "route.sh"]
    commands = re.findall(r"`((?:gossip-sidecar (?:put|del)|sh) [^`]+)`", TEXT)

    with running_demo(BINARY) as demo:
        for name in scripts:
            stage.file(name, recipe(name))

        for command in ["sh offer.sh", "sh route.sh", *commands]:
            shell = ["sh", "-c", f"{demo.export_line}\n{command.replace('send-report', 'true')}"]
            run(*shell, env={"PATH": os.environ["PATH"]}, cwd=stage.folder)

        folders = {key.partition("/")[0] for key in Client(f"http://{demo.addresses[0]}").entries("")}
        assert folders == {"files", "flags", "leader", "traefik"}, "the commands have reached its first sidecar"


@pytest.mark.usefixtures("own_providers")
def test_a_flag_that_is_set_on_one_pod_changes_the_application_on_another(group):
    writer, reader, _ = group.pods
    assert len(recipe("shop.py").splitlines()) < 10

    page = module("shop.py", {"http://localhost:4747": reader.url})["page"]
    before = page()
    writer.put_everywhere("flags/new-shop", "on")
    assert [before, page()] == ["old shop", "new shop"]


def test_the_advice_on_proxy_variables_turns_the_flag_on(stage):
    """The provider reads the variables of its process, so each case is an application of its own."""
    [pod] = stage.sidecars_at(["127.0.0.1"], CLIENT_PORT=free_port(), PEER_PORT=free_port())
    pod.put("flags/new-shop", "on")
    stage.file("shop.py", recipe("shop.py", {"4747": pod.port}))

    # This proxy refuses every connection.
    proxy = stage.enter_context(socket.socket())
    proxy.bind(("127.0.0.1", 0))
    site = {"HTTP_PROXY": f"http://127.0.0.1:{proxy.getsockname()[1]}", "NO_PROXY": "127.0.0.1,.svc"}

    def page(**variables):
        return run(sys.executable, "-Bc", "import shop; print(shop.page(), end='')", env=site | variables, cwd=stage.folder)

    advised = site["NO_PROXY"] + "," + re.search(r"[Aa]dd `(\S+)` to `NO_PROXY`", (ROOT / "docs/PROBLEMS.md").read_text())[1]
    assert page() == "old shop", "HTTP_PROXY turns the flag off"
    assert page(NO_PROXY=advised) == "new shop", "the page's advice turns it on"
    assert page(NO_PROXY=advised, no_proxy=".svc") == "old shop", "no_proxy overrules NO_PROXY"
    assert page(NO_PROXY=advised, no_proxy=advised) == "new shop", "so the page advises to change both"


def test_the_cache_misses_no_invalidation(stage, group):
    writer, reader, _ = group.pods
    stale = Client(reader.url).follow("stale/")
    stage.callback(stale.close)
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
    assert cached("product", load_and_be_overtaken) == 1, "an invalidation overtakes a load"
    assert cached("product", prices.get) == 2, "the next read loads again"

    until("the invalidation", change_price())
    assert cached("product", prices.get) == 3, "also when the same value is written again"

    reader.crash()
    change_price()
    reader.start_again()
    until("and when that happened while the sidecar was away", lambda: cached("product", prices.get) == 4)
    assert cached("kept", prices.get) == 1, "other entries stay"


def logins_recipe(pod):
    """The block's functions, in the application of this pod."""
    with mock.patch.dict(os.environ, GOSSIP_SIDECAR_URL=pod.url, SECRET_KEY="secret"):
        return types.SimpleNamespace(**module("logins.py"))


def test_all_pods_know_of_logins_and_logouts(stage):
    group = Group(stage, ready_count=3)
    first, second, _ = applications = [logins_recipe(pod) for pod in group.pods]

    cookie = second.log_in("alice")
    assert [it.user_of(cookie) for it in applications] == ["alice"] * 3, "all pods know the session"
    assert [cookie in str(it) for it in Client(group.pods[0].url).entries("").items()] == [False] * 2, "neither key shows the cookie"

    first.log_out(cookie)
    assert [it.user_of(cookie) for it in applications] == [None] * 3, "all pods refuse it after the log-out"
    assert (first.user_of(None), first.log_out(None)) == (None, None), "a request without a cookie is nobody's"


def test_beside_a_dead_pod_a_login_works_and_a_logout_reports_it(stage):
    *living, dead = Group(stage, ready_count=3).pods
    first, second = (logins_recipe(pod) for pod in living)

    dead.crash()
    with pytest.raises(SidecarError) as failure:
        Client(living[0].url).put("probe", "1", replicas="ready")
    assert failure.value.status == 504, "a dead pod still counts as ready"

    cookie = first.log_in("alice")
    until("a log-in survives that", lambda: second.user_of(cookie))

    with pytest.raises(SidecarError) as failure:
        first.log_out(cookie)
    assert failure.value.status == 504
    until("the living pods refuse the session anyway", lambda: not second.user_of(cookie))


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
    assert logged_in() == ["stays"], "one session is left before the crash"
    pod.crash()
    pod.start_again()
    return logged_in()


def test_without_snapshots_a_crash_logs_everybody_out(stage):
    assert sessions_after_crash(stage) == []


def test_with_snapshots_a_crash_undoes_the_last_logout(stage):
    # With this interval, the crash comes before the next save on any machine.
    assert sessions_after_crash(stage, SNAPSHOT_FILE=stage.folder / "map", SNAPSHOT_INTERVAL="1h") == ["stays", "leaves"]


def test_four_processes_of_a_pod_together_admit_the_rate_limit(stage, group):
    command = [sys.executable, "-m", "clients.limited_worker", group.pods[0].url]
    workers = [stage.spawn(command, cwd=ROOT / "tests", stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) for _ in range(4)]
    let_go_at_once(workers)

    admitted, collisions = zip(*(map(int, worker.communicate(timeout=HANG_LIMIT_SECS)[0].split()) for worker in workers), strict=True)
    assert sum(collisions) > 0
    assert sum(admitted) == 100


def test_each_name_and_customer_has_a_rate_limit_of_its_own(group):
    allow = functools.partial(module("limit.py")["allow"], Client(group.pods[0].url), "pod-1", limit=2, seconds=3600)

    # With the time at 0, the window's number is 0 too. So some of these would have the same key, or lie under another's prefix.
    limits = [("search", "acme/0"), ("search", "acme"), ("reset", "acme"), ("a/b", "c"), ("a", "b/c"), ("a", "b%2Fc"), ("a", 7)]
    with mock.patch("time.time", return_value=0):
        admitted = {limit: [allow(*limit) for _ in range(3)] for limit in limits}
    assert admitted == {limit: [True, True, False] for limit in limits}


def test_the_pages_sizes_suffice_for_the_rate_limit(group):
    pod = group.pods[0]
    allow = module("limit.py")["allow"]
    allow(Client(pod.url), "my-shop-7d9c5b6f4d-x2x4q", "search", "customer-1234", limit=1, seconds=60)

    # A counter lives for up to two windows.
    needed = 2 * pod.stat("storeBytes")
    customers = int(re.search(r"count ([\d ]+) active customers", TEXT)[1].replace(" ", ""))
    advised = int(re.search(r"by (\d+) bytes for each\s+further", TEXT)[1])
    assert needed <= advised
    assert 3 * customers * needed <= 8 << 20


def elect(group, pods, name, wait="60s"):
    """Lets the pods contend at the same moment. Returns how many have created the key, and how many have won."""
    script = "echo; read -r go\n" + recipe("leads.sh", {"60s": wait})
    pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
    contenders = [subprocess.Popen(**group.shell(pod, script, name, **pipes)) for pod in pods]
    let_go_at_once(contenders)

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


def test_an_election_has_at_most_one_leader(stage):
    group = Group(stage, ready_count=2)

    # The third pod is not listed as serving, so the others wait for it only once it has answered them.
    for pod in group.pods:
        pod.put_everywhere("reached", pod.ip)
    assert winners_of_close_races(group, group.pods) == {1}, "one of three pods wins each time"

    *serving, dead = group.pods
    dead.crash()
    assert winners_of_close_races(group, serving) == {1}, "also beside a dead pod that no longer counts as serving"

    survivor, missed = serving
    missed.crash()
    _, winners = elect(group, [survivor], "alone", wait="100ms")
    assert winners == 0, "nobody wins while a dead pod counts as serving"


@pytest.mark.usefixtures("own_providers")
def test_flagd_widens_a_rollout(group):
    writer, reader, _ = group.pods
    files = group.folder / "shop"
    group.run(writer, recipe("offer.sh"))
    group.start(reader, f"exec gossip-sidecar mirror files/ {files}")
    until("the file", (files / "flagd.json").exists)

    has_new_shop = module("rollout.py", {"/etc/shop": files})["has_new_shop"]

    def chosen():
        return {user for user in range(1000) if has_new_shop(f"user-{user}")}

    first = chosen()
    assert round(len(first), -2) == 100, "about a tenth of the users are chosen"

    group.run(writer, recipe("offer.sh", {'["on", 10], ["off", 90]': '["on", 50], ["off", 50]'}))
    until("a write on another pod raises that to half", lambda: round(len(chosen()), -2) == 500)
    assert first - chosen() == set(), "the first users stay chosen"


def prepare_nginx(group, pod, application):
    """Returns the recipe's script for the container, and a function that counts the reloads so far."""
    folder = group.folder
    replacements = {"8080": f"{pod.ip}:8080", "/run/allow": folder / "allow", "127.0.0.1:3000": application}
    temporary = "".join(f"{kind}_temp_path {folder};" for kind in ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"])
    site = recipe("site.conf", replacements)
    group.stage.file("nginx.conf", f"pid nginx.pid; error_log nginx.log; events {{}} http {{ access_log off; {temporary}\n{site} }}")

    # Stands first on the PATH, to keep nginx away from the machine's own configuration.
    group.stage.file("nginx", f'#!/bin/sh\necho "$*" >>calls\nexec {shutil.which("nginx")} -p {folder} -c nginx.conf "$@"\n')
    (folder / "nginx").chmod(0o755)
    (folder / "calls").touch()

    script = "exec 2>>container.log\n" + recipe("start.sh", {"/run/allow": folder / "allow"})
    return script, lambda: (folder / "calls").read_text().count("reload")


def nginx_status(pod, client, path="/"):
    return request((pod.ip, 8080), "GET", path, source_address=(client, 0)).status


@pytest.mark.needs("nginx")
def test_nginx_follows_a_list_of_addresses(group):
    writer, reader, _ = group.pods
    office, stranger, *branches = (f"{NET}.{place}" for place in range(100, 152))
    admit, revoke = (re.search(rf"`(gossip-sidecar {verb} allow/.*?)`", TEXT)[1] for verb in ["put", "del"])
    status_for = functools.partial(nginx_status, reader)

    group.run(writer, admit.replace("192.0.2.7", office) + " --replicas all --wait 60s")
    script, reloads = prepare_nginx(group, reader, group.application("shop"))
    container = group.start(reader, script)
    until("the reload after the first sync", lambda: reloads() == 1)
    assert [status_for(office), status_for(stranger)] == [200, 403], "it admits the listed address and no other"

    requests.post(f"{writer.url}/map", {f"allow/{branch}.conf": f"allow {branch};" for branch in branches}).raise_for_status()
    until("it admits 50 more", lambda: all(status_for(branch) == 200 for branch in branches))

    reader.crash()
    group.run(writer, revoke)
    assert status_for(office) == 200, "it keeps the list while the sidecar is away"

    reader.start_again()
    until("it then refuses the address that was revoked meanwhile", lambda: status_for(office) == 403)
    assert {status_for(branch) for branch in branches} == {200}, "it still admits the others"
    assert reloads() == 3, "one reload each for the start, the 50 keys and the revocation"

    writer.put_everywhere("allow/typo.conf", f"allow {stranger}")
    until("the log names an invalid value", lambda: "typo.conf" in (group.folder / "container.log").read_text())
    container.terminate()
    container.wait(HANG_LIMIT_SECS)
    group.start(reader, script)
    until("a restarted container serves the last good list", lambda: status_for(branches[0]) == 200)

    writer.put_everywhere("allow/typo.conf", f"allow {stranger};")
    until("it follows again once the value is corrected", lambda: status_for(stranger) == 200)


@pytest.mark.needs("nginx")
@pytest.mark.parametrize("stop", [signal.SIGQUIT, signal.SIGTERM], ids=lambda it: it.name)
def test_nginx_finishes_its_request_before_the_container_ends(group, stop):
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

    container = group.start(reader, script)
    until("nginx serves", lambda: nginx_status(reader, client) == 200)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        status = pool.submit(nginx_status, reader, client, "/slow")
        has_arrived.wait(HANG_LIMIT_SECS)
        container.send_signal(stop)
        until("nginx takes no more requests", lambda: not is_listening())

        has_waited = container.poll() is None
        may_answer.set()

    assert has_waited
    assert status.result() == 200
    assert container.wait(HANG_LIMIT_SECS) == 0


@pytest.mark.needs("prometheus")
def test_prometheus_follows_its_rules(group):
    writer, reader, _ = group.pods
    address, files = f"{reader.ip}:9090", group.folder / "shop"
    group.stage.file("prometheus.yaml", recipe("prometheus.yaml", {"/etc/shop": files}))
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
    until("it loads a rule that another pod has written", lambda: has_rules("first"))

    group.restart(reader, mirror, script)
    add_rule("second")
    group.run(writer, "gossip-sidecar del files/rules/first.yaml")
    until("it follows through a restart of mirror and sidecar", lambda: has_rules("second"))

    writer.put_everywhere("files/rules/typo.yaml", "groups: 7")
    until("the mirror logs its refusal", lambda: "failed to reload" in (group.folder / "mirror.log").read_text())


@pytest.mark.needs("traefik")
def test_traefik_follows_a_mirrors_files(group):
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
    until("it follows a subfolder of a mirror", lambda: serves("first", "second"))

    group.restart(reader, mirror, script)
    group.run(writer, "gossip-sidecar del --prefix files/")
    until("also through a restart of mirror and sidecar", serves)
    add_route("third")
    until("and after the subfolder was empty", lambda: serves("third"))


@pytest.mark.needs("traefik")
def test_traefik_follows_a_key(group):
    writer, reader, _ = group.pods
    log = group.folder / "traefik.log"

    def route_to(name):
        group.run(writer, recipe("route.sh", {"10.0.0.17:9000": group.application(name)}))

    def response():
        return request((reader.ip, 8080), "GET", "/")

    # Traefik would otherwise ask its makers for a newer version, and pause for 2 s after each change.
    static = recipe("traefik.yaml", {"localhost": reader.ip, "providers:": "providers:\n  providersThrottleDuration: 1ms"})
    static += f"global: {{checkNewVersion: false}}\nentryPoints: {{web: {{address: '{reader.ip}:8080'}}}}\n"
    group.stage.file("traefik.yaml", static)

    route_to("blue")
    group.start(reader, f"exec traefik --configFile=traefik.yaml >{log}")
    until("it routes as the key says", lambda: response().body == b"blue")

    route_to("green")
    until("it follows a write on another pod", lambda: response().body == b"green")

    log_length = len(log.read_text())
    group.run(writer, "gossip-sidecar del traefik")
    until("Traefik misses the key", lambda: "code: 404" in log.read_text()[log_length:])
    assert response().body == b"green", "it keeps the routes of a deleted key"

    writer.put_everywhere("traefik", "{}")
    until("{} removes them", lambda: response().status == 404)
