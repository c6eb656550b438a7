"""The settings of the program, as `help settings` lists them."""

import re

from .commands import run


def all_settings(binary):
    """The default of each setting, by name. It may be empty."""
    return dict(re.findall(r"^  ([A-Z_]+)=(\S*)$", run(binary, "help", "settings"), re.MULTILINE))


def written_defaults(binary):
    """The same, without the settings whose default is empty."""
    return {name: default for name, default in all_settings(binary).items() if default}
