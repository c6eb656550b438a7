"""A feed in requests, in httpx, and in a browser's EventSource."""

import json
import subprocess
from pathlib import Path

import httpx
import httpx_sse
import pytest
import requests
from harness import HANG_LIMIT_SECS
from harness.sidecar import Endpoint
from harness.wait import until, until_same

# Python splits lines at more characters than the format does.
TEXT = "Größe Åre a\x85b\u2028c\x1cd\x0be"
HEADERS = {"Accept": "text/event-stream"}


@pytest.fixture
def url(stage):
    """That of a feed with TEXT."""
    writer, reader = stage.sidecars(2)
    writer.put_everywhere("text", TEXT)
    return f"{reader.url}/map?prefix=text&heartbeat=1s"


def first_value(lines):
    return json.loads(next(line for line in lines if line.startswith('data: {"key"')).removeprefix("data: "))["value"]


def test_requests_reads_a_feeds_text(url):
    with requests.get(url, headers=HEADERS, stream=True) as feed:
        assert first_value(feed.iter_lines(decode_unicode=True)) == TEXT


def test_httpx_reads_a_feeds_text(url):
    with httpx.stream("GET", url, headers=HEADERS, timeout=HANG_LIMIT_SECS) as feed:
        assert first_value(feed.iter_lines()) == TEXT


def test_heartbeats_are_no_events(url):
    with httpx.stream("GET", url, headers=HEADERS, timeout=HANG_LIMIT_SECS) as feed:
        received = b""
        for chunk in feed.iter_raw():
            received += chunk
            if received.count(b"\n:") >= 2:
                break

    events = httpx_sse.EventSource(httpx.Response(200, headers=feed.headers, content=received)).iter_sse()
    assert [event.event for event in events] == ["reset", "put", "synced"]


class Application(Endpoint):
    """event_source.py beside a sidecar, and what its page has reported."""

    def __init__(self, stage, sidecar):
        self.file = stage.file("reports", "")
        process = stage.spawn(["python3", Path(__file__).with_name("event_source.py"), sidecar.url, self.file], stdout=subprocess.PIPE)
        super().__init__("127.0.0.1", int(process.stdout.readline()))

    def reports(self):
        *whole_lines, _ = self.file.read_text().split("\n")
        return [json.loads(line) for line in whole_lines]

    def latest(self, member):
        reports = self.reports()
        return reports[-1].get(member) if reports else None

    def wait_for_map(self, expected):
        until_same(lambda: self.latest("map"), expected)


@pytest.mark.needs("chromium")
def test_event_source_follows_through_a_lost_connection_and_a_restart(stage, browser):
    own, second, third = stage.sidecars(3, READY_TIMEOUT="3s", DRAIN_TIMEOUT="1h")
    assert own.status("PUT", "/map/web%2Fa", b"1") == 201

    application = Application(stage, own)
    browser.open(application.url)
    application.wait_for_map({"web/a": "1"})

    # Other pods create, overwrite and delete.
    assert second.status("PUT", "/map/web%2Fb", b"2") == 201
    application.wait_for_map({"web/a": "1", "web/b": "2"})
    assert third.status("PUT", "/map/web%2Fa", b"new") == 204
    application.wait_for_map({"web/a": "new", "web/b": "2"})
    assert second.status("DELETE", "/map/web%2Fb") == 204
    application.wait_for_map({"web/a": "new"})

    # A key expires.
    assert own.status("PUT", "/map/web%2Fc?ttl=3s", b"x") == 201
    until("the page has seen the key", lambda: any(it["map"].get("web/c") == "x" for it in application.reports()))
    application.wait_for_map({"web/a": "new"})

    # Something changes while the connection is lost.
    application.request("POST", "/cut")
    until_same(lambda: application.latest("errors"), 1)
    assert second.status("PUT", "/map/web%2Fd", b"4") == 201
    application.wait_for_map({"web/a": "new", "web/d": "4"})
    assert application.latest("resets") == 1, "EventSource has sent Last-Event-ID, so the state was not sent again"
    assert application.latest("errors") == 1

    assert application.latest("foreign") == "refused", "the sidecar's own address is another origin, and gives the page no feed"

    # The last pod with the map keeps draining, and the browser reconnects meanwhile.
    second.crash()
    third.crash()
    assert own.status("PUT", "/map/web%2Fe", b"5") == 201
    own.process.terminate()
    until("the feed ends, and so does the next one", lambda: application.latest("errors") > 2)
    assert own.status("GET", "/readyz") == 503

    # The browser has not given up when the successor comes.
    own.crash()
    own.start_again()
    assert own.status("PUT", "/map/web%2Ff", b"6") == 201
    application.wait_for_map({"web/f": "6"})
