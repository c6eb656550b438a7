"""The released versions of the sidecar, as static release builds that are fit for comparing speed."""

import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from systems import REPO

LIST = REPO / "tests/released/run.sh"
# Not target/released: the binaries that the tests keep there are barely optimised.
CACHE = REPO / "target/released-static"


def commits() -> dict[str, str]:
    """The commit of each released version, oldest first."""
    script = LIST.read_text()
    versions = re.search(r"^versions=\((.+?)\)", script, re.MULTILINE | re.DOTALL)
    commit_of = dict(re.findall(r"\[([\d.]+)\]=([0-9a-f]+)", script))
    if not versions or set(versions[1].split()) != set(commit_of):
        raise SystemExit(f"{LIST} must list the same versions twice, as in versions=(0.1.0) and commit=([0.1.0]=4e2a918)")

    return {version: commit_of[version] for version in versions[1].split()}


def binaries() -> dict[str, pathlib.Path]:
    """The binary of each released version. One that is missing is built, and kept for the next time."""
    folder = pathlib.Path(os.environ.get("RELEASED") or CACHE).resolve()

    found = {}
    for version, commit in commits().items():
        found[version] = folder / f"gossip-sidecar-{commit}"
        if not found[version].exists():
            print(f"building {version} from {commit}", flush=True)
            build(commit, found[version])
    return found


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
