"""Where test_clients.py looks. An entry is a folder or a file."""

JAVASCRIPT = ["clients/node", "tests/sessions", "tests/hygiene", "bench/applications"]
GO = ["clients/go", "tests/sessions", "bench/applications"]

# The Python that imports a framework.
STRICT_PYTHON = ["clients/python/gossip_sidecar", "bench/applications", "tests/sessions/logins/typed.py"]
