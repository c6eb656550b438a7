"""Is only checked by mypy: with a default, `get` never returns None."""

from gossip_sidecar import Client

count: int = int(Client().get("count", "0"))
flag: str = Client().follow("flags/").get("flags/new-shop", "off")
