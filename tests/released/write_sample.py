"""Writes the sample of a new release into samples/. In the project's folder:

    TEST_BINARY=RELEASED-BINARY PYTHONPATH=tests target/tools/python/bin/python -B -m released.write_sample
"""

import subprocess
import tempfile
from pathlib import Path

from harness import BINARY
from harness.commands import run

from .sample_kinds import SAMPLES, kinds_of


def main():
    version = run(BINARY, "--version").split()[1]
    kinds = kinds_of(version)

    with tempfile.TemporaryDirectory() as top:
        for kind in kinds:
            folder = Path(top, kind.folder)
            folder.mkdir()
            kind.write(folder, *kind.arguments)

        with (SAMPLES / f"{version}.tar.gz").open("xb") as sample:
            folders = [kind.folder for kind in kinds]
            subprocess.run(["tar", "--create", "--gzip", "--numeric-owner", "--directory", top, *folders], stdout=sample, check=True)


if __name__ == "__main__":
    main()
