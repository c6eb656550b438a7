"""A single node with a SNAPSHOT_FILE, so that all it has comes from the files."""

import os
import re

from .sidecar import run, start_on


class LoneNode:
    """Each start is that of a new process, perhaps of another binary. The commands are those of the running binary."""

    def __init__(self, stage, cluster):
        self.stage = stage
        self.snapshot = stage.folder / "map"
        self.journal = stage.folder / "map.journal"
        self.settings = {"SNAPSHOT_FILE": str(self.snapshot), "CLUSTER": cluster, "MY_POD_NAME": "pod-1"}
        self.settings |= {"READY_TIMEOUT": "3s", "DRAIN_TIMEOUT": "1s"}

    def start(self, binary):
        self.binary = binary
        self.sidecar = start_on(self.stage, binary, 1, self.settings)
        self.sidecar.wait_until_ready()

    def stop(self):
        code, _, log = self.sidecar.stop()
        assert code == 0, log

    def ask(self, *words, stdin=b""):
        code, output, complaint = run(self.binary, [*words, "--server", f"{self.sidecar.ip}:8081"], stdin=stdin)
        assert code == 0, complaint
        return output

    def value(self, key):
        """None if the key is absent."""
        response = self.sidecar.request("GET", f"/map/{key}")
        assert response.status in (200, 404), response
        return response.body if response.status == 200 else None

    def write_all_kinds(self, prefix, largest_bytes):
        self.ask("put", f"{prefix}/bytes", stdin=os.urandom(largest_bytes))
        self.ask("put", f"{prefix}/clé", "two\nlines")
        self.ask("put", f"{prefix}/empty", "")
        self.ask("put", f"{prefix}/expiring", "v", "--ttl", "1h")
        self.ask("put", f"{prefix}/deleted", "v")
        self.ask("del", f"{prefix}/deleted")

        assert len(self.ask("list", f"{prefix}/").splitlines()) == 4

    def contents(self):
        """The digest covers tombstones too."""
        listing = self.ask("list", "--values", "--json")

        # The time that a value has left differs from one reading to the next. The name of the writer's pod is not stored.
        listing = re.sub(rb'(?<="ttlMs":)\d+', b"N", listing)
        listing = re.sub(rb'"pod":"[^"]*",(?="origin")', b"", listing)
        return self.sidecar.stats()["digest"], listing.splitlines()

    def check_restored(self, prefix, contents):
        assert self.sidecar.stat("nSnapshotsRejected") == 0, f"{prefix}: its file is accepted"
        assert self.contents() == contents, f"{prefix}: all values, versions and tombstones are back"
        assert "Ttl" in self.sidecar.request("HEAD", f"/map/{prefix}/expiring").headers, f"{prefix}: the value with a ttl still expires"
