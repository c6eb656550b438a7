"""The image archives of a release, imported as K3s and MicroK8s import them: with containerd."""

import re
import subprocess
import sys

from harness import ROOT
from harness.commands import attempt, run
from harness.wait import until

ARCHITECTURES = ["amd64", "arm64", "armv7"]


def pack(folder, version):
    """An import runs nothing, so any bytes serve as the binaries."""
    for architecture in ARCHITECTURES:
        (folder / f"gossip-sidecar-{version}-{architecture}").write_text(architecture)
    (folder / "dependencies").write_text(f"pkg:generic/gossip-sidecar@{version}\n")

    run(sys.executable, "-B", ROOT / ".ci/images.py", folder, version, "0000000", "1800000000", "", *ARCHITECTURES)


def start_containerd(stage):
    """Returns the command of its client. This containerd shares nothing with that of the docker engine."""
    address = stage.folder / "socket"
    configuration = f"""
        version = 2
        root = "{stage.folder}/root"
        state = "{stage.folder}/state"
        disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
        grpc.address = "{address}"
    """

    log = stage.folder / "log"
    with log.open("w") as output:
        stage.spawn(["containerd", "--config", stage.file("containerd.toml", configuration)], stdout=output, stderr=subprocess.STDOUT)

    client = ["ctr", "--address", address]
    until("containerd answers", lambda: address.exists() and attempt(*client, "version").returncode == 0, log.read_text)
    return client


def test_archives_import_with_their_name(stage):
    """Under any other name, the kubelet would try to pull the image."""
    version = re.search(r"^ *image: gossip-sidecar:(\S+)", (ROOT / "k8s-deploy.yaml").read_text(), re.MULTILINE)[1]

    pack(stage.folder, version)
    client = start_containerd(stage)

    for archive in [*ARCHITECTURES, "oci"]:
        images = [*client, "--namespace", archive, "images"]
        run(*images, "import", "--all-platforms", "--no-unpack", stage.folder / f"gossip-sidecar-{version}-{archive}.tar")

        names = run(*images, "list", "--quiet").split()
        assert names == [f"docker.io/library/gossip-sidecar:{version}"], archive
