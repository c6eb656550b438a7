"""How a session lies in the map: its keys, their values, and how long each lasts. Times are in seconds.

    sessions/HASH      the lease, which is empty. A logout deletes it, and a save that may not know of that leaves it alone.
    sessions/HASH/d    the data, as JSON. Each save rewrites it, and so renews its ttl.
    sessions/new/HASH  a new visitor's idle timeout, a space, and the data. It is empty once the cookie has returned.

An ordinary session exists while the first two keys do. A new visitor has only the third.
"""

from __future__ import annotations

import base64
import hashlib
import math
from typing import NamedTuple

from .client import Entry

_DAY = 86_400
LONGEST_TTL = 366 * _DAY
_VISITOR_TTL = 30 * 60
# A lease lasts for this many idle timeouts, and is renewed once it has less than one left.
_LEASE_IDLE_TIMEOUTS = 1.25

# In characters of base64, for 132 bits.
_HASH_LENGTH = 22


class Keys(NamedTuple):
    lease: str
    data: str
    visitor: str

    def without_data(self) -> list[str]:
        """These show whether a session was logged out. The data may be large."""
        return [self.lease, self.visitor]


class Content(NamedTuple):
    """A session's data as text, and how long the session lasts from now without a save."""

    text: str
    age: float


class Layout:
    def __init__(self, prefix: str, longest: float | None) -> None:
        self.prefix = prefix
        self.longest = longest
        # Nobody writes this key.
        self.absent_key = prefix + "catch-up"

    def keys_of_id(self, session_id: str) -> Keys:
        """With a hash, since the status page and the logs show keys."""
        digest = hashlib.sha256(session_id.encode(errors="replace")).digest()
        return self._keys_of_hash(base64.urlsafe_b64encode(digest).decode()[:_HASH_LENGTH])

    def sessions_in(self, found: dict[str, Entry]) -> dict[Keys, Content]:
        # Each session has a key that ends with its hash. The end of any other key leads to no session.
        candidates = (self._keys_of_hash(key[-_HASH_LENGTH:]) for key in found)
        return {keys: content for keys in candidates if (content := session_in(found, keys))}

    def lease_ttl(self, age: float) -> float:
        # No lease is renewed beside a dead node, so even that of a short session lasts a day.
        return self.longest or min(max(_LEASE_IDLE_TIMEOUTS * age, _DAY), LONGEST_TTL)

    def visitor_ttl(self, age: float) -> float:
        return min(age, self.lease_ttl(age), _VISITOR_TTL)

    def _keys_of_hash(self, hashed: str) -> Keys:
        return Keys(self.prefix + hashed, f"{self.prefix}{hashed}/d", f"{self.prefix}new/{hashed}")


def session_in(found: dict[str, Entry], keys: Keys) -> Content | None:
    data = found.get(keys.data)
    return Content(data.text, data.ttl or 0) if has_lease(found, keys) and data else visitor_in(found, keys)


def has_lease(found: dict[str, Entry], keys: Keys) -> bool:
    return keys.lease in found and not found[keys.lease].value


def visitor_in(found: dict[str, Entry], keys: Keys) -> Content | None:
    visitor = found.get(keys.visitor)
    if visitor is None or not visitor.value:
        return None

    seconds, _, text = visitor.text.partition(" ")
    return Content(text, int(seconds))


def keys_to_delete(found: dict[str, Entry], keys: Keys) -> list[str]:
    """Most sessions have no third key, and the deletion of an absent key takes room."""
    return list(keys) if keys.visitor in found else [keys.lease, keys.data]


def visitor_value(content: Content) -> str:
    return f"{math.ceil(content.age)} {content.text}"
