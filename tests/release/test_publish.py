"""Publishes a release to a registry on loopback, as the workflow does to GitHub's. A script that records its calls stands in for `gh`."""

import os
import re
import subprocess

import pytest
from harness import ROOT
from harness.commands import output_of, run
from harness.wait import until

from .building import ARCHITECTURES, MINIMAL, SIDECAR, VERSION, build_release

SOURCE_URL = "https://git.example.com/Owner/gossip-sidecar"

# The user "tester" with the password "secret".
USERS = "tester:$2b$04$16in548//NKpvbvQuHV43uNQdLqtL9BugB9staWC9vKfYUeL6.Of6\n"

REGISTRY_CONFIGURATION = """\
version: 0.1
storage: {filesystem: {rootdirectory: storage}}
auth: {htpasswd: {realm: test, path: users}}
http: {addr: "127.0.0.1:0"}
"""

GH = """\
#!/usr/bin/env bash
folder=$(dirname "$0")/..
echo "$2" >>"$folder/calls"
case $2 in
view) [ -e "$folder/notes.md" ] ;;
create) cp "${@: -1}" "$folder/notes.md" ;;
upload) mkdir -p "$folder/github" && cp "${@:5}" "$folder/github/" ;;
esac
"""


def substitute(file, pattern, replacement):
    file.write_text(re.sub(pattern, replacement, file.read_text(), flags=re.MULTILINE))


class Publisher:
    """A copy of the project whose changelog has a date, and an empty registry. What is published ends up in the stage's folder."""

    def __init__(self, stage, release):
        self.folder = stage.folder
        self.project = self.folder / "project"
        self.built = self.project / f"target/release-{VERSION}"

        self.built.parent.mkdir(parents=True)
        run("cp", "--recursive", release, self.built)
        needed = [".ci", "deploy", "Cargo.toml", "CHANGELOG.md", "LICENSE", "tests/release/emulated.sh", "tests/smoke"]
        run("cp", "--recursive", "--parents", *needed, self.project, cwd=ROOT)
        self.date_changelog("2027-01-01")

        stage.file("bin/gh", GH).chmod(0o755)
        stage.file("users", USERS)
        configuration = stage.file("registry.yaml", REGISTRY_CONFIGURATION)

        log = self.folder / "registry.log"
        with log.open("w") as file:
            stage.spawn(["docker-registry", "serve", configuration], cwd=self.folder, stdout=file, stderr=file)
        self.host = until("the registry listens", lambda: re.search(r"listening on (127[0-9.:]+)", log.read_text()), log.read_text)[1]

    def date_changelog(self, date):
        substitute(self.project / "CHANGELOG.md", rf"^## \[{VERSION}\].*", f"## [{VERSION}] - {date}")

    def publish(self, tag=f"v{VERSION}", password="secret"):
        variables = {"GH_REPO": "Owner/gossip-sidecar", "REGISTRY_USER": "tester", "REGISTRY_PASSWORD": password, "SOURCE_URL": SOURCE_URL}
        environment = os.environ | variables | {"PATH": f"{self.folder}/bin:{os.environ['PATH']}"}

        # Without a time limit, since it runs the smoke tests six times.
        command = [self.project / ".ci/publish", tag, f"{self.host}/Owner"]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    def assert_refuses(self, words, **options):
        done = self.publish(**options)
        assert done.returncode != 0
        assert words in done.stdout + done.stderr

        assert not (self.folder / "storage").exists(), "something is in the registry"
        assert not (self.folder / "calls").exists(), "GitHub was called"


@pytest.fixture(scope="module")
def release_with_url(tmp_path_factory):
    return build_release(tmp_path_factory.mktemp("release"), *ARCHITECTURES, SOURCE_URL=SOURCE_URL)


@pytest.fixture
def publisher(stage, release_with_url):
    return Publisher(stage, release_with_url)


def test_the_workflows_pass_actionlint():
    run("actionlint", *ROOT.glob(".github/workflows/*.yml"), cwd=ROOT)


def test_a_changelog_without_a_date_is_refused(publisher):
    publisher.date_changelog("Unreleased")
    publisher.assert_refuses("has no date")


def test_another_tag_is_refused(publisher):
    publisher.assert_refuses("but Cargo.toml says", tag="v0.0.0")


def test_a_wrong_password_is_refused(publisher):
    publisher.assert_refuses("username/password", password="wrong")


def test_a_binary_that_cannot_start_is_refused(publisher):
    """Although it has the right architecture and the right checksum."""
    name = f"{SIDECAR}-{ARCHITECTURES[-1]}"
    os.truncate(publisher.built / name, 4096)
    run("sh", "-c", "sha256sum -- gossip-sidecar* >SHA256SUMS", cwd=publisher.built)

    publisher.assert_refuses(f"{name} does not work")


def test_publishing_twice_makes_one_release(publisher):
    folder, host = publisher.folder, publisher.host
    image = f"{host}/owner/gossip-sidecar:{VERSION}"

    output_of(publisher.publish())
    output = output_of(publisher.publish())

    # It has pulled and run each architecture of both programs.
    assert re.findall(r"^publish: pulled .* for (.*)", output, re.MULTILINE) == 2 * ARCHITECTURES
    assert len(re.findall(r"^smoke: .* 0 failed$", output, re.MULTILINE)) == 2 * len(ARCHITECTURES)
    assert (folder / "calls").read_text().split() == ["view", "create", "upload", "edit", "view", "upload", "edit"]

    # GitHub has binaries, images, bills of materials, licences and chart, with their checksums.
    run("sha256sum", "--check", "--quiet", "SHA256SUMS", cwd=folder / "github")
    files = {program + ending for program in [SIDECAR, MINIMAL] for ending in ["-amd64", "-amd64.tar", ".spdx.json", ".licences.txt"]}
    assert files | {f"{SIDECAR}.tgz"} <= {file.name for file in folder.glob("github/*")}

    notes = (folder / "notes.md").read_text()
    assert image in notes
    assert f"]({SOURCE_URL}/blob/v{VERSION}/docs/" in notes
    assert not re.search(r"^## ", notes, re.MULTILINE), "the notes are about other versions too"

    assert render_as_user(folder, host).count(f'image: "{image}"') == 2


def render_as_user(folder, host):
    """The example's chart, with the registry as its repository and no image of its own."""

    def helm(*arguments, **options):
        homes = {"HELM_CACHE_HOME": str(folder / "helm"), "HELM_CONFIG_HOME": str(folder / "helm")}
        return run("helm", *arguments, cwd=folder, env=os.environ | homes, **options)

    helm("registry", "login", "--plain-http", "--username=tester", "--password-stdin", host, input="secret\n")
    helm("create", "my-shop")
    run("patch", "--quiet", "--directory=my-shop", "-p1", "--input", ROOT / "deploy/example/helm.patch", cwd=folder)
    substitute(folder / "my-shop/Chart.yaml", r"file://.*helm", f'"oci://{host}/owner/charts"')
    substitute(folder / "my-shop/values.yaml", r"^gossip-sidecar:\n(.*\n)*?  image: .*\n", "")

    helm("dependency", "update", "--plain-http", "my-shop")
    return helm("template", "my-shop", "my-shop")
