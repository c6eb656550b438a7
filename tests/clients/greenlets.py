"""A program of test_forks.py. Like `gunicorn --preload --worker-class gevent`, it forks three workers beside a live copy's greenlet.

Flags then go on and off. Each of the four processes prints what its callbacks have heard, in a few words.
"""

from gevent import monkey

monkey.patch_all()

import os
import threading

from gossip_sidecar import Client
from harness import HANG_LIMIT_SECS

WORKERS = 3
FLAGS = 200

sidecar = Client()
heard = []
errors = []
is_over = threading.Event()


def on_change(key, entry):
    heard.append((key, entry.text))
    if key == "flags/end":
        is_over.set()


def report():
    is_over.wait(HANG_LIMIT_SECS)

    # A feed may skip a value that is replaced at once, but never brings it after its successor.
    is_right = len(heard) == len(set(heard)) and list(dict(heard).values()) == ["off"] * (FLAGS + 1) and not errors
    os.write(1, b"each change once\n" if is_right else f"{errors} {heard}\n".encode())


flags = sidecar.follow("flags/", on_change, errors.append)
flags.wait()

workers = []
for worker in range(WORKERS):
    workers.append(os.fork())
    if workers[-1] == 0:
        flags.get("flags/end")  # A worker follows from its first read on.
        sidecar.put(f"started/{worker}", "")
        report()
        os._exit(0)
    sidecar.get(f"started/{worker}", wait=60)

for number in range(FLAGS):
    sidecar.put(f"flags/{number}", "on")
    sidecar.put(f"flags/{number}", "off")
sidecar.put("flags/end", "off")

report()
for pid in workers:
    os.waitpid(pid, 0)
