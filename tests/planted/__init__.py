"""Proof that `faults`, `history` and `released` can fail.

Breaks one promise of the sidecar at a time, in a copy of the project, and demands that the history of real processes under random faults,
or the comparison with the last release, shows just that. Each run ends as soon as it has. promises.py has the promises.
"""
