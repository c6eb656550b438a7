"""The list of cases. Importing a file of cases adds them."""

import functools

CASES = []

# For a case that does not depend on how an application logs out.
ONE_OF_EACH = "^(Django|Flask|Express|gorilla)$"


def case(function=None, *, stores=""):
    """`stores` is a pattern for the names of those that the case concerns."""
    if function is None:
        return functools.partial(case, stores=stores)

    CASES.append((function, stores))
    return function
