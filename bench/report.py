"""Fills in the template of the page, and draws its plots.

In the template, a line `@COMMAND ARGUMENT; ARGUMENT…` is replaced with the result of the Report method of that name. Figures are
selected with regular expressions.
"""

import html
import pathlib
import re
import statistics

TEMPLATE = pathlib.Path(__file__).with_name("page.md")
PLOTS = "benchmarks"
PANEL_PX, LABEL_PX, BAR_PX, ROW_PX, MARGIN_PX = 290, 120, 116, 17, 14


def write(results, page):
    """Writes the page, and its plots into a folder beside it."""
    plots = page.with_name(PLOTS)
    plots.mkdir(parents=True, exist_ok=True)

    page.write_text(Report(results, plots).fill(TEMPLATE.read_text()))


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}" if value >= 1 else f"{value:.2g}"


def is_higher_better(figure):
    return figure.endswith("thousand/s")


class Report:
    def __init__(self, results, plots):
        self.results, self.plots = results, plots

    def fill(self, template):
        run_command = lambda line: getattr(self, line[1])(*filter(None, line[2].split("; ")))
        return re.sub(r"^@(\w+) ?(.*)\n", run_command, template, flags=re.MULTILINE)

    def select(self, pattern):
        """The samples of the matching figures, by figure and system."""
        return {figure: samples for section in self.results.values() for figure, samples in section["figures"].items()
                if re.search(pattern, figure)}

    def row(self, label, unit, pattern, *rivals):
        """Rows of a table with a column for each figure: one for the sidecar, with its losses in bold, and one for each rival."""
        figures = {figure: samples for figure, samples in self.select(pattern).items() if "sidecar" in samples}
        if not figures:
            return ""

        def cell(figure, system):
            compared = [system, *(rival for rival in rivals if not rival.startswith("sidecar"))]
            medians = {name: statistics.median(values) for name, values in figures[figure].items() if name in compared}
            if system not in medians:
                return "–"
            best = max(medians.values()) if is_higher_better(figure) else min(medians.values())
            text = f"{number(medians[system])} {unit}"
            return f"**{text}**" if system.startswith("sidecar") and medians[system] != best else text

        def line(first_cell, system):
            return f"| {first_cell} | {system} | {' | '.join(cell(figure, system) for figure in figures)} |\n"

        return line(label, "sidecar") + "".join(line("", rival) for rival in rivals)

    def ratios(self, label: str, pattern: str, system: str, reference: str) -> str:
        """A row with a column for each figure: the system's median as a multiple of the reference's."""
        cells = [f"{number(statistics.median(samples[system]) / statistics.median(samples[reference]))} ×"
                 for samples in self.select(pattern).values()]
        return f"| {label} | {' | '.join(cells)} |\n" if cells else ""

    def beside_redis(self, distance: str, measure: str) -> str:
        """The table of the section `sessions`: each cell has the ratios with one request at a time and with 32. Then the worst of them."""
        ratios = {figure: statistics.median(samples["sidecar"]) / statistics.median(samples["Redis"])
                  for figure, samples in self.select(f"^{distance}, .*, {measure}, µs").items() if "anonymous" not in figure}
        if not ratios:
            return ""

        def cell(subject: str, activity: str, size: str) -> str:
            return "/".join(f"{ratio:.1f}" for figure, ratio in ratios.items() if re.search(f"{subject}, ({activity}), {size}", figure))

        lines = ["| | read | save | login | read, 20 kB | save, 20 kB | login, 20 kB |", "|---" * 7 + "|"]
        for subject in ["Django", "Flask", "Express", "gorilla", "Python", "Node", "Go"]:
            cells = [cell(subject, activity, size) for size in ["100 B", "20 kB"] for activity in ["read|get", "save|put", "login"]]
            lines.append(f"| {subject} | {' | '.join(cells)} |")

        worst = max(ratios, key=ratios.__getitem__)
        _, *case, _, _ = worst.split(", ")
        return "\n".join(lines) + f"\n\nThe worst is {ratios[worst]:.1f}: {', '.join(case)}.\n"

    def figure(self, label, unit, pattern):
        """A row of two columns, for a figure that has no rival."""
        return "".join(f"| {label} | {number(statistics.median(samples['sidecar']))} {unit} |\n"
                       for samples in self.select(pattern).values())

    def plot(self, name, description, pattern):
        """A panel of bars for each figure."""
        figures = list(self.select(pattern).items())
        if not figures:
            return ""
        columns = 2 if len(figures) in (2, 4, 8) else 3
        shapes, top = [], MARGIN_PX
        for first in range(0, len(figures), columns):
            line = figures[first:first + columns]
            for column, (figure, samples) in enumerate(line):
                shapes += [f'<g transform="translate({MARGIN_PX + column * PANEL_PX} {top})">', *panel(figure, samples), "</g>"]
            top += (max(len(samples) for _, samples in line) + 3) * ROW_PX
        width = columns * PANEL_PX + 2 * MARGIN_PX
        file = self.plots / f"{name}.svg"
        file.write_text("\n".join([
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{top}" viewBox="0 0 {width} {top}"'
            ' font-family="Helvetica,Arial,sans-serif" font-size="12">',
            '<rect width="100%" height="100%" rx="8" fill="white"/>', *shapes, "</svg>\n"]))
        return f"![{description}]({PLOTS}/{file.name})\n"

    def conditions(self):
        """Names the machine, and each section that was measured on another."""
        usual = statistics.mode(about["machine"] for about in self.results.values())
        others = ""
        for machine in sorted({about["machine"] for about in self.results.values()} - {usual}):
            names = ", ".join(f"`{name}`" for name, about in self.results.items() if about["machine"] == machine)
            others += f"These sections ran on {machine}: {names}.\n"

        dates = sorted({about["date"] for about in self.results.values()})
        when = f"on {dates[0]}" if len(dates) == 1 else f"between {dates[0]} and {dates[-1]}"
        return f"The figures were measured {when}, on {usual}.\n{others}"

    def runs(self) -> str:
        return "Request figures are medians of {runs} runs of {seconds} s.\n".format(**self.results["requests"])


def panel(figure, samples):
    """Bars for the medians, and lines from the lowest to the highest sample."""
    scale = BAR_PX / (max(map(max, samples.values())) or 1)
    yield f'<text y="12" font-weight="bold">{html.escape(figure)}</text>'
    yield f'<text y="{12 + ROW_PX}" fill="#57606a">{"higher" if is_higher_better(figure) else "lower"} is better</text>'
    for index, (system, values) in enumerate(samples.items(), 2):
        y, median = 12 + index * ROW_PX, statistics.median(values)
        low, high = (LABEL_PX + value * scale for value in (min(values), max(values)))
        colour = "#2da44e" if re.search("sidecar|nodes", system) else "#afb8c1"
        yield (f'<text y="{y}">{html.escape(system)}</text>'
               f'<path d="M{LABEL_PX},{y - 4}h{median * scale:.1f}" stroke="{colour}" stroke-width="12"/>'
               f'<path d="M{low:.1f},{y - 4}H{high:.1f}" stroke="black"/><text x="{high + 4:.0f}" y="{y}">{number(median)}</text>')
