#!/usr/bin/env python3
"""Draws the charts of docs/reference/performance.md from its tables. Run it after editing a table.

An SVG image that is directly followed by a table shows that table. The first column names the rows, and each further
column except the ratios is one program, or one size of tocsin. The rows have different units, so each is scaled to its largest value.
"""

import html
import pathlib
import re

PAGE = pathlib.Path(__file__).resolve().parent.parent / "docs/reference/performance.md"
CHART = re.compile(r"^!\[(.+)\]\((.+\.svg)\)\n\n((?:\|.*\n)+)", re.M)
WIDTH, MARGIN, NAME_WIDTH, BAR_WIDTH, LINE = 700, 16, 150, 420, 20
OWN_COLOR, PEER_COLOR = "#1f6feb", "#9aa4af"


def parse(table):
    """Returns a list of (row name, [(program, cell)])."""
    head, _, *rows = (
        [cell.strip(" *") for cell in line.strip("|").split("|")] for line in table.splitlines()
    )
    return [
        (name, [pair for pair in zip(head[1:], cells) if pair[1] and pair[0] != "Ratio"])
        for name, *cells in rows
    ]


def number(cell):
    return float(cell.split()[0].replace(",", ""))


def text(x, y, content, weight="normal"):
    return f'<text x="{x:.0f}" y="{y}" font-weight="{weight}">{html.escape(content)}</text>'


def draw(title, rows):
    shapes, y, left = [], MARGIN, MARGIN + NAME_WIDTH
    for name, cells in rows:
        y += LINE
        shapes.append(text(MARGIN, y - 6, name, "bold"))
        largest = max(number(cell) for _, cell in cells)
        for program, cell in cells:
            width = max(1, number(cell) / largest * BAR_WIDTH)
            color = OWN_COLOR if program == "tocsin" or program[0].isdigit() else PEER_COLOR
            shapes += [
                text(MARGIN, y + 13, program),
                f'<rect x="{left}" y="{y + 1}" width="{width:.0f}" height="15" fill="{color}"/>',
                text(left + width + 6, y + 13, cell),
            ]
            y += LINE
        y += LINE // 2

    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + 6}" '
        f'viewBox="0 0 {WIDTH} {y + 6}" font-family="sans-serif" font-size="13" fill="#1f2328">',
        f"<title>{html.escape(title)}</title>",
        '<rect width="100%" height="100%" fill="#fff"/>',
        *shapes,
        "</svg>\n",
    ]
    return "\n".join(lines)


if __name__ == "__main__":
    for title, path, table in CHART.findall(PAGE.read_text()):
        (PAGE.parent / path).write_text(draw(title, parse(table)))
