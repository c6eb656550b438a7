"""Runs the cases of the files *_cases.py for each session store, in real applications. Then it removes each rule, and a case must fail.

Usage: tests/sessions/cases.py BINARY [PATTERN]    Needs `.ci/install python-frameworks node express go gorilla`, and that Python.

PATTERN picks runs by their names. The last line is the verdict: "session-cases: N passed, N failed".
"""

import importlib
import re
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from actors import ShopStage
from catalog import CASES
from harness import ROOT
from harness.report import check, counting_errors, suite
from mutations import MUTATIONS
from stores import HERE, MAKERS

# The cases mostly wait.
RUNS_AT_ONCE = 6


def name_of(function, store):
    return f"{store.name}: {function.__name__.replace('_', ' ')}"


def run_case(binary, function, store):
    name = name_of(function, store)
    with counting_errors(name), ShopStage(binary, store) as stage:
        function(stage)
        check(True, name)


def name_of_mutation(mutation, edit):
    store_name, *_ = edit
    return f"{store_name}: without {mutation.rule}, a case fails"


def run_mutation(binary, mutation, edit, work):
    store_name, path, old, new = edit
    name = name_of_mutation(mutation, edit)

    with counting_errors(name):
        folder = Path(tempfile.mkdtemp(dir=work))
        clients = shutil.copytree(ROOT / "clients", folder / "_clients")
        source = clients / path
        assert source.read_text().count(old) == 1, f"{source} lacks {old}"
        source.write_text(source.read_text().replace(old, new))

        language, *_ = path.split("/")
        [store] = [it for it in MAKERS[language](clients, folder) if it.name == store_name]
        with ShopStage(binary, store) as stage:
            try:
                mutation.case(stage)
                failure = "the case passes"
            except AssertionError as error:
                failure = str(error)
        check(failure.endswith(mutation.failure), name, failure)


def main(binary, pattern=""):
    for file in sorted(HERE.glob("*_cases.py")):
        importlib.import_module(file.stem)

    with tempfile.TemporaryDirectory() as work, ThreadPoolExecutor(RUNS_AT_ONCE) as pool:
        stores = [store for make in MAKERS.values() for store in make(ROOT / "clients", Path(tempfile.mkdtemp(dir=work)))]

        runs = []
        for function, concerned in CASES:
            for store in stores:
                if re.search(concerned, store.name) and re.search(pattern, name_of(function, store)):
                    runs.append(pool.submit(run_case, binary, function, store))
        for mutation in MUTATIONS:
            for edit in mutation.edits:
                if re.search(pattern, name_of_mutation(mutation, edit)):
                    runs.append(pool.submit(run_mutation, binary, mutation, edit, work))

        # An expired wait is raised only here.
        for run in runs:
            run.result()


with suite("session-cases"):
    main(*sys.argv[1:])
