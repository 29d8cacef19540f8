"""Requests per CPU second as an SVG bar chart, with a panel for each operation and number of servers.

Sizes differ by orders of magnitude, so each group of bars is scaled to its best system and labelled with the values.
The chart has its own background, and so does not depend on the page's.
"""

from collections.abc import Iterator

from results import LABELS, Case, Results, servers_label, size_label
from tables import number

# From the Okabe-Ito palette, which colour-blind readers can tell apart.
COLOURS = {"dulse": "#0072b2", "seaweedfs": "#009e73", "minio": "#cc79a7", "garage": "#e69f00"}
MARGIN, HEADER_HEIGHT, TITLE_HEIGHT = 20, 76, 30
PANEL_WIDTH, SIZE_WIDTH, NAME_WIDTH, BAR_WIDTH = 430, 66, 80, 215
ROW_HEIGHT, GROUP_GAP = 16, 12
STYLE = """
text { font: 12px system-ui, Helvetica, Arial, sans-serif; fill: #1f2328 }
.page { fill: #ffffff; stroke: #d0d7de }
.heading { font-size: 17px; font-weight: bold }
.panel { font-size: 14px; font-weight: bold }
.strong { font-weight: bold }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .page { fill: #0d1117; stroke: #30363d } }
"""


def draw(results: Results) -> str | None:
    """None if the results have no S3 figures."""
    figures = [figure for figure in results.figures if figure.case.workload == "s3" and figure.system in COLOURS]
    if not figures:
        return None
    systems = [name for name in COLOURS if any(figure.system == name for figure in figures)]
    sizes = sorted({figure.case.size_bytes for figure in figures})
    operations = sorted({figure.case.operation for figure in figures}, reverse=True)
    clusters = sorted({figure.case.servers for figure in figures})
    group_height = len(systems) * ROW_HEIGHT + GROUP_GAP
    panel_height = TITLE_HEIGHT + len(sizes) * group_height
    width, height = 2 * MARGIN + 2 * PANEL_WIDTH, HEADER_HEIGHT + len(clusters) * panel_height
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">',
        f"<title>S3 requests per CPU second</title><style>{STYLE}</style>",
        f'<rect class="page" x="0.5" y="0.5" width="{width - 1}" height="{height - 1}" rx="6"/>',
        _text(MARGIN, 32, "S3 requests per CPU second", "heading"),
        _text(MARGIN, 52, "Longer is better. Each group of bars is scaled to its best system, which is in bold."),
    ]
    for row, servers in enumerate(clusters):
        for column, operation in enumerate(operations):
            x, y = MARGIN + column * PANEL_WIDTH, HEADER_HEIGHT + row * panel_height
            parts.append(_text(x, y + 10, f"{operation}, {servers_label(servers)}", "panel"))
            for group, size in enumerate(sizes):
                top = y + TITLE_HEIGHT - 10 + group * group_height
                parts += _group(results, systems, Case("s3", servers, operation, size), x, top)
    return "\n".join([*parts, "</svg>\n"])


def _group(results: Results, systems: list[str], case: Case, x: int, y: int) -> Iterator[str]:
    values = {name: results.value(name, case, "efficiency") for name in systems}
    best = max(value or 0 for value in values.values())
    left = x + SIZE_WIDTH + NAME_WIDTH
    yield _text(x, y + 11, size_label(case.size_bytes), "strong")
    for row, (name, value) in enumerate(values.items()):
        top, style = y + row * ROW_HEIGHT, "strong" if value == best else ""
        length = BAR_WIDTH * value / best if value else 0
        yield _text(x + SIZE_WIDTH, top + 11, LABELS[name], style)
        yield f'<rect x="{left}" y="{top}" width="{length:.1f}" height="{ROW_HEIGHT - 3}" fill="{COLOURS[name]}"/>'
        yield _text(left + round(length) + 5, top + 11, number(value) if value else "not measured", style)


def _text(x: int, y: int, content: str, style: str = "") -> str:
    attribute = f' class="{style}"' if style else ""
    return f'<text x="{x}" y="{y}"{attribute}>{content}</text>'
