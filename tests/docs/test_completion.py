"""docs/completion.bash in zsh, by its bashcompinit: in an interactive shell, with a key that is pressed."""

import os

import pytest
from harness import BINARY, ROOT
from harness.commands import run

# Types its first argument and a tab, and succeeds once the shell shows its second argument.
PRESS_TAB = r"""
zmodload zsh/zpty
zpty shell zsh -f -i
zpty -w shell "autoload -U +X compinit bashcompinit && compinit -D -u && bashcompinit && source $COMPLETION; echo re''ady"
zpty -r -m shell shown '*ready*'
zpty -w -n shell "$1"$'\t'
zpty -r -m shell shown "*$2*" && print -r -- "$shown"
"""


@pytest.mark.needs("zsh")
@pytest.mark.parametrize(
    ("typed", "completed"),
    [
        pytest.param("gossip-sidecar wat", "gossip-sidecar watch", id="a command"),
        pytest.param("gossip-sidecar put k v --rep", "--replicas", id="an option"),
        pytest.param("gossip-sidecar get flags/n", "flags/new-shop", id="a key"),
    ],
)
def test_zsh_completes(stage, tmp_path, typed, completed):
    [sidecar] = stage.sidecars(1)
    sidecar.put("flags/new-shop", "on")
    (tmp_path / "gossip-sidecar").symlink_to(BINARY)

    environment = os.environ | {
        "PATH": f"{tmp_path}:{os.environ['PATH']}",
        "COMPLETION": ROOT / "docs/completion.bash",
        "CLIENT_BIND": sidecar.ip,
        "CLIENT_PORT": sidecar.port,
    }
    assert completed in run("zsh", "-f", stage.file("press.zsh", PRESS_TAB), typed, completed, env=environment)
