"""Restores the tables and equations of an RTF file, whose structure passes through striprtf as marks in the text."""

from __future__ import annotations

import re
from itertools import groupby
from xml.etree.ElementTree import Element, SubElement

from ..equations import write_equation
from ..text import GAP, align_cells, join_cells

#: The end of a cell, a line break within one, and the end of a row, which the right edges of its cells follow.
CELL, BREAK, ROW = "\ufdd4\ufdd5\ufdd6"
#: The start of a part of an equation, which its name and a space follow, and its end.
OPEN, CLOSE = "\ufdd7\ufdd8"
#: Edges that lie closer are the same, in twips.
_TOLERANCE = 40


def restore_layout(marked: str) -> str:
    """Writes each equation, and each row of a table, on one line."""
    lines: list[str] = []
    for is_table, group in groupby(_write_equations(marked).split("\n"), key=lambda line: ROW in line):
        rows = list(group)
        lines += _write_table(rows) if is_table else rows
    return "\n".join(lines).replace(CELL, " | ").replace(BREAK, "\n")


def _write_table(lines: list[str]) -> list[str]:
    rows, known = [], [0]
    for line in lines:
        content, _, edges = line.rpartition(ROW)
        cells, starts = content.removesuffix(CELL).split(CELL), [0]
        for edge in map(int, re.findall(r"-?\d+", edges)):
            starts.append(next((other for other in known[1:] if abs(other - edge) < _TOLERANCE), edge))
            known += starts[-1:] * (starts[-1] not in known)
        is_placed = len(starts) > len(cells) and starts == sorted(set(starts))
        rows.append(dict(zip(starts, cells)) if is_placed else {0: " | ".join(cells)})
    # A row with a single cell lays out a page, and keeps its paragraphs.
    return [
        row[0] if len(row) == 1 else join_cells([" ".join(cell.replace(BREAK, " ").split()) for cell in cells])
        for row, cells in zip(rows, align_cells(rows))
    ]


def _write_equations(marked: str) -> str:
    outside, *pieces = re.split(f"({OPEN}\\w+ |{CLOSE})", marked)
    texts, path = [outside], list[Element]()
    for mark, text in zip(pieces[::2], pieces[1::2]):
        if mark != CLOSE:
            path.append(SubElement(path[-1], mark[1:-1]) if path else Element(mark[1:-1]))
        elif path:
            element = path.pop()
            texts += [] if path else [GAP, write_equation(element), GAP]
        if not path:
            texts.append(text)
        elif any(element.tag.endswith("Pr") for element in path):
            path[-1].set("val", path[-1].get("val", "") + text.strip())
        elif text:
            SubElement(path[-1], "t").text = text
    return "".join(texts)
