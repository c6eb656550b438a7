"""Commands that end by themselves. The options are those of subprocess."""

import subprocess

from . import BUILD_ENVIRONMENT, HANG_LIMIT_SECS, ROOT


def attempt(*command, text=True, **options):
    """Runs a command that may fail."""
    return subprocess.run(command, capture_output=True, text=text, timeout=HANG_LIMIT_SECS, check=False, **options)


def output_of(done):
    assert done.returncode == 0, f"{' '.join(map(str, done.args))}: exit code {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def run(*command, **options):
    """The output of a command that must succeed."""
    return output_of(attempt(*command, **options))


def attempt_tool(*command, cwd=ROOT, **variables):
    """Runs a compiler or a linter. It has the user's home and proxy, and no time limit, since it may run at the lowest priority."""
    environment = BUILD_ENVIRONMENT | variables
    return subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, check=False)


def run_tool(*command, **options):
    """The output of such a tool, which must succeed."""
    return output_of(attempt_tool(*command, **options))
