"""What the sessions of the two shops in Python hold."""

from typing import Any


def cart(articles: int) -> list[dict[str, Any]]:
    """Each article is 100 bytes of JSON."""
    return [{"number": 70_000 + it, "name": "Socks of grey wool, in a pack of three pairs", "amount": 2, "cents": 1450}
            for it in range(articles)]
