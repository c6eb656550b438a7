"""The working tree's client for Python, which is not installed."""

import sys

from harness import ROOT

sys.path.append(str(ROOT / "clients/python"))

from gossip_sidecar import Client, SidecarError, Status

__all__ = ["Client", "SidecarError", "Status"]
