"""Installations, upgrades, outages and dead nodes, on a Kubernetes of several nodes. The tests run only through run.sh.

The cases are in the folder `cases`, and case.py says how to add one. test_cases.py makes a test of each.
"""
