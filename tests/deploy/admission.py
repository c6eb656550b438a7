"""Imitates what the API server does with deploy/injection/policy.yaml, for the forms of CEL that the policy uses."""

import copy
import re

from harness import ROOT
from harness.manifests import objects_in

POLICY, _ = objects_in((ROOT / "deploy/injection/policy.yaml").read_text())

# From CEL to Python, in this order. A typed object becomes a dictionary that has its type under the empty key.
REWRITES = [
    (r"has\(object\.([\w.?]+)\)", r'has("\1")'),
    (r"(?m)^( *)\((.+) \? \[\] :", r"\1([] if \2 else"),
    (r"object\.metadata\.labels", "labels"),
    (r"\b(\w+): ", r'"\1": '),
    (r"\b(JSONPatch|Object[\w.]*)\{", r'{"": "\1", '),
    (r"\btrue\b", "True"),
    (r"\bfalse\b", "False"),
]


def inject(pod):
    pod = copy.deepcopy(pod)
    for mutation in POLICY["spec"]["mutations"]:
        for operation in evaluate(mutation["jsonPatch"]["expression"], pod):
            add(pod, operation)
    return pod


def evaluate(expression, pod):
    def has(path):
        value = pod
        for field in path.replace("?", "").split("."):
            value = value.get(field, {})
        return bool(value)

    for pattern, replacement in REWRITES:
        expression = re.sub(pattern, replacement, expression)

    names = {"has": has, "labels": pod["metadata"]["labels"], "dyn": lambda value: value}
    return without_types(eval(f"({expression})", names), None)


def without_types(value, path):
    """A type that is not the path of its field is an error, as it is for the API server."""
    if isinstance(value, list):
        return [without_types(item, path) for item in value]
    if not isinstance(value, dict):
        return value

    kind = value.get("", path)
    assert path in [None, kind], f"{kind} at {path}"

    root = None if kind == "JSONPatch" else kind
    return {key: without_types(item, root and f"{root}.{key}") for key, item in value.items() if key}


def add(pod, operation):
    assert operation["op"] == "add", operation
    *path, last = operation["path"].strip("/").split("/")

    target = pod
    for field in path:
        target = target[field]

    if isinstance(target, list):
        target.insert(len(target) if last == "-" else int(last), operation["value"])
    else:
        target[last] = operation["value"]
