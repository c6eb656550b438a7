"""Compilers and linters. They need the user's home and proxy, and have no time limit, since they run at the lowest priority."""

import subprocess

from harness import BUILD_ENVIRONMENT, ROOT, TARGET
from harness.commands import output_of


def attempt_tool(*command, cwd=ROOT, **variables):
    environment = BUILD_ENVIRONMENT | {"CARGO_TARGET_DIR": str(TARGET)} | variables
    return subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, check=False)


def run_tool(*command, **options):
    """The output of a tool that must succeed."""
    return output_of(attempt_tool(*command, **options))
