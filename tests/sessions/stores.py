"""Makes a shop for each session store, from a folder such as clients/ and one such as shops/."""

import fcntl
import os
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness import TARGET
from harness.commands import run

HERE = Path(__file__).resolve().parent
SHOPS = HERE / "shops"

# NODE_MODULES names a folder with express-session, express and passport from npm. Debian has only the last two.
NODE_PATH = os.environ.get("NODE_MODULES") or f"{HERE}/stand-in:/usr/share/nodejs"
# GORILLA names another folder with sessions/ and securecookie/.
GORILLA = Path(os.environ.get("GORILLA") or "/usr/share/gocode/src/github.com/gorilla")
# All workers and runs share it, since an empty one costs Go many seconds.
GO_CACHE = TARGET / "go-cache"

LANGUAGES = {
    "Django": "python",
    "Flask": "python",
    "Flask with pop": "python",
    "Flask-Login": "python",
    "Express": "node",
    "Passport": "node",
    "gorilla": "go",
}

# For a test that does not depend on how an application logs out.
ONE_OF_EACH = ["Django", "Flask", "Express", "gorilla"]


def id_of(name):
    """`-k` can match no space."""
    return name.replace(" ", "-").replace("`", "").replace("'", "")


def for_stores(*names):
    return pytest.mark.parametrize("store", names, indirect=True, ids=id_of)


@dataclass
class Store:
    name: str
    command: list
    variables: dict


def python_stores(clients, folder, shops=SHOPS):
    # Making the database takes seconds, so the shops in neighbouring folders share it.
    database = folder.parent / "users.db"
    variables = {"PYTHONPATH": str(clients / "python"), "PYTHONDONTWRITEBYTECODE": "1", "DATABASE": str(database)}
    django, flask = ([sys.executable, shops / f"{name}_shop.py"] for name in ["django", "flask"])
    if not database.exists():
        run(*django, "migrate", env=variables | {"SECRETS": "any"})

    return [
        Store("Django", django, variables),
        Store("Flask", [*flask, "clear"], variables),
        Store("Flask with pop", [*flask, "pop"], variables),
        Store("Flask-Login", [*flask, "flask-login"], variables),
    ]


def link_node_modules(project, *names):
    """`import` does not look into NODE_PATH."""
    for name in names:
        places = [Path(folder, name) for folder in NODE_PATH.split(":")]
        (project / "node_modules" / name).symlink_to(next(it for it in places if it.exists()))


def node_stores(clients, folder, shops=SHOPS):
    shutil.copytree(clients / "node", folder / "node_modules/gossip-sidecar")
    link_node_modules(folder, "express-session")
    shop = [shutil.which("node"), shutil.copy(shops / "express-shop.mjs", folder)]

    variables = {"NODE_PATH": NODE_PATH}
    return [Store("Express", [*shop, "destroy"], variables), Store("Passport", [*shop, "passport"], variables)]


def go_stores(clients, folder, shops=SHOPS):
    shutil.copy(shops / "gorilla/main.go", folder)
    go = prepare_go_module(folder)
    go("mod", "edit", f"-replace=gossip-sidecar/clients/go={clients}/go")
    go("build", "-o", "shop", ".")
    return [Store("gorilla", [folder / "shop"], {})]


def go_variables(folder):
    return {"GOPROXY": "off", "GOFLAGS": "-mod=mod", "GOPATH": str(folder / "path"), "GOCACHE": str(GO_CACHE)}


def prepare_go_module(folder):
    """An application's module, with gorilla's from Debian. Returns a function that runs `go` there."""

    def go(*arguments):
        # One at a time, or each worker would compile what the cache lacks.
        GO_CACHE.mkdir(parents=True, exist_ok=True)
        with (GO_CACHE / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            return run("go", *arguments, cwd=folder, env=os.environ | go_variables(folder))

    go("mod", "init", "shop")
    for name in ["sessions", "securecookie"]:
        module = shutil.copytree(GORILLA / name, folder / "_gorilla" / name)
        if not (module / "go.mod").exists():
            (module / "go.mod").write_text(f"module github.com/gorilla/{name}\n")
        go("mod", "edit", f"-replace=github.com/gorilla/{name}={module}")
    return go


MAKERS = {"python": python_stores, "node": node_stores, "go": go_stores}
