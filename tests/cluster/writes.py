"""What the applications of a namespace have reported. images/application.sh prints these lines."""

import re

from . import logs


def acknowledged(namespace, pod="*"):
    """The keys and values of the acknowledged writes."""
    keys = [line.split()[1] for line in logs.lines(namespace, pod) if line.startswith("acknowledged ")]
    return {key: key.partition("/")[2] for key in keys}


def writers(namespace):
    """Each application that has started, and whether the key "landmark" was in its map at that moment."""
    starts = [line.split() for line in logs.lines(namespace) if line.startswith("started ")]
    return {words[1]: words[2] == "with" for words in starts}


def authors(keys):
    """The applications that wrote some of these keys."""
    return {found[1] for key in keys if (found := re.fullmatch(r"([0-9a-f]{8})/\d+", key))}
