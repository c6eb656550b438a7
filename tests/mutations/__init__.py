"""Breaks one safety rule of the core at a time, in a copy of the project, and demands that a test in tests/core notices.

rules/ has the rules, in one file for each promise. mutants.py builds and runs the broken programs, for tests/planted too.
"""
