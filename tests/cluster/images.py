"""Makes the images that the manifests name, as archives that each node imports. Nothing is pulled."""

import hashlib
import json
import re
import shutil
import tarfile
import tempfile
from pathlib import Path

from harness.commands import attempt, run

from .project import VERSION

SCRIPTS = Path(__file__).resolve().parent / "images"
ARCHIVES = Path("/var/lib/cluster/images")
REGISTRY = "registry.example.com"


def write_layer(archive, files):
    """A file with several paths is stored once. Every node imports every image, and BusyBox has eight paths in each."""
    first_paths = {}

    with tarfile.open(archive, "w", dereference=True) as layer:
        for path, source in files.items():
            if source in first_paths:
                link = tarfile.TarInfo(path.lstrip("/"))
                link.type, link.linkname = tarfile.SYMTYPE, first_paths[source]
                layer.addfile(link)
            else:
                layer.add(source, path)
                first_paths[source] = path


def make(names, files, entrypoint, user="0"):
    """Makes an image of files, given by their path in it, in the form that `docker save` writes."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        write_layer(folder / "layer.tar", files)

        digest = hashlib.sha256((folder / "layer.tar").read_bytes()).hexdigest()
        config = {
            "os": "linux",
            "architecture": "amd64",
            "config": {"User": user, "Env": ["PATH=/bin"], "Entrypoint": entrypoint},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        }
        (folder / "config.json").write_text(json.dumps(config))
        (folder / "manifest.json").write_text(json.dumps([{"Config": "config.json", "RepoTags": names, "Layers": ["layer.tar"]}]))

        archive = ARCHIVES / (re.sub(r"\W", "-", names[0]) + ".tar")
        run("tar", "--create", f"--file={archive}", "manifest.json", "config.json", "layer.tar", cwd=folder)


def with_libraries(path, program):
    """A program's files: itself at this path, and its shared libraries, if it has any, at theirs."""
    libraries = re.findall(r"(/\S+) \(0x", attempt("ldd", program).stdout)
    return {path: program} | {library: library for library in libraries}


def make_sidecar(version, binary, program="gossip-sidecar"):
    names = [f"{program}:{version}", f"{REGISTRY}/{program}:{version}"]
    make(names, with_libraries("/gossip-sidecar", binary), ["/gossip-sidecar"], user="65532:65532")


def make_all(binary, release):
    ARCHIVES.mkdir()

    make_sidecar(VERSION, binary)
    if Path(f"{binary}-minimal").exists():
        make_sidecar(VERSION, f"{binary}-minimal", "gossip-sidecar-minimal")
    if release:
        make_sidecar(release.version, release.binary)

    shell = {f"/bin/{tool}": shutil.which("busybox") for tool in ["sh", "sleep", "cut", "tr", "nc", "wget", "mv", "date"]}
    make(["pause:1"], shell, ["sleep", "inf"], user="65535")
    make(["mesh:1"], shell | {"/mesh": SCRIPTS / "mesh.sh"} | with_libraries("/sbin/ip", shutil.which("ip")), ["/mesh"])

    # The examples' applications, and the placeholder of k8s-deploy.yaml.
    names = [f"{REGISTRY}/{name}" for name in ["my-shop:7", "my-queue:3", "my-agent:3"]] + ["registry.k8s.io/pause:3.10"]
    files = {"/application": SCRIPTS / "application.sh", "/migrate": SCRIPTS / "migrate.sh", "/client": binary}
    make(names, shell | files, ["/application"])
