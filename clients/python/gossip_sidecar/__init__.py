"""A client for Gossip Sidecar. The session stores are in `gossip_sidecar.django` and `gossip_sidecar.flask`."""

from .client import DEFAULT_ADDRESS, Client, Entry, LiveCopy, SidecarError, Status
from .sessions import Session, SessionEnded, Sessions

__all__ = ["DEFAULT_ADDRESS", "Client", "Entry", "LiveCopy", "Session", "SessionEnded", "Sessions", "SidecarError", "Status"]
