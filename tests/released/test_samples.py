"""A new binary opens the files that each release has stored. They are kept in samples/, so this needs no build of those releases."""

import pytest
from harness.commands import run

from .sample_kinds import SAMPLES, kinds_of

VERSIONS = sorted(it.name.removesuffix(".tar.gz") for it in SAMPLES.glob("*.tar.gz"))
CASES = [pytest.param(version, kind, id=f"{version}-{kind.folder}") for version in VERSIONS for kind in kinds_of(version)]


@pytest.mark.parametrize(("version", "kind"), CASES)
def test_a_stored_sample_opens(tmp_path, version, kind):
    run("tar", "--extract", "--touch", "--no-same-owner", "--file", SAMPLES / f"{version}.tar.gz", "--directory", tmp_path)

    kind.check(tmp_path / kind.folder, *kind.arguments)
