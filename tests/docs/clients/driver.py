"""Lets test_scenarios.py use client.py. `Driver` in actors.py describes the lines that this reads and writes."""

import json
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from gossip_sidecar import DEFAULT_ADDRESS, Client, SidecarError


def show_entry(entry):
    return entry and {"hex": entry.value.hex(), "etag": entry.etag}


def show_entries(entries):
    return {key: show_entry(entry) for key, entry in entries.items()}


def show_error(error):
    return {"status": error.status or 0, "reason": error.reason} if isinstance(error, SidecarError) else {"status": 0, "reason": str(error)}


def message_of(slip):
    try:
        slip()
    except (TypeError, ValueError) as error:
        return str(error)
    return "no error"


async def async_callback(*_):
    pass


class Calls:
    def __init__(self):
        self.changes = []
        self.errors = []
        self.may_go_on = threading.Event()

    def default_address(self):
        return DEFAULT_ADDRESS

    def connect(self, address, token, **options):
        self.client = Client(address, token, **options)

    def print_client(self):
        return f"{self.client!r} {vars(self.client)} {vars(self.copy)}"

    def get(self, key, **options):
        return self.client.get(key, **options)

    def entry(self, key):
        return show_entry(self.client.entry(key))

    def entries(self, key):
        return show_entries(self.client.entries(key))

    def put(self, key, hex, **options):
        return self.client.put(key, bytes.fromhex(hex), **options)

    def delete(self, key, **options):
        return self.client.delete(key, **options)

    def get_many(self, keys):
        return self.client.get_many(keys)

    def entries_of(self, keys):
        return show_entries(self.client.entries_of(keys))

    def put_many(self, pairs, **options):
        return self.client.put_many({key: bytes.fromhex(hex) for key, hex in pairs}, **options)

    def delete_many(self, keys, **options):
        return self.client.delete_many(keys, **options)

    def delete_prefix(self, key, **options):
        return self.client.delete_prefix(key, **options)

    def put_at_once(self, keys):
        with ThreadPoolExecutor(len(keys)) as pool:
            return list(pool.map(lambda key: self.client.put(key, key), keys))

    def get_at_once(self, keys):
        with ThreadPoolExecutor(len(keys)) as pool:
            return list(pool.map(self.client.get, keys))

    def put_after_pause(self, key, until_file):
        print("paused", file=sys.stderr, flush=True)
        while not Path(until_file).exists():
            time.sleep(0.01)
        return self.client.put(key, key)

    def idioms(self, key):
        return {
            "a bytearray as a key": self.client.get(bytearray(key.encode())) == "yes",
            "a UUID as a prefix": list(self.client.entries(uuid.UUID(key))) == [key],
        }

    def slips(self):
        slips = [
            ("ifAbsent", lambda: self.client.put("bans/7", "new", ifAbsent=True)),
            ("None", lambda: self.client.put(None, "new")),
            ("True", lambda: self.client.delete(True)),
            ("None", lambda: self.client.entries(None)),
            ("list of keys", lambda: self.client.delete_many("bans/7")),
            ("list of keys", lambda: self.client.get_many("bans/7")),
            ("str or bytes", lambda: self.client.put_many({"bans/7": 1})),
            ("None", lambda: self.client.delete_prefix(None)),
            ("None", lambda: self.client.follow(None)),
            ("async", lambda: self.client.follow("bans/", async_callback)),
            ("async", lambda: self.client.follow("bans/", on_error=async_callback)),
            ("function", lambda: self.client.follow("bans/", "off")),
            ("prefix", lambda: self.copy.get(7)),
            ("('bans/7',)", lambda: self.copy.get(("bans/7",))),
            ("timeout", lambda: Client(timeout=0)),
        ]
        return [[word, message_of(slip)] for word, slip in slips]

    def follow(self, key, throws=False, logs=False, hangs=False):
        def on_change(key, entry):
            self.changes.append([key, show_entry(entry)])
            if hangs:
                self.may_go_on.wait()
            if throws:
                raise TypeError("the application's own bug")

        def on_error(error):
            self.errors.append(show_error(error))
            if throws:
                raise TypeError("another bug")

        self.copy = self.client.follow(key, on_change, None if logs else on_error)

    def end_hanging(self):
        self.may_go_on.set()

    def copy_wait(self, wait):
        self.copy.wait(wait)

    def copy_get(self, key):
        return self.copy.get(key)

    def copy_entries(self):
        return show_entries(self.copy.entries())

    def copy_state(self):
        return {"status": self.copy.status.value, "changes": self.changes, "errors": self.errors}

    def copy_close(self):
        self.copy.close()


calls = Calls()
for line in sys.stdin:
    arguments = json.loads(line)
    try:
        answer = {"result": getattr(calls, arguments.pop("call"))(**arguments)}
    except SidecarError as error:
        answer = {"error": show_error(error)}
    print(json.dumps(answer), flush=True)
