"""Guards the two promises in CONTRIBUTING.md: what worked with the last release works with the new binary, a group rolls from that release
and back, and the files that any release has stored open whole.

last-release.sh names the release, and builds it. breaks.py lists the deliberate differences from it.
"""
