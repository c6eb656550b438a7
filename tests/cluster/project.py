"""The project's files, last release and documents, as the cases use them."""

import collections
import os
import re

import yaml
from harness import ROOT
from harness.pages import block, inline_code

VERSION = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[1]

Release = collections.namedtuple("Release", ["version", "commit", "binary"])

# From run.sh. None in a clone that lacks its commit.
RELEASE = Release(*os.environ["RELEASE"].split(maxsplit=2)) if os.environ.get("RELEASE") else None


def yaml_block(page, words):
    return yaml.safe_load(block(page, words))


def larger_map_patch():
    """The manual's patch, which raises the sidecar's memory limit to 64Mi."""
    [patch] = yaml_block("docs/INSTALL.md", "limits: {memory:")
    return patch


def cure(words):
    return inline_code("docs/PROBLEMS.md", words)


def commands_in_head(path):
    """The commands that a manifest's opening comment lists, including the one that creates the key."""
    return "\n".join(re.findall(r"^# {1,3}((?:head|kubectl) .*)", (ROOT / path).read_text(), re.MULTILINE))
