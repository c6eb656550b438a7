"""Runs the demo and the commands that it suggests, and draws their output. The killed node must come back with the key.

To redraw the README's picture: ./test.sh docs picture && cp target/demo.svg docs/
"""

import html
import re
import subprocess
import textwrap

import pytest
from harness import BINARY, ROOT, TARGET
from harness.commands import run
from harness.demo import read_until

# The demo needs its usual ports, which the other tests of this group take for a moment.
pytestmark = pytest.mark.xdist_group("demo")

COLUMNS = 70
COLUMN_PX, LINE_PX, MARGIN_PX = 8.45, 19, 16

# The picture has a background of its own, so it suits light and dark pages alike.
BACKGROUND, BORDER, COMMAND, OUTPUT, EVENT = "#161b22", "#444c56", "#e6edf3", "#7ee787", "#79c0ff"


@pytest.fixture
def demo():
    with subprocess.Popen([BINARY, "demo"], stdout=subprocess.PIPE, text=True) as process:
        yield process
        process.terminate()


def typed(command, ending=""):
    output = run("sh", "-c", command).strip()
    assert output.endswith(ending), command
    return [(COMMAND, f"$ {command}"), (OUTPUT, output)]


def events_until(demo, words):
    return [(EVENT, line.rstrip()) for line in read_until(demo, words).splitlines()]


def draw(lines):
    """Each line is a colour and a text."""
    rows = []
    for colour, line in lines:
        parts = textwrap.wrap(line, COLUMNS, subsequent_indent="    ", break_on_hyphens=False)
        line_end = " \\\n" if colour == COMMAND else "\n"
        rows += [(colour, row) for row in line_end.join(parts).splitlines()]

    width = round(COLUMNS * COLUMN_PX) + 2 * MARGIN_PX
    height = len(rows) * LINE_PX + 2 * MARGIN_PX
    svg = (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}"'
        ' font-family="ui-monospace,Menlo,Consolas,monospace" font-size="14">\n'
        f'<rect x="0.5" y="0.5" width="{width - 1}" height="{height - 1}" rx="8" fill="{BACKGROUND}" stroke="{BORDER}"/>\n'
    )

    for index, (colour, row) in enumerate(rows):
        baseline = MARGIN_PX + 14 + index * LINE_PX
        svg += f'<text x="{MARGIN_PX}" y="{baseline}" fill="{colour}" xml:space="preserve">{html.escape(row, quote=False)}</text>\n'
    return svg + "</svg>\n"


def test_the_suggested_commands_work_and_so_do_those_of_the_readme(demo):
    introduction = read_until(demo, "found each other")
    put, get, kill, get_again = re.findall(r"(?m)^  ((?:curl|kill) .*)", introduction)

    lines = [(COMMAND, "$ gossip-sidecar demo &"), (EVENT, introduction.splitlines()[-1])]
    lines += typed(put) + events_until(demo, "reached all three")
    lines += typed(get, "hello")
    lines += typed(kill) + events_until(demo, "is back with 1 key")
    lines += typed(get_again, "hello")
    (TARGET / "demo.svg").write_text(draw(lines))

    # The demo takes other ports if its own are in use.
    addresses = dict(re.findall(r"node (\d): http://(\S+)", introduction))
    section = (ROOT / "README.md").read_text().partition("\n## Try it")[2].partition("\n#")[0]
    section = re.sub(r"localhost:808(\d)", lambda port: addresses[port[1]], section)

    run("curl", "-f", "-X", "DELETE", f"http://{addresses['1']}/map/greeting?replicas=all&wait=60s")
    typed("\n".join(re.findall(r"(?m)^curl .*", section)), "hello")
