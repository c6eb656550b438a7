"""The session stores of clients/ in real applications, Django's own tests of a backend, and installing the clients' packages.

A test that uses `stage` runs once for each store, unless `for_stores` names some: `-k "gorilla and logout"` picks among those runs.
"""
