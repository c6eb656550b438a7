"""Removes each rule of mutations.py from a copy of the clients, and expects its test to fail."""

import shutil

import pytest
from harness import BINARY, ROOT

from .actors import ShopStage
from .mutations import MUTATIONS
from .stores import LANGUAGES, MAKERS, id_of

EDITS = [pytest.param(mutation, edit, id=id_of(f"{edit[0]} without {mutation.rule}")) for mutation in MUTATIONS for edit in mutation.edits]


@pytest.mark.parametrize(("mutation", "edit"), EDITS)
def test_a_broken_store_is_caught(mutation, edit, tmp_path):
    store_name, path, old, new = edit
    clients = shutil.copytree(ROOT / "clients", tmp_path / "_clients")
    source = clients / path
    assert source.read_text().count(old) == 1, f"{path} lacks {old}"
    source.write_text(source.read_text().replace(old, new))

    [store] = [it for it in MAKERS[LANGUAGES[store_name]](clients, tmp_path) if it.name == store_name]
    with ShopStage(BINARY, store) as stage, pytest.raises(AssertionError) as failure:
        mutation.test(stage)

    # Any other failure would prove nothing about the rule.
    assert mutation.failure in f"{failure.traceback[-1].statement}\n{failure.value}"
