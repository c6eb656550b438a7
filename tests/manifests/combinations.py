"""Any of the manual's patches, pasted at the end of any of its kustomizations, takes effect together with the others.

Usage: tests/manifests/combinations.py BINARY    Needs PyYAML, kubernetes-validate, and kubectl or kustomize.
The last line is the verdict: "combinations: N passed, N failed".
"""

import collections
import re
import sys

import yaml
from application import PAGES, patch_blocks
from harness import ROOT
from harness.commands import attempt, output_of, run
from harness.manifests import (
    KUSTOMIZE,
    application_in,
    init_container,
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
    block,
    blocks,
)
from harness.report import check, run_tests, same, suite, tests_in

BINARY = sys.argv[1]
APPLICATION = yaml.safe_load((ROOT / "deploy/example/deployment.yaml").read_text())
APPLICATION["metadata"] |= {"namespace": "shop", "labels": {"gossip-sidecar/role": "main"}}

KUSTOMIZATIONS = [it for page in PAGES for it in blocks(page, "yaml") if re.search(r"deploy/sidecar\n(.*\n)*images:", it)]
PATCHES = [it for it in patch_blocks() if "kind: DaemonSet" not in it]
LARGER_MAP, DEFAULTS = (block("docs/INSTALL.md", words) for words in ["MAX_STORE_BYTES", "DEFAULTS_DIR"])

# One patch renames the group's Services, and this one replaces them with those of another group.
JOIN = block("docs/internals/MANIFESTS.md", "gossip-sidecar/service: my-shop-gossip")
RENAME = block("docs/internals/MANIFESTS.md", "my-shop-v2-gossip")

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
    same("the manual's kustomizations are found", len(KUSTOMIZATIONS), 5)
    for text in KUSTOMIZATIONS:
        same(f"the last key of …{describe(text)}", list(yaml.safe_load(text))[-1], "patches")

    fragments = [it for page in PAGES for it in blocks(page, "yaml") if it.startswith("patches:")]
    same("no block begins a second list", fragments, [])


def test_a_patch_under_another_key_fails():
    for kustomization in [CLUSTER_INSTALL, SEVERAL_NODES_INSTALL]:
        done = try_to_install(kustomization.partition("patches:\n")[0] + LARGER_MAP, APPLICATION)
        check(done.returncode != 0, "without the line `patches:`, a pasted patch fails the build", done.stdout)


def test_patches_take_effect_together():
    """Together, the patches change exactly what each changes alone. If two set one field, the last wins."""
    effective = set()

    for kustomization in KUSTOMIZATIONS:
        plain = fields(render(kustomization))
        effects = {patch: changes(plain, fields(render(kustomization, patch))) for patch in PATCHES}
        effective |= {patch for patch in PATCHES if effects[patch]}

        for patches in [[it for it in PATCHES if it != JOIN], [it for it in reversed(PATCHES) if it != RENAME]]:
            manifests = render(kustomization, *patches)
            expected = dict(collections.ChainMap(*(effects[it] for it in reversed(patches))))

            found = changes(plain, fields(manifests))
            if JOIN in patches:
                # That patch deletes whole objects, with whatever the others have added to them.
                gone = {path[:2] for path in plain} - {path[:2] for path in fields(manifests)}
                expected = {path: value for path, value in expected.items() if path[:2] not in gone or value is REMOVED}

            same(f"{len(patches)} patches after …{describe(kustomization)}", changes(expected, found), {})
            run("kubernetes-validate", "--strict", "--quiet", "/dev/stdin", input=manifests)

    same("each patch has an effect somewhere", [describe(it) for it in PATCHES if it not in effective], [])


def test_the_memory_limits_suffice():
    def mebibytes(*patches):
        """What the sidecar is given, and what it needs."""
        deployment = render_install(kustomization + "".join(patches), APPLICATION)["Deployment", "my-shop"]
        [needed] = re.findall(r"(\d+) MiB +limits.memory", run(BINARY, "sizing", env=settings_of(deployment)))
        return int(init_container(deployment)["resources"]["limits"]["memory"].removesuffix("Mi")), int(needed)

    # As its comment says.
    defaults_without_limit = re.sub(r".*# delete if another patch has a higher limit\n", "", DEFAULTS)

    for kustomization in [CLUSTER_INSTALL, SEVERAL_NODES_INSTALL, ONE_NODE_INSTALL]:
        for patches in [[LARGER_MAP], [DEFAULTS], [DEFAULTS, LARGER_MAP], [LARGER_MAP, defaults_without_limit]]:
            given, needed = mebibytes(*patches)
            check(given >= needed, f"{given} MiB cover {len(patches)} patches after …{describe(kustomization)}", f"{needed} are needed")


def test_a_patchs_memory_limit_replaces_that_of_a_component():
    def limit(*patches):
        deployment = render_install(SEVERAL_NODES_INSTALL + "".join(patches), APPLICATION)["Deployment", "my-shop"]
        return init_container(deployment)["resources"]["limits"]["memory"]

    same("even a lower one", [limit(), limit(LARGER_MAP.replace("68Mi", "20Mi"))], ["33Mi", "20Mi"])


with suite("combinations"):
    run_tests(tests_in(globals()))
