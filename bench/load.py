"""Throughput and latency of HTTP requests, measured with wrk.

`requests` also measures values of 10 and 100 kB. For a GET of those, "nginx, file" sends a file as large as the value. For a PUT,
nginx discards the value. The sidecar's GET copies the value once, so that it can release the lock before it sends.
"""

import collections
import contextlib
import csv
import itertools
import json
import os
import subprocess

from systems import REPO, VALUE_BYTES, Processes, sidecars, start_etcd, start_http, start_nginx, start_redis, start_webdis, turns

READS, WRITES = ["GET"], ["PUT over", "PUT new"]
# `dialect` and `kinds` are those of load.lua.
Server = collections.namedtuple("Server", "name url dialect kinds", defaults=["sidecar", READS + WRITES])
RUN_NUMBERS = itertools.count()


def requests(options):
    for size in (VALUE_BYTES, 10_000, 100_000):
        small = size == VALUE_BYTES
        with Processes() as processes:
            servers = start_servers(options, processes, size)
            for server in servers:
                write_all_keys(options, server, size)
            # New keys come last, since they grow the map; large ones would exhaust the memory.
            for kind in READS + (WRITES if small else WRITES[:1]):
                for connections in options.connections if small else [16]:
                    case = f"{kind} ×{connections}" if small else f"{kind} {size // 1000} kB ×{connections}"
                    yield from compare(options, processes, servers, case, kind, size, connections)
    if not options.against and 16 in options.connections:
        yield from native_redis(options)


def start_servers(options, processes, size, busy=False):
    servers = []
    everything = size == VALUE_BYTES and not busy
    for name, binary in options.binaries.items():
        servers.append(Server(name, f"http://{sidecars(processes, binary, 1)[1][0]}:8080"))
    if options.against:
        return servers
    servers.append(Server("webdis + Redis", start_webdis(processes), "webdis"))
    if everything:
        servers.append(Server("etcd", start_etcd(processes), "etcd"))
        servers.append(Server("tiny_http", start_http(processes, [options.built / "examples/constant", "127.0.0.1:7306"], 7306)))
    # Its answer does not grow with the value, so a large GET would only repeat the small one.
    kinds = READS + WRITES if size == VALUE_BYTES else WRITES
    servers.append(Server("nginx", start_nginx(processes, 7305, "return 200 'constant';"), kinds=kinds))
    if size > VALUE_BYTES:
        processes.file("map", "x" * size)
        static = f"root {processes.folder}; open_file_cache max=1; sendfile on; tcp_nopush on;"
        servers.append(Server("nginx, file", start_nginx(processes, 7307, static), kinds=READS))
    return servers


def busy(options):
    """Each server shares one core with two processes that never sleep; wrk has another."""
    cores = os.sched_getaffinity(0)
    if len(cores) < 2:
        raise RuntimeError("this needs two cores")
    with Processes() as processes, contextlib.ExitStack() as stack:
        stack.callback(os.sched_setaffinity, 0, cores)
        os.sched_setaffinity(0, {max(cores)})
        servers = start_servers(options, processes, VALUE_BYTES, busy=True)
        os.sched_setaffinity(0, {min(cores)})
        for server in servers:
            write_all_keys(options, server, VALUE_BYTES)
        for _ in range(2):
            # With a timeout, so that even a killed run does not leave them behind.
            spin = ["taskset", "--cpu-list", str(max(cores)), "timeout", "600", "sh", "-c", "while :; do :; done"]
            neighbour = subprocess.Popen(spin)
            stack.callback(neighbour.wait)
            stack.callback(neighbour.terminate)
        for kind in ("GET", "PUT over"):
            for connections in options.connections[:2]:
                yield from compare(options, processes, servers, f"busy {kind} ×{connections}", kind, VALUE_BYTES, connections)


def compare(options, processes, servers, case, kind, size, connections):
    for server in turns(options, (server for server in servers if kind in server.kinds)):
        processes.wait_until_quiet()
        result = wrk(options, server, kind, size, connections, options.seconds)
        yield f"{case}, thousand/s", server.name, (result["requests"] - result["refused"]) * 1000 / result["us"]
        yield f"{case}, p50 ms", server.name, result["p50_us"] / 1000
        yield f"{case}, p99 ms", server.name, result["p99_us"] / 1000
        if failed := result["failed"] + result["refused"]:
            assert server.dialect != "sidecar", f"{server.name}: {failed} requests failed in {case}"
            yield f"{case}, failed requests", server.name, failed


def key_count(options, size):
    return 10 if options.smoke else min(10_000, 100_000_000 // size)


def wrk(options, server, kind, size, connections, seconds):
    command = ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "-s", REPO / "bench/load.lua", server.url, "--",
               server.dialect, kind, str(size), str(key_count(options, size)), f"{next(RUN_NUMBERS):06}"]
    return json.loads(subprocess.check_output(command, text=True, timeout=seconds + 60).splitlines()[-1])


def write_all_keys(options, server, size):
    """wrk cycles through the keys, so a run that is long enough has written all of them."""
    if server.name.startswith(("nginx", "tiny_http")):
        return
    for seconds in (1, 2, 4, 8, 16):
        if wrk(options, server, "PUT over", size, 16, seconds)["requests"] >= key_count(options, size) + 64:
            return
    raise TimeoutError(f"{server.name} is too slow to be filled")


def native_redis(options):
    """For reference: Redis without HTTP, driven by its own client."""
    with Processes() as processes:
        start_redis(processes, 7331)
        for _ in range(options.runs):
            command = f"redis-benchmark -p 7331 -c 16 -n {100 if options.smoke else 50_000} -r 10000 -d {VALUE_BYTES} -t set,get --csv"
            *_, get = csv.reader(subprocess.check_output(command.split(), text=True, timeout=60).splitlines())
            yield "GET ×16, thousand/s", "Redis, no HTTP", float(get[1]) / 1000
