"""The clients in clients/, against real sidecars. `-k` picks a language: Python, Node, Go or shell."""
