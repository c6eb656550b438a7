"""Keeps the logs of all containers, which the kubelet deletes with their pods."""

import contextlib
import threading
import time
from pathlib import Path

from .daemons import LOGS

# Each node's /var/log, where its kubelet writes pods/NAMESPACE_POD_UID/CONTAINER/RESTARTS.log.
LIVE = Path("/var/log/nodes")
LINK_INTERVAL_SECS = 0.2


def link_new_logs():
    """A hard link sees all that is still written, and outlives the deletion."""
    with contextlib.suppress(FileNotFoundError):
        for log in LIVE.glob("*/pods/*/*/*.log"):
            namespace, pod, uid = log.parent.parent.name.split("_")
            link = LOGS / namespace / f"{pod}_{uid}_{log.parent.name}_{log.name}"
            if not link.exists():
                link.parent.mkdir(exist_ok=True)
                link.hardlink_to(log)


def keep():
    def forever():
        while True:
            link_new_logs()
            time.sleep(LINK_INTERVAL_SECS)

    threading.Thread(target=forever, daemon=True).start()


def lines(namespace, pod="*"):
    """All complete lines that the containers of a namespace have printed, without the runtime's time, stream and tag."""
    texts = [log.read_text() for log in sorted((LOGS / namespace).glob(f"{pod}_*.log"))]
    return [line.split(" ", 3)[3] for text in texts for line in text.split("\n")[:-1]]
