"""The two binaries that the command line names, for the tests that try them in both roles."""

import sys
from pathlib import Path

OLD, NEW = (str(Path(path).resolve()) for path in sys.argv[1:3])

# Which binary comes first, and which takes over.
TURNS = {"forward": (OLD, NEW), "back": (NEW, OLD)}
