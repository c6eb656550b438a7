"""The clients' packages still declare each call and option that the released ones did. Further ones may have been added.

The release's own programs show that the calls still work, but do not use every option.
"""

import ast
import re

import pytest
from harness import ROOT

from .comparison import assert_deliberate, assert_kept, lost_lines


def is_public(name):
    return not name.startswith("_") or name == "__init__"


def parameters_of(function):
    """In the form in which `assert_kept` allows a further parameter only if it is optional, and moves no other."""
    arguments = function.args
    positional = [it.arg for it in arguments.posonlyargs + arguments.args]
    by_keyword = [it.arg for it in arguments.kwonlyargs]

    required = positional[: len(positional) - len(arguments.defaults)]
    required += [name for name, default in zip(by_keyword, arguments.kw_defaults, strict=True) if default is None]
    return {"names": {*positional, *by_keyword}, "positions": dict(enumerate(positional)), "required": required}


def members_of(node):
    """The public functions, classes and variables of a module or class."""
    members = {}
    for it in node.body:
        match it:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                members[it.name] = parameters_of(it)
            case ast.ClassDef():
                members[it.name] = members_of(it)
            case ast.Assign(targets=[ast.Name(id="__all__")]):
                members |= dict.fromkeys(ast.literal_eval(it.value), "exported")
            case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
                members[name] = "a variable"
    return {name: member for name, member in members.items() if is_public(name)}


def in_python(clients):
    return {file.stem: members_of(ast.parse(file.read_text())) for file in clients.glob("python/gossip_sidecar/*.py")}


def in_node(clients):
    """The lines of the package's types, without comments."""
    text = "".join(file.read_text() for file in clients.glob("node/*.d.mts"))
    return re.sub(r"/\*.*?\*/|//[^\n]*", "", text, flags=re.DOTALL).splitlines()


def in_go(clients):
    """For each package, its exported functions and types, and the exported fields of those types."""
    packages = {}
    for file in clients.glob("go/**/*.go"):
        text = file.read_text()
        found = re.findall(r"^(?:func (?:\(\w+ \*?[A-Z]\w*\) )?|type |var |const )[A-Z][^{=\n]*", text, re.MULTILINE)

        for name, body in re.findall(r"^type ([A-Z]\w*) struct \{\n(.*?)^\}", text, re.MULTILINE | re.DOTALL):
            found += [f"{name}.{field}" for field in re.findall(r"^\t([A-Z][^/\n]*)", body, re.MULTILINE)]
        packages.setdefault(file.parent.name, set()).update(" ".join(it.split()) for it in found)
    return packages


@pytest.mark.parametrize(("language", "read"), [("Python", in_python), ("Go", in_go)], ids=["Python", "Go"])
def test_a_package_declares_the_same(old_source, language, read):
    released = read(old_source / "clients")
    assert released

    assert_kept(f"the clients' declarations: {language}", released, read(ROOT / "clients"))


def test_the_types_for_node_have_lost_no_line(old_source):
    released = in_node(old_source / "clients")
    assert released

    assert_deliberate([f"the clients' declarations: Node: no {it}" for it in lost_lines(released, in_node(ROOT / "clients"))])
