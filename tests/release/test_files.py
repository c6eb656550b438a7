"""The files of a release: their sizes, the images by `docker load`, and the same bytes when they are built and packed again."""

import filecmp
import json
import re
import shutil
import tarfile
import time
from pathlib import Path

import pytest
from harness import BUILD_ENVIRONMENT, ROOT
from harness.commands import attempt, run, run_tool

from .building import ARCHITECTURES, MINIMAL, SIDECAR, VERSION

# The budget binds the images of .ci/release alone. Dockerfile.scratch compiles with rustup's standard library, which is larger.
LIMIT_BYTES = {SIDECAR: 2_810_000, MINIMAL: 1_570_000}

each_program = pytest.mark.parametrize("program", [SIDECAR, MINIMAL], ids=["sidecar", "minimal"])
each_architecture = pytest.mark.parametrize("architecture", ARCHITECTURES)


def git(*arguments):
    return run_tool("git", *arguments).strip()


def json_in(archive, name):
    with tarfile.open(archive) as files:
        return json.load(files.extractfile(name))


def test_the_checksums_are_right(release):
    run("sha256sum", "--check", "--quiet", "SHA256SUMS", cwd=release)


# --- the binaries ---


@each_architecture
@each_program
def test_a_binary_is_within_its_budget(release, program, architecture):
    assert (release / f"{program}-{architecture}").stat().st_size <= LIMIT_BYTES[program]


@pytest.mark.parametrize("architecture", ["arm64", "armv7"])
@each_program
def test_a_binary_runs_on_a_kernel_with_pages_of_64_kib(release, program, architecture):
    headers = run("readelf", "--program-headers", "--wide", release / f"{program}-{architecture}")
    segments = re.findall(r"^ *LOAD +(\S+) +(\S+)", headers, re.MULTILINE)

    # A segment can be mapped with a page size if its address and its offset in the file differ by a multiple of that size.
    assert {(int(address, 16) - int(offset, 16)) % 65536 for offset, address in segments} == {0}


@each_architecture
@each_program
def test_a_binary_says_where_a_panic_began(release, program, architecture):
    # The core does not log, so only the location of a panic can name one of its files.
    location = re.search(rb"src/core/[a-z_/]+\.rs", (release / f"{program}-{architecture}").read_bytes())
    assert location


@each_architecture
@each_program
def test_a_binary_names_no_folder_of_its_builder(release, program, architecture):
    sysroot = run_tool("rustc", "--print", "sysroot").strip()
    cargo_home = BUILD_ENVIRONMENT.get("CARGO_HOME") or f"{BUILD_ENVIRONMENT['HOME']}/.cargo"
    binary = (release / f"{program}-{architecture}").read_bytes()

    assert [folder for folder in [sysroot, cargo_home] if folder.encode() in binary] == []


def test_only_the_minimal_program_has_tiny_http(release):
    files = [file for pattern in ["*.spdx.json", "*.licences.txt", "*-amd64"] for file in release.glob(pattern)]
    with_tiny_http = [file.name for file in files if b"tiny_http" in file.read_bytes()]

    assert with_tiny_http == [f"{MINIMAL}.spdx.json", f"{MINIMAL}.licences.txt", f"{MINIMAL}-amd64"]


# --- the same bytes again ---


def test_the_binary_is_the_same_when_it_is_built_in_another_folder(release, stage):
    run_tool("bash", "-o", "pipefail", "-c", 'git ls-files -z | tar --create --null --files-from - | tar --extract -C "$0"', stage.folder)
    commit = git("describe", "--always", "--dirty", "--exclude", "*")

    binary = Path(run_tool(stage.folder / ".ci/static-build", GOSSIP_SIDECAR_COMMIT=commit).strip())
    assert filecmp.cmp(release / f"{SIDECAR}-amd64", binary, shallow=False)


def test_the_archives_are_the_same_when_they_are_packed_again(release, tmp_path):
    for architecture in ARCHITECTURES:
        shutil.copy(release / f"{SIDECAR}-{architecture}", tmp_path)
    shutil.copy(release / f"{SIDECAR}.dependencies", tmp_path / "dependencies")

    # Otherwise a time stamp in whole seconds might be the same by chance.
    time.sleep(1)

    commit, date = git("rev-parse", "HEAD"), git("show", "--no-patch", "--format=%ct", "HEAD")
    run_tool("python3", ".ci/images.py", tmp_path, VERSION, commit, date, BUILD_ENVIRONMENT.get("SOURCE_URL", ""), *ARCHITECTURES)

    for name in [*(f"{SIDECAR}-{kind}.tar" for kind in [*ARCHITECTURES, "oci"]), f"{SIDECAR}.spdx.json"]:
        assert filecmp.cmp(release / name, tmp_path / name, shallow=False), name


# --- the images, and the bill of materials ---


@each_architecture
def test_an_image_has_the_name_that_the_manifests_ask_for(release, architecture):
    wanted = re.findall(r"^ *image: (gossip-sidecar:.*)", (ROOT / "k8s-deploy.yaml").read_text(), re.MULTILINE)
    assert json_in(release / f"{SIDECAR}-{architecture}.tar", "manifest.json")[0]["RepoTags"] == wanted


def test_the_bill_of_materials_has_valid_ids_and_names_the_libraries_besides_the_crates(release):
    packages = json.loads((release / f"{SIDECAR}.spdx.json").read_text())["packages"]

    ids = [package["SPDXID"] for package in packages]
    assert len(ids) == len(set(ids)), "two packages have one id"
    assert [it for it in ids if not re.fullmatch(r"SPDXRef-[A-Za-z0-9.-]+", it)] == []

    assert {"gossip-sidecar", "httparse", "musl-dev", "libunwind-14-dev", "rust-std"} <= {package["name"] for package in packages}


def test_docker_loads_and_runs_the_image_of_the_sidecar(release, stage):
    image = f"gossip-sidecar:{VERSION}"
    stage.callback(attempt, "docker", "image", "rm", image)

    # It says first if an image of another build had the name before.
    loaded = run("docker", "load", "--quiet", "--input", release / f"{SIDECAR}-amd64.tar")
    assert loaded.splitlines()[-1] == f"Loaded image: {image}"

    labels = json.loads(run("docker", "image", "inspect", "--format={{json .Config.Labels}}", image))
    assert labels["org.opencontainers.image.revision"] == git("rev-parse", "HEAD")

    assert ", x86_64)\n" in run("docker", "run", "--rm", "--read-only", "--cap-drop=ALL", image, "--version")


def test_docker_loads_and_runs_the_image_of_the_minimal_program(release, stage):
    image = f"gossip-sidecar-minimal:{VERSION}"
    stage.callback(attempt, "docker", "image", "rm", image)

    run("docker", "load", "--quiet", "--input", release / f"{MINIMAL}-amd64.tar")
    assert run("docker", "run", "--rm", "--pull=never", image, "--version").startswith("gossip-sidecar-minimal ")


def test_the_oci_layout_has_each_architecture_as_what_it_is(release):
    layout = release / f"{SIDECAR}-oci.tar"

    def blob(descriptor):
        return json_in(layout, "blobs/" + descriptor["digest"].replace(":", "/"))

    (index,) = json_in(layout, "index.json")["manifests"]
    images = blob(index)["manifests"]

    assert [image["platform"]["architecture"] for image in images] == ["amd64", "arm64", "arm"]
    assert [blob(blob(image)["config"])["architecture"] for image in images] == ["amd64", "arm64", "arm"]
