"""Compares what the release does with what the new version does. Additions are allowed, and so is what breaks.py lists."""

import re

from .breaks import unlisted


def missing(old, new):
    """What the old one has and the new one lacks, or has otherwise."""
    if isinstance(old, dict) and isinstance(new, dict):
        return [f"{key}: {found}" for key in old for found in missing(old[key], new.get(key, "nothing"))]
    if isinstance(old, set) and isinstance(new, set):
        return [f"no {item}" for item in sorted(old - new)]
    return [] if old == new else [f"{new!r} instead of {old!r}"]


def differences(name, old, new):
    """A line for each, so that a listed one does not hide the others."""
    return [f"{name}: {it}" for it in missing(old, new)]


def assert_deliberate(found):
    left = unlisted(found)
    assert not left, "\n".join(["breaks.py does not list these differences:", *left])


def assert_kept(name, old, new):
    assert_deliberate(differences(name, old, new))


def lost_lines(old, new):
    """The old lines that no new line contains, word for word and in order. Lines and words may have been added."""

    def words(line):
        return re.findall(r"\w+", line)

    def contains(line, wanted):
        rest = iter(line)
        return all(word in rest for word in wanted)

    new = [words(line) for line in new]
    return [line for line in old if not any(contains(other, words(line)) for other in new)]
