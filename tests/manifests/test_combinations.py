"""Any of the manual's patches, pasted at the end of any of its kustomizations, takes effect together with the others."""

import collections
import functools
import re

import pytest
import yaml
from harness import BINARY, ROOT
from harness.commands import attempt, output_of, run
from harness.manifests import (
    KUSTOMIZE,
    application_in,
    objects_in,
    render_install,
    repository,
    settings_of,
    try_to_install,
)
from harness.pages import (
    CLUSTER_INSTALL,
    ONE_NODE_INSTALL,
    SEVERAL_NODES_INSTALL,
    UNTOUCHED_NODES_INSTALL,
    block,
    blocks,
    inline_code,
)

from .application import PAGES, memory_of, patch_blocks

APPLICATION = yaml.safe_load((ROOT / "deploy/example/deployment.yaml").read_text())
APPLICATION["metadata"] |= {"namespace": "shop", "labels": {"gossip-sidecar/role": "main"}}

KUSTOMIZATIONS = [it for page in PAGES for it in blocks(page, "yaml") if re.search(r"deploy/sidecar\n(.*\n)*images:", it)]
PATCHES = [it for it in patch_blocks() if "kind: DaemonSet" not in it]
LARGER_MAP, DEFAULTS = (block("docs/INSTALL.md", words) for words in ["&memory", "DEFAULTS_DIR"])

# One patch renames the group's Services, and this one replaces them with those of another group.
JOIN = block("docs/internals/MANIFESTS.md", "gossip-sidecar/service: my-shop-gossip")
RENAME = block("docs/internals/MANIFESTS.md", "my-shop-v2-gossip")

INSTALLS = {
    "a cluster": CLUSTER_INSTALL,
    "several nodes": SEVERAL_NODES_INSTALL,
    "untouched nodes": UNTOUCHED_NODES_INSTALL,
    "one node": ONE_NODE_INSTALL,
}

REMOVED = object()


def render(kustomization, *patches):
    """The objects, in the folders that the kustomization expects. The mirror is there for its patches."""
    [path] = re.findall(r"^# (\S+)/kustomization.yaml$", kustomization, re.MULTILINE) or ["my-shop-gossip"]
    [resource] = yaml.safe_load(kustomization)["resources"]
    text = re.sub(r"(  - \S+/deploy/)sidecar\n", r"\g<0>\1mirror\n", kustomization) + "".join(patches)

    with repository({f"{path}/kustomization.yaml": text} | application_in(f"{path}/{resource}", APPLICATION, namespace="shop")) as top:
        return output_of(attempt(*KUSTOMIZE, top / path))


def leaves(value, path):
    """Each value with its path. An item of a list goes by its name, or else by itself, since patches reorder lists."""
    if isinstance(value, dict):
        for key, it in value.items():
            yield from leaves(it, (*path, key))
    elif isinstance(value, list):
        for it in value:
            yield from leaves(it, (*path, it["name"] if isinstance(it, dict) and "name" in it else repr(it)))
    else:
        yield path, value


def fields(manifests):
    return dict(leaf for it in objects_in(manifests) for leaf in leaves(it, (it["kind"], it["metadata"]["name"])))


def changes(before, after):
    return {path: after.get(path, REMOVED) for path in before | after if before.get(path, REMOVED) != after.get(path, REMOVED)}


def describe(text):
    return " ".join(text.split())[-60:]


def test_each_kustomization_ends_with_its_patches():
    assert len(KUSTOMIZATIONS) == 5, "the manual's kustomizations are found"
    for text in KUSTOMIZATIONS:
        assert list(yaml.safe_load(text))[-1] == "patches", f"the last key of …{describe(text)}"

    fragments = [it for page in PAGES for it in blocks(page, "yaml") if it.startswith("patches:")]
    assert fragments == [], "no block begins a second list"


@pytest.mark.parametrize("site", ["a cluster", "several nodes"])
def test_a_patch_under_another_key_fails(site):
    done = try_to_install(INSTALLS[site].partition("patches:\n")[0] + LARGER_MAP, APPLICATION)
    assert done.returncode != 0, "without the line `patches:`, a pasted patch fails the build"


@functools.cache
def fields_with(kustomization, *patches):
    return fields(render(kustomization, *patches))


