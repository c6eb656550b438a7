"""The code in the documents. A page is named by its path from the project's root."""

import re

from . import ROOT


def blocks(page, language=r"\w+"):
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


def block_among(pages, words, language=r"\w+"):
    """The one fenced block on all these pages that has these words."""
    found = [it for page in pages for it in blocks(page, language) if words in it]
    assert len(found) == 1, f"{pages} have {len(found)} blocks with {words!r}, instead of one"
    return found[0]


def block(page, words, language=r"\w+"):
    return block_among([page], words, language)


def inline_code(page, words):
    """The one piece of code in the running text that has these words. It may be repeated."""
    found = {it for it in re.findall(r"`([^`\n]+)`", (ROOT / page).read_text()) if words in it}
    assert len(found) == 1, f"{page} has {len(found)} pieces of code with {words!r}, instead of one"
    return found.pop()


def for_untouched_nodes(install):
    """Changes the block for several nodes, as docs/PLATFORMS.md says for nodes that cannot have folders."""
    return re.sub(r"(?m)^(.*/)snapshots/node$", r"\1tolerate-outages\n\1snapshots", install)


CLUSTER_INSTALL, SEVERAL_NODES_INSTALL, ONE_NODE_INSTALL = (it for it in blocks("docs/INSTALL.md") if it.startswith("resources:"))
UNTOUCHED_NODES_INSTALL = for_untouched_nodes(SEVERAL_NODES_INSTALL)
