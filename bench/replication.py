"""How fast writes reach other nodes, in real and in simulated clusters."""

import concurrent.futures
import functools
import os
import random
import re
import subprocess
import sys
import time

from systems import (REPO, Connection, Processes, ask_redis, fill, fill_redis, is_ready, new_addresses, redis_command, sidecars,
                     start_redis, start_sidecar, turns, wait_until)


def example(options, name, *arguments):
    # A first node whose peer does not exist yet would wait for 10 s.
    return subprocess.check_output([options.built / "examples" / name, *map(str, arguments)], text=True, timeout=1800,
                                   env={**os.environ, "READY_TIMEOUT": "2s"})


def numbers(pattern, text):
    """The numbers that stand for each # in the pattern."""
    return [float(number) for number in re.search(pattern.replace("#", r"([\d.]+)"), text).groups()]


def propagation(options):
    rates, seconds = ([200], 1) if options.smoke else ([10, 200, 1000], 5)
    for name, binary in options.binaries.items():
        table = example(options, "cluster", "--table", seconds, *(f"--table-rate={rate}" for rate in rates), "--binary", binary)
        for line in table.splitlines()[2:]:
            pods, system = re.match(r"(\d+) × (\D+?) +\d", line).groups()
            for rate, cell in zip(rates, re.findall(r"([\d.]+)/([\d.]+)", line), strict=True):
                for unit, value in zip(["p50 ms", "p99 ms"], cell):
                    yield f"{pods} pods, {rate:,} writes/s: {unit}", system.replace("sidecar", name), float(value)
        nodes, writes = (3, 5) if options.smoke else (100, 50)
        output = example(options, "cluster", "--nodes", nodes, "--writes", writes, "--gap-ms", 50, "--binary", binary)
        yield f"one write to {nodes} processes on this machine, p99 ms", name, *numbers("p99 # ms", output)


def newcomer(options):
    """A new node fetches a large map, while a client keeps writing to the donor."""
    keys = range(1_000 if options.smoke else 1_000_000)
    with Processes() as processes, concurrent.futures.ThreadPoolExecutor() as pool:
        donors = {name: sidecar_donor(processes, binary, keys) for name, binary in options.binaries.items()}
        donors["Redis"] = redis_donor(processes, keys)
        for name, (join, write) in turns(options, donors.items()):
            processes.wait_until_quiet()
            began, writes = time.perf_counter(), []
            joined = pool.submit(join)
            while not joined.done():
                write_began = time.perf_counter()
                write()
                writes.append(time.perf_counter() - write_began)
                time.sleep(0.001)
            yield f"newcomer fetches {len(keys):,} keys, s", name, time.perf_counter() - began
            yield "writes to its donor, p99 ms", name, sorted(writes)[len(writes) * 99 // 100] * 1000
            processes.stop(joined.result())


def sidecar_donor(processes, binary, keys):
    """Returns two functions: one starts a newcomer and waits until it has everything, the other writes to the donor."""
    donor, new = ips = new_addresses(2)
    start_sidecar(processes, binary, donor, ips, ready_timeout="100ms")
    wait_until("the donor is ready", lambda: is_ready(donor))
    fill(donor, keys)

    def join():
        process = start_sidecar(processes, binary, new, ips)
        wait_until("the newcomer is ready", lambda: is_ready(new), pause_s=0.01)
        return process

    return join, functools.partial(Connection((donor, 8080)).http, "PUT", "/map/probe", b"x")


def redis_donor(processes, keys):
    start_redis(processes, 7316)
    fill_redis(7316, keys)

    def has_everything():
        answer = ask_redis(7317, "DBSIZE")  # An error while it loads.
        return answer.startswith(b":") and int(answer[1:]) >= len(keys)

    def join():
        process = processes.start(redis_command(processes, 7317, "--replicaof", "127.0.0.1", "7316"))
        wait_until("the replica has everything", has_everything, pause_s=0.01)
        return process

    return join, functools.partial(Connection(("127.0.0.1", 7316)).redis, "SET", "probe", "x")


def features(options):
    """Encryption, feeds, and the rate limiter from the recipes."""
    for name, binary in options.binaries.items():
        output = example(options, "cluster", "--encrypted", 1, "--binary", binary)
        yield "fetching 10,000 keys, time encrypted ÷ plain", name, *numbers("without the start: -?#", output)
        output = example(options, "cluster", "--feeds", 20, "--seconds", 1 if options.smoke else 4, "--binary", binary)
        yield "a record's arrival to its event in 20 feeds, p99 ms", name, *numbers("p99 #,", output)
        with Processes() as processes, concurrent.futures.ProcessPoolExecutor(3) as pool:
            _, ips = sidecars(processes, binary, 3)
            for offered in (200, 1_000):
                first = int(time.time()) + 1
                windows = range(first, first + (1 if options.smoke else 5))
                admitted = pool.map(functools.partial(offer, offered / len(ips), windows), ips)
                yield f"rate limit of 100/s on 3 pods, offered {offered:,}/s: most admitted", name, max(map(sum, zip(*admitted)))


def offer(rate, windows, ip):
    """Calls the recipe's limiter at random moments; returns how many calls it admitted in each second."""
    sys.path.append(str(REPO / "clients/python"))
    from gossip_sidecar import Client

    sidecar = Client(f"http://{ip}:8080")
    recipe = {}
    exec(re.search(r"# limit\.py\n(.*?)```", (REPO / "examples/README.md").read_text(), re.DOTALL)[1], recipe)
    admitted, due = [0] * len(windows), windows[0]
    while True:
        due += random.expovariate(rate)
        time.sleep(max(0, due - time.time()))
        if (second := int(time.time())) not in windows:
            return admitted
        admitted[second - windows[0]] += recipe["allow"](sidecar, ip, "api", "acme", limit=100, seconds=1)


def simulated(options):
    """Runs this checkout's core on a virtual clock, whichever binary was given."""
    runs = {25: 100, 100: 100, 1_000: 5, 3_000: 1}
    for conditions, arguments, sizes in [
            ("healthy", "", [100, 1_000, 3_000]),
            ("10 % dead addresses", "--dead 0.1", [100, 1_000]),
            ("30 % of exchanges fail", "--fail 0.3", [100, 1_000]),
            ("100 ms one way", "--one-way-ms 100", [25]),
            ("periodic rounds only", "--eager off", [100, 1_000])]:
        for nodes in [10] if options.smoke else sizes:
            output = example(options, "simulate", "--nodes", nodes, "--runs", runs.get(nodes, 1), "--seconds", 1, *arguments.split())
            yield f"{conditions}, p99 ms", f"{nodes:,} nodes", 1000 * numbers("seconds to all nodes +# +# +#", output)[2]
            if not arguments:
                yield "bytes per write and node", f"{nodes:,} nodes", *numbers("bytes an update and node +#", output)
