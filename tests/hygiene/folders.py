"""Where test_clients.py looks. An entry is a folder or a file."""

JAVASCRIPT = ["clients/node", "tests/sessions", "tests/hygiene"]
GO = ["clients/go", "tests/sessions"]

# The Python that imports a framework.
STRICT_PYTHON = ["clients/python/gossip_sidecar", "tests/sessions/logins/typed.py"]
