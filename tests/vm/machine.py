"""Boots the virtual machine, and reads the checks that the guest prints."""

import subprocess

from harness import ROOT

from . import SECONDS


class Machine:
    """Has these files in /bin."""

    def __init__(self, files):
        self.command = [ROOT / "tests/vm/boot.sh", *(f"-f{file}" for file in files)]

    def boot(self, *arguments):
        """The arguments are those of boot.sh, which also has the time limit."""
        command = [*self.command, *map(str, arguments)]
        print("boot.sh", *arguments)

        failed_checks = []
        with subprocess.Popen(command, stdout=subprocess.PIPE, errors="replace") as process:
            for line in process.stdout:
                print(line, end="")
                if line.startswith("not ok - "):
                    failed_checks.append(line)

        assert not failed_checks, "".join(failed_checks)
        assert process.returncode == 0, "it has not run to its end"

    def run_bad_habits(self, kernel, times_the_limit, *flags):
        guest = ["guest", "bad-habits", SECONDS, times_the_limit, *flags]
        self.boot("-k", kernel, "-t", 900 + 30 * SECONDS, "env", "HTTP_THREADS=4", *guest)