def effect_of(patch, kustomization):
    return changes(fields_with(kustomization), fields_with(kustomization, patch))


@pytest.mark.xdist_group("effects")
@pytest.mark.parametrize("kustomization", KUSTOMIZATIONS, ids=range(len(KUSTOMIZATIONS)))
@pytest.mark.parametrize(
    "patches",
    [[it for it in PATCHES if it != JOIN], [it for it in reversed(PATCHES) if it != RENAME]],
    ids=["forwards", "backwards"],
)
def test_patches_take_effect_together(kustomization, patches):
    """Together, the patches change exactly what each changes alone. If two set one field, the last wins."""
    manifests = render(kustomization, *patches)
    plain, patched = fields_with(kustomization), fields(manifests)
    expected = dict(collections.ChainMap(*(effect_of(it, kustomization) for it in reversed(patches))))

    if JOIN in patches:
        # That patch deletes whole objects, with whatever the others have added to them.
        gone = {path[:2] for path in plain} - {path[:2] for path in patched}
        expected = {path: value for path, value in expected.items() if path[:2] not in gone or value is REMOVED}

    assert changes(expected, changes(plain, patched)) == {}
    run("kubernetes-validate", "--strict", "--quiet", "/dev/stdin", input=manifests)


@pytest.mark.xdist_group("effects")
def test_each_patch_has_an_effect_somewhere():
    assert [describe(patch) for patch in PATCHES if not any(effect_of(patch, it) for it in KUSTOMIZATIONS)] == []


def limit_for(settings):
    return re.findall(r"(\d+) MiB +limits.memory", run(BINARY, "sizing", env=settings))[0] + "Mi"


@pytest.mark.parametrize("install", INSTALLS.values(), ids=list(INSTALLS))
def test_all_components_and_patches_together_keep_the_usual_memory(install):
    patches = [it for it in PATCHES if it not in [LARGER_MAP, JOIN]]
    others = ["allow-peers", "mesh", "tolerate-outages"]

    lines = "".join(f"  - ../gossip-sidecar/deploy/{it}\n" for it in others if f"deploy/{it}\n" not in install)
    objects = objects_in(render(install.replace("transformers:", lines + "transformers:"), *patches))
    [deployment] = [it for it in objects if it["kind"] == "Deployment"]
    settings = settings_of(deployment) | {"LOG_CHANGES": "flags/"}

    assert settings.keys() & {"DEFAULTS_DIR", "MAX_STORE_BYTES"} == {"DEFAULTS_DIR"}, "it has defaults, and no fixed size"
    assert memory_of(deployment) == ["32Mi"] * 2, "its memory is unchanged"
    assert limit_for(settings | {"MAX_STORE_BYTES": "8MiB"}) == "32Mi", "that is enough for 8 MiB"


@pytest.mark.parametrize("site", ["a cluster", "several nodes", "one node"])
def test_one_number_enlarges_the_map(site):
    [promised] = re.findall(r"This patch allows a map of (\d+) MiB", (ROOT / "docs/INSTALL.md").read_text())
    [number] = re.findall(r"\d\w*", LARGER_MAP)
    sidecar = ("Deployment", "my-shop", "spec", "template", "spec", "initContainers", "gossip-sidecar")

    install = INSTALLS[site]
    found = changes(fields(render(install, DEFAULTS)), fields(render(install, LARGER_MAP, DEFAULTS)))
    expected = {(*sidecar, "resources", it, "memory"): number for it in ["requests", "limits"]}
    assert found == expected, "the patch sets the request and the limit, and a later one leaves them"

    settings = settings_of(render_install(install + LARGER_MAP + DEFAULTS, APPLICATION)["Deployment", "my-shop"])
    assert limit_for(settings | {"MAX_STORE_BYTES": f"{promised}MiB"}) == number, "that limit gives the promised size"


def test_a_setting_goes_beside_the_resources():
    line = inline_code("docs/INSTALL.md", "env: [")
    patch = re.sub(r"( +)resources:", rf"\1{line}\n\g<0>", LARGER_MAP)
    deployment = render_install(CLUSTER_INSTALL + patch, APPLICATION)["Deployment", "my-shop"]

    assert [settings_of(deployment)["TOMBSTONE_TTL"], *memory_of(deployment)] == ["48h", "64Mi", "64Mi"], "both take effect"
