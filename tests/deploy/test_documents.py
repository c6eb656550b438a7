"""Runs the documents' kubectl and docker commands and kustomizations, as far as that is possible without a cluster or a registry.

Kustomizations are rendered for the example Deployment and validated. Commands for the sidecar's container run against real sidecars, and
Secrets are created client-side. For everything else the real client checks the options, and the names and labels must exist in the
rendered manifests. stand-ins.sh does that.
"""

import base64
import functools
import json
import os
import re
import shutil
from pathlib import Path

import pytest
import yaml
from harness import BINARY, ROOT
from harness.commands import attempt, output_of, run
from harness.manifests import objects_in, try_to_install
from harness.pages import blocks

# So that each kustomization is rendered only once.
pytestmark = pytest.mark.xdist_group("documents")

PAGES = ["CHANGELOG.md", "examples/README.md", *sorted(str(it.relative_to(ROOT)) for it in ROOT.glob("docs/**/*.md"))]
STAND_INS = Path(__file__).with_name("stand-ins.sh")

# The lines with which a kustomization is completed, if it lacks their keys.
USUAL_LINES = {
    "resources": "[../my-shop]",
    "components": "[../gossip-sidecar/deploy/sidecar]",
    "images": "[{name: gossip-sidecar, newName: registry.example.com/gossip-sidecar}]",
}

# What the program writes to standard error when it succeeds.
PROGRESS = r"gossip-sidecar: (.*\b1 key|would restore 0 keys|the map began empty)"


def kustomizations_of(page):
    return [it for it in blocks(page, "yaml") if it.startswith(("resources:", "components:"))]


def commands_of(page):
    """One script with the page's blocks that use kubectl or docker, and then the commands in its running text."""
    fenced = [it for it in blocks(page, "sh") if re.search(r"kubectl |docker |gossip\.keys", it)]
    inline = re.findall(r"`(kubectl [^`\n]*my-shop[^`\n]*)", (ROOT / page).read_text())
    return "".join(fenced) + "\n".join(inline)


KUSTOMIZATIONS = {f"{page}-{number}": it for page in PAGES for number, it in enumerate(kustomizations_of(page), 1)}


@functools.cache
def render(kustomization):
    # An overlay around the install's folder is rendered in that folder's place.
    text = re.sub(r"(?m)^resources: \[\.\./my-shop-gossip\].*\n", "", kustomization)
    text += "".join(f"{key}: {value}\n" for key, value in USUAL_LINES.items() if not re.search(f"(?m)^{key}:", text))

    # The kustomization for two or three nodes asks for the namespace.
    application = objects_in((ROOT / "deploy/example/deployment.yaml").read_text())
    return output_of(try_to_install(text, *application, namespace="shop"))


def lines_with(pattern, text):
    return "".join(f"{line}\n" for line in text.splitlines() if re.search(pattern, line))


@pytest.fixture(scope="module")
def manifests(tmp_path_factory):
    """A file with the example's manifests, and with the few other lines whose names the commands may use."""
    with_backup = render("components: [../gossip-sidecar/deploy/sidecar, ../gossip-sidecar/deploy/backup]\n")
    [edit] = re.findall(r"(?m)^(.*) \| kubectl apply -f -$", (ROOT / "docs/MINIMAL.md").read_text())

    parts = [
        render(""),
        # The commands of a blue-green change name the Deployment that its overlay renders.
        *(lines_with("name: my-shop-green$", render(it)) for it in KUSTOMIZATIONS.values()),
        # The commands for backups name what that component adds.
        lines_with("backup|restore|guest-of", with_backup),
        # The page of the minimal program names the Deployment and the Secret of k8s-deploy.yaml.
        lines_with("^  name: |secretName: ", (ROOT / "k8s-deploy.yaml").read_text()),
        # It edits that file, and has to build the image that it puts there.
        lines_with(" image: ", run("sh", "-c", edit, cwd=ROOT)),
        # The image for development is named by the page's compose.yaml.
        lines_with(" image: gossip-sidecar:", (ROOT / "examples/README.md").read_text()),
    ]

    file = tmp_path_factory.mktemp("documents") / "manifests.yaml"
    file.write_text("".join(parts))
    return file


@pytest.fixture
def sidecar(stage):
    """The one of a group of three that `kubectl exec` reaches."""
    return stage.sidecars(3, CLIENT_PORT="8081", READY_TIMEOUT="3s")[0]


@pytest.fixture
def paste(stage, sidecar, manifests, tmp_path):
    """Runs a script in `tmp_path`, which has the files that the commands read: a clone, the manifest, and an earlier export."""
    shutil.copytree(ROOT / "deploy", tmp_path / "gossip-sidecar/deploy")
    shutil.copy(ROOT / "k8s-deploy.yaml", tmp_path)
    (tmp_path / "map.ndjson").write_text('{"key":"exported","value":"earlier"}\n')

    # Whatever a document says, kubectl must never reach the developer's cluster.
    config = {
        "current-context": "a",
        "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        "clusters": [{"name": "a", "cluster": {"server": sidecar.url}}],
    }
    kubeconfig = stage.file("kubeconfig", json.dumps(config))
    env = os.environ | {"KUBECONFIG": kubeconfig, "MANIFESTS": manifests, "SIDECAR_IP": sidecar.ip, "BINARY": BINARY, "PROJECT": ROOT}

    def run_script(script):
        return attempt("bash", "-euo", "pipefail", "-c", f'source "$0"\n{script}', STAND_INS, cwd=tmp_path, env=env, input="")

    return run_script


@pytest.mark.parametrize("name", KUSTOMIZATIONS)
def test_a_kustomization_renders(name):
    assert objects_in(render(KUSTOMIZATIONS[name]))


def test_the_rendered_kustomizations_are_valid(stage):
    files = [stage.file(f"{name}.yaml", render(text)) for name, text in KUSTOMIZATIONS.items()]
    assert files
    run("kubernetes-validate", "--strict", "--quiet", *files)


@pytest.mark.parametrize(
    "arguments",
    [
        "rolout status",
        "apply --kustomise .",
        "rollout status deployment/other",
        "get pods -l group=my-shop",
        "exec deployment/my-shop -- /gossip-sidecar fetch",
    ],
)
def test_the_stand_in_for_kubectl_notices_a_mistake(paste, arguments):
    assert paste(f"kubectl {arguments} >/dev/null || echo noticed").stdout == "noticed\n"


def test_the_install_puts_a_key_into_its_secret_and_into_no_file(paste, tmp_path):
    output_of(paste(commands_of("docs/INSTALL.md")))

    secret = yaml.safe_load((tmp_path / "secret.yaml").read_text())
    assert len(base64.b64decode(secret["data"]["gossip.keys"])) == len(run(BINARY, "keygen"))
    assert list(tmp_path.rglob("*.keys")) == []


@pytest.mark.parametrize("page", [it for it in PAGES if commands_of(it)])
def test_the_commands_of_a_page(paste, sidecar, page):
    # The install has left a Secret and a greeting.
    output_of(paste('"$BINARY" keygen | kubectl create secret generic my-shop-gossip --from-file=gossip.keys=/dev/stdin'))
    sidecar.put_everywhere("greeting", "hello")

    if page == "docs/RECIPES.md":
        sidecar.put("sessions/ann", "in")

    done = paste(commands_of(page))
    assert done.returncode == 0, done.stderr

    # `set -e` ignores failures before && and in the head of a loop, but they write to standard error.
    assert [it for it in done.stderr.splitlines() if not re.match(PROGRESS, it)] == []
