"""The last release of the sidecar, as a static build that is fit for comparing speed."""

import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from systems import REPO

NAMED_IN = REPO / "tests/released/last-release.sh"
# Not target/released: the binaries that the tests keep there are barely optimised.
CACHE = REPO / "target/released-static"


def last() -> tuple[str, pathlib.Path]:
    """The version and the binary of the last release. If the binary is missing, it is built, and kept for the next time."""
    named = re.search(r"^version=(\S+)\ncommit=(\w+)$", NAMED_IN.read_text(), re.MULTILINE)
    if not named:
        raise SystemExit(f"{NAMED_IN} must name the release in a line version=VERSION, followed by a line commit=COMMIT")
    version, commit = named.groups()

    binary = pathlib.Path(os.environ.get("RELEASED") or CACHE).resolve() / f"gossip-sidecar-{commit}"
    if not binary.exists():
        print(f"building {version} from {commit}", flush=True)
        build(commit, binary)
    return version, binary


def build(commit: str, binary: pathlib.Path) -> None:
    """Builds a commit as it was released, with its own script."""
    archive = subprocess.run(["git", "archive", commit], cwd=REPO, stdout=subprocess.PIPE, check=False)
    if archive.returncode != 0:
        raise SystemExit(f"the history of this clone does not reach back to {commit}: fetch it, or name a folder in RELEASED")

    # Outside the repository, so that cargo finds none of today's configuration in a parent folder.
    with tempfile.TemporaryDirectory(prefix="gossip-bench-") as source:
        subprocess.run(["tar", "--extract", "--directory", source], input=archive.stdout, check=True)
        environment = {**os.environ, "GOSSIP_SIDECAR_COMMIT": commit}
        built = subprocess.check_output([f"{source}/.ci/static-build"], env=environment, text=True).strip()

        # An interrupted copy must not pass for a binary the next time.
        binary.parent.mkdir(parents=True, exist_ok=True)
        partial = binary.with_suffix(".partial")
        shutil.copy(built, partial)
        partial.rename(binary)


def require_static(binary: pathlib.Path) -> None:
    """Refuses the result of a plain `cargo build`: it has another allocator, and may be less optimised."""
    headers = subprocess.check_output(["readelf", "--program-headers", binary], text=True)
    if "INTERP" in headers:
        raise SystemExit(f"{binary} is not static, so the comparison would be unfair: use a binary from .ci/static-build")
