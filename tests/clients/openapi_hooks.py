"""Hooks of schemathesis for test_openapi.py."""

import re

import schemathesis
from hypothesis import strategies

# Without a known format schemathesis fills in only headers whose pattern consists of letters and digits.
TAG = strategies.from_regex(r'\A(W/)?"[!#-~]{0,40}"\Z')
TAG_LIST = strategies.lists(TAG, min_size=1, max_size=3).map(", ".join)
# The most that `limit` takes.
MOST_KEYS = 10_000
schemathesis.openapi.format("entity-tags", strategies.just("*") | TAG_LIST)
schemathesis.openapi.format("http-date", strategies.sampled_from(["Sun, 06 Nov 1994 08:49:37 GMT", "Fri, 01 Jan 2100 00:00:00 GMT"]))


@schemathesis.deserializer("text/plain", "application/x-ndjson")
def text(context, response):
    """Has the schemas of texts checked too."""
    return response.content.decode()


@schemathesis.deserializer("application/octet-stream")
def any_bytes(context, response):
    return response.content.decode("latin-1")


@schemathesis.hook
def before_call(context, case, kwargs):
    """Corrects in valid requests what the schemas of the document cannot express."""
    query = case.query or {}
    wait = query.get("wait")
    pattern = case.operation.schema.raw_schema["components"]["parameters"]["wait"]["schema"]["pattern"]
    if isinstance(wait, str) and re.search(pattern, wait):
        # With waits of up to a minute the test would take hours.
        query["wait"] = "20ms"
    if not case.meta.generation.mode.is_positive:
        limit = str(query.get("limit", 1))
        is_valid = limit.isdigit() and 1 <= int(limit) <= MOST_KEYS
        is_valid &= str(query.get("changed", True)).lower() in ("true", "false")
        if case.operation.path == "/map" and not is_valid:
            # Next to `k` it would be ignored, like any unknown parameter.
            query.pop("k", None)
        return
    if case.operation.path == "/map" and case.method in ("GET", "HEAD") and not query.get("k"):
        # There must be one of the two.
        if "prefix" not in query:
            query["prefix"] = ""
            case.query = query
        if "after" in query:
            query.pop("wait", None)
        # It is for feeds, which do not end.
        query.pop("heartbeat", None)
        # It is for `k`: with `prefix`, JSON and NDJSON always say more.
        query.pop("meta", None)
        case.headers.pop("If-Match", None)
    if case.operation.path == "/map" and case.method == "DELETE":
        # Either keys or a prefix, which takes no preconditions and must be confirmed if it is empty.
        if query.get("k"):
            query.pop("prefix", None)
            query.pop("all", None)
        else:
            if not query.get("prefix"):
                query["all"] = "true"
                case.query = query
            for name in "If-Match", "If-None-Match":
                case.headers.pop(name, None)
    if case.operation.path == "/":
        # The page shows one thing at a time, and only a list has further pages.
        views = [name for name in ("key", "text", "download", "folder", "prefix") if name in query]
        for name in views[1:]:
            del query[name]
        if query.keys() & {"key", "text", "download"}:
            query.pop("after", None)
    keys = query.get("k")
    if isinstance(keys, list) and len(keys) > 1:
        # A request for several keys must not have these.
        if case.method != "DELETE":
            query.pop("wait", None)
        for name in "If-Match", "If-None-Match":
            case.headers.pop(name, None)
    if case.method in ("PUT", "POST", "DELETE") and "replicas" not in query:
        # A write may have `wait` only together with `replicas`.
        query.pop("wait", None)
