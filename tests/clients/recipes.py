"""The code of the recipes and examples, taken from their pages."""

from harness.pages import block_among

PAGES = ["docs/RECIPES.md", "examples/README.md"]


def recipe(name, replacements=None):
    """The block that begins with the comment "# NAME", with the test's addresses and paths in place of the page's."""
    text = block_among(PAGES, f"# {name}\n")
    for old, new in (replacements or {}).items():
        assert old in text, f"{name} lacks {old}"
        text = text.replace(old, str(new))
    return text


def module(name, replacements=None):
    names = {}
    exec(recipe(name, replacements), names)  # noqa: S102 - our own document
    return names
