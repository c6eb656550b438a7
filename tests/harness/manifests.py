"""Renders deploy/ with kustomize and Helm, and reads the workloads that come out."""

import contextlib
import json
import os
import re
import shutil
import tempfile
from pathlib import Path

import yaml

from . import ROOT
from .commands import attempt, output_of

KUSTOMIZE = ["kustomize", "build"] if shutil.which("kustomize") else ["kubectl", "kustomize"]


def objects_in(text):
    """With the items of a List in its place."""
    documents = [it for it in yaml.load_all(text, yaml.CSafeLoader) if it]
    return [it for document in documents for it in (document["items"] if document.get("kind") == "List" else [document])]


def layer(documents=(), components=(), **fields):
    """A kustomization with these resources, these folders of deploy/, and further fields."""
    return documents, {"components": [f"../deploy/{it}" for it in components], **fields}


def try_to_kustomize(*layers):
    """Runs kustomize on the last layer. Each layer is the base of the next."""
    with tempfile.TemporaryDirectory() as top:
        shutil.copytree(ROOT / "deploy", Path(top, "deploy"))

        bases = []
        for number, (documents, fields) in enumerate(layers):
            folder = Path(top, f"layer-{number}")
            folder.mkdir()
            (folder / "all.yaml").write_text(yaml.safe_dump_all(documents))
            (folder / "kustomization.yaml").write_text(yaml.safe_dump({"resources": [*bases, "all.yaml"], **fields}))
            bases = [f"../{folder.name}"]

        return attempt(*KUSTOMIZE, folder)


def kustomize(*layers):
    return objects_in(output_of(try_to_kustomize(*layers)))


@contextlib.contextmanager
def repository(files):
    """A folder with a copy of deploy/, and with these texts by their paths."""
    with tempfile.TemporaryDirectory() as top:
        shutil.copytree(ROOT / "deploy", Path(top, "gossip-sidecar/deploy"))

        for path, text in files.items():
            Path(top, path).parent.mkdir(parents=True, exist_ok=True)
            Path(top, path).write_text(text)

        yield Path(top)


def application_in(folder, *documents, **fields):
    """The files of an application. The fields are those of its own kustomization."""
    kustomization = {"resources": ["all.yaml"], **fields}
    return {f"{folder}/all.yaml": yaml.safe_dump_all(documents), f"{folder}/kustomization.yaml": yaml.safe_dump(kustomization)}


def try_to_install(text, *documents, **fields):
    """Runs kustomize in the manual's three folders, with this text as the install's kustomization."""
    with repository(application_in("my-shop", *documents, **fields) | {"my-shop-gossip/kustomization.yaml": text}) as top:
        return attempt(*KUSTOMIZE, top / "my-shop-gossip")


def render_install(text, *documents, **fields):
    """The objects by kind and name."""
    return {(it["kind"], it["metadata"]["name"]): it for it in objects_in(output_of(try_to_install(text, *documents, **fields)))}


def write_chart(folder, template, subcharts=(ROOT / "deploy/helm",), values=None, **dependency):
    """A chart of one template, named like its folder. Further arguments are fields of each dependency."""
    (folder / "templates").mkdir(parents=True)
    (folder / "templates/all.yaml").write_text(template)
    (folder / "values.yaml").write_text(json.dumps(values or {}))

    dependencies = []
    for source in subcharts:
        about = yaml.safe_load((source / "Chart.yaml").read_text())
        shutil.copytree(source, folder / "charts" / about["name"])
        dependencies.append({"name": about["name"], "version": about["version"]} | dependency)

    about = {"apiVersion": "v2", "name": folder.name, "version": "1.0.0", "dependencies": dependencies}
    (folder / "Chart.yaml").write_text(json.dumps(about))


def try_helm(program, *arguments, **options):
    """Runs helm or helm3 without the user's repositories, plug-ins and clusters."""
    with tempfile.TemporaryDirectory() as home:
        return attempt(program, *arguments, env=os.environ | {"HOME": home}, **options)


def try_to_template(program, folder, release, values):
    return try_helm(program, "template", release, folder, "--values=-", input=json.dumps(values))


def pod_of(workload):
    return workload["spec"]["template"]


def init_container(workload, name="gossip-sidecar"):
    [found] = [it for it in pod_of(workload)["spec"]["initContainers"] if it["name"] == name]
    return found


def settings_of(workload, namespace="prod"):
    """The sidecar's variables, expanded in their order as the kubelet does it."""
    labels = {"batch.kubernetes.io/job-name": ""} | pod_of(workload)["metadata"]["labels"]
    fields = {f"metadata.labels['{name}']": value for name, value in labels.items()}
    fields |= {"metadata.namespace": namespace, "metadata.name": "pod-1", "status.podIP": "10.0.0.1"}

    settings = {}
    for variable in init_container(workload)["env"]:
        if "valueFrom" in variable:
            value = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        else:
            value = re.sub(r"\$\((\w+)\)", lambda found: settings[found[1]], variable["value"])
        settings[variable["name"]] = value
    return settings


def selects(selector, workload):
    """Whether a label selector matches the pods of this workload."""
    labels = pod_of(workload)["metadata"]["labels"]
    is_met = {"In": lambda rule: labels.get(rule["key"]) in rule["values"], "DoesNotExist": lambda rule: rule["key"] not in labels}

    has_labels = selector.get("matchLabels", {}).items() <= labels.items()
    return has_labels and all(is_met[rule["operator"]](rule) for rule in selector.get("matchExpressions", []))
