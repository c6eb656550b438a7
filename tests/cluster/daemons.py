"""A program that runs in the background, and that a case can kill and start again."""

import subprocess
from pathlib import Path

from .waits import until

LOGS = Path("/var/log/cluster")


class Daemon:
    def __init__(self, name, *command):
        self.name = name
        self.command = command
        self.log = LOGS / f"{name}.log"
        self.process = None

    @property
    def is_running(self):
        return self.process is not None and self.process.poll() is None

    def start(self):
        if self.is_running:
            return

        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self):
        if self.is_running:
            self.process.kill()
            self.process.wait()

    def await_start(self, has_started):
        """Fails at once if the program exits."""

        def condition():
            assert self.is_running, "\n".join([f"{self.name} has exited", *self.log.read_text().splitlines()[-10:]])
            return has_started()

        until(f"{self.name} to start", condition)
