"""What the programs are built from."""

import collections
import json
import re
import tomllib
from pathlib import Path

import pytest
from harness import ROOT
from harness.commands import run_tool

Crate = collections.namedtuple("Crate", ["name", "version", "licence"])


def crates(*options):
    """The crates that are linked, or run during the build."""
    tree = run_tool("cargo", "tree", "--locked", "--edges=normal,build", "--prefix=none", "--format={p}|{l}", *options)
    found = {Crate(*re.fullmatch(r"(\S+) v(\S+).*\|(.*)", line.removesuffix(" (*)")).groups()) for line in tree.splitlines()}
    return {crate for crate in found if crate.name != "gossip-sidecar"}


@pytest.fixture(scope="module")
def linked():
    """A name occurs once for each version."""
    names = [crate.name for crate in crates("--target=x86_64-unknown-linux-musl", "--edges=normal")]
    assert len(names) > 20, "cargo tree lists too little"
    return names


@pytest.fixture(scope="module")
def audit():
    return (ROOT / "docs/internals/AUDIT.md").read_text()


def is_permissive(licence):
    """Whether it only asks to be named. Of what is joined by AND all parts count. Of what is joined by OR one is enough."""
    return all(re.search(r"(^|[ (/])(MIT|Apache-2\.0|BSD-3-Clause|Unicode-3\.0)($|[ )/])", part) for part in licence.split(" AND "))


@pytest.mark.parametrize("licence", ["GPL-3.0-only", "MIT AND GPL-3.0-only", "(MIT OR Apache-2.0) AND GPL-3.0-only"])
def test_a_licence_that_asks_for_more_is_found(licence):
    assert not is_permissive(licence)


def test_all_licences_are_permissive():
    assert [crate for crate in crates("--target=all") if not is_permissive(crate.licence)] == []


def test_the_sidecar_has_no_tiny_http():
    assert "tiny_http" not in {crate.name for crate in crates("--no-default-features")}


def test_each_crate_has_one_version(linked):
    assert {name for name in linked if linked.count(name) > 1} == set()


def test_all_crates_come_from_crates_io():
    packages = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    assert {it["source"] for it in packages if "source" in it} == {"registry+https://github.com/rust-lang/crates.io-index"}


def test_the_audit_lists_every_crate(linked, audit):
    assert [name for name in linked if not re.search(rf"^\|.*`{name}`.*\|.*\|.*\|.*\|$", audit, re.MULTILINE)] == []


def test_the_audit_lists_nothing_else(linked, audit):
    table = re.search(r"^\| crate .*\n(.+\n)*", audit, re.MULTILINE)[0]
    first_column = " ".join(re.findall(r"^\| (`[^|]*) \|", table, re.MULTILINE))
    assert set(re.findall(r"[^`, ]+", first_column)) <= set(linked)


def test_poly1305_knows_the_flag_that_it_is_given():
    """A crate ignores a flag that it has renamed, and Poly1305 has renamed its flag before."""
    packages = json.loads(run_tool("cargo", "metadata", "--locked", "--format-version=1"))["packages"]
    (manifest,) = (Path(it["manifest_path"]) for it in packages if it["name"] == "poly1305")
    name, value = re.search(r'^rustflags = .*--cfg=(.*)=(".*")', (ROOT / ".cargo/config.toml").read_text(), re.MULTILINE).groups()

    assert any(f"{name} = {value}" in file.read_text() for file in manifest.parent.glob("src/**/*.rs"))
