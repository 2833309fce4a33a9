"""Generates reports with ranges, powers, signs, units, footnote marks and tables, and saves them with several libraries."""

import html
import io
import random
from dataclasses import dataclass
from itertools import pairwise

import docx
from docx.oxml.ns import qn
from docx.shared import Pt
from reportlab import platypus
from reportlab.lib.styles import ParagraphStyle

from .samples import mail

WORDS = [
    "the",
    "patient",
    "was",
    "given",
    "a",
    "dose",
    "of",
    "and",
    "then",
    "seen",
    "with",
    "no",
    "change",
    "in",
    "level",
    "after",
    "two",
    "more",
    "days",
    "at",
    "home",
]
RAISED, LOWERED = str.maketrans("0123456789-", "⁰¹²³⁴⁵⁶⁷⁸⁹⁻"), str.maketrans("0123456789", "₀₁₂₃₄₅₆₇₈₉")


@dataclass
class Report:
    """A paragraph or a cell is a list of runs, each with its text, its tag (``sup``, ``sub`` or none), and how it must read."""

    before: list
    #: A cell is ``"left"`` or ``"up"`` if it is merged with that neighbour.
    table: list
    after: list
    font: int
    points: int
    columns: int
    is_justified: bool
    is_ruled: bool
    is_flush_right: bool

    def rows(self):
        return [["" if isinstance(cell, str) else spell(cell) for cell in row] for row in self.table]

    def text(self):
        return "\n".join([*map(spell, self.before), *map(" ".join, self.rows()), *map(spell, self.after)])

    def merges(self):
        """The first and the last cell of each merged pair, as column and row."""
        cells = [(x, y, cell) for y, row in enumerate(self.table) for x, cell in enumerate(row) if isinstance(cell, str)]
        return [((x - (cell == "left"), y - (cell == "up")), (x, y)) for x, y, cell in cells]


def spell(runs):
    return "".join(spelled for _, _, spelled in runs)


def plain(text):
    return [(text, "", text)]


def quantity(rng):
    a, b, power = rng.randint(1, 99), rng.randint(100, 999), str(rng.choice([-12, -6, -3, 2, 5, 9, 12]))
    mark = str(rng.randint(1, 20))
    return rng.choice(
        [
            plain(f"{a}-{b}"),
            plain(f"{a}\u2013{b}"),
            plain(f"-{a}.{b}"),
            plain(f"\u2212{a}"),
            plain(f"\u00b1{a}%"),
            plain(f"\u2265{a},{b}"),
            plain(f"{a} \u03bcg"),
            plain(f"{a} {b}"),
            [*plain(f"{a}\u00d710"), (power, "sup", power.translate(RAISED)), *plain(rng.choice(["", "/L"]))],
            [*plain("10"), (f"{a % 9}.5", "sup", f"^{a % 9}.5")],
            [*plain(str(b)), (mark, "sup", mark.translate(RAISED))],
            [*plain(f"{a} m"), ("2", "sup", "²")],
            [*plain("log"), ("10", "sub", "₁₀"), *plain(str(a))],
            [*plain(f"{a}"), (mark, "sub", mark.translate(LOWERED))],
        ]
    )


def paragraph(rng):
    runs = plain("Then")
    for _ in range(rng.randint(4, 9)):
        runs += [*plain(f" {' '.join(rng.choices(WORDS, k=rng.randint(2, 8)))} "), *quantity(rng)]
    return [*runs, *plain(" in all.")]


def generate(seed):
    rng = random.Random(seed)
    columns = rng.choice([1, 1, 2])
    width, height = 3 if columns == 2 else rng.randint(3, 5), rng.randint(4, 7)
    table = [[plain(name) for name in ["Test", "Before", "After", "Later", "Last"][:width]]]
    for y in range(1, height):
        cells = [rng.choice([quantity(rng), plain(str(rng.randint(0, 9))), plain("X"), []]) for _ in range(width - 1)]
        table.append([plain(f"Row {y}"), *cells])
    table[1][1], table[-1][-1] = plain("3"), plain("0")
    is_ruled = rng.random() < 0.6
    table[2][0] = rng.choice(["up", table[2][0]])
    table[2][-1] = quantity(rng)
    if is_ruled:
        table[1][2] = rng.choice(["left", table[1][2]])
    before, after = ([paragraph(rng) for _ in range(rng.randint(1, 2) + 5 * (columns - 1))] for _ in range(2))
    looks = rng.randrange(3), rng.randint(9, 11), columns, rng.random() < 0.5, is_ruled, rng.random() < 0.5
    return Report(before, table, after, *looks)


def markup(runs):
    return "".join(f"<{tag}>{html.escape(text)}</{tag}>" if tag else html.escape(text) for text, tag, _ in runs)


def as_html(report):
    rows = ""
    for row, below in pairwise([*report.table, [None] * 5]):
        spans = [(1 + (right == "left"), 1 + (under == "up")) for right, under in zip([*row[1:], None], below)]
        cells = [(cell, span) for cell, span in zip(row, spans) if not isinstance(cell, str)]
        rows += "<tr>" + "".join(f"<td colspan={x} rowspan={y}>{markup(cell)}" for cell, (x, y) in cells)
    before, after = ("".join(f"<p>{markup(runs)}" for runs in part) for part in (report.before, report.after))
    return f"<!doctype html><meta charset=utf-8>{before}<table>{rows}</table>{after}".encode()


def as_mail(report):
    return mail("", as_html(report).decode())


def as_pdf(report):
    font = ["Helvetica", "Times-Roman", "Courier"][report.font]
    body = ParagraphStyle("", fontName=font, fontSize=report.points, leading=1.3 * report.points, spaceAfter=8)
    body.alignment, in_cell = 4 * report.is_justified, ParagraphStyle("", body, alignment=2 * report.is_flush_right)
    cells = [
        ["" if isinstance(cell, str) else platypus.Paragraph(markup(cell), in_cell) for cell in row] for row in report.table
    ]
    rules = [("GRID", (0, 0), (-1, -1), 0.5, "black")] * report.is_ruled
    style = [*rules, ("VALIGN", (0, 0), (-1, -1), "TOP"), *(("SPAN", *merge) for merge in report.merges())]
    table = platypus.KeepTogether([platypus.Table(cells, style=style, spaceAfter=12)])
    before, after = ([platypus.Paragraph(markup(runs), body) for runs in part] for part in (report.before, report.after))
    file, width = io.BytesIO(), 540 / report.columns
    frames = [platypus.Frame(30 + width * column, 150, width, 500) for column in range(report.columns)]
    platypus.BaseDocTemplate(file, pageTemplates=[platypus.PageTemplate(frames=frames)]).build([*before, table, *after])
    return file.getvalue()


def as_word(report):
    def write(target, runs, alignment):
        target.alignment = alignment
        for text, tag, _ in runs:
            font = target.add_run(text).font
            if tag:
                setattr(font, {"sup": "superscript", "sub": "subscript"}[tag], True)

    document, file = docx.Document(), io.BytesIO()
    font, section = document.styles["Normal"].font, document.sections[0]
    font.name, font.size = ["Arial", "Times New Roman", "Courier New"][report.font], Pt(report.points)
    section.left_margin = section.right_margin = Pt(30)
    section._sectPr.find(qn("w:cols")).set(qn("w:num"), str(report.columns))
    for runs in report.before:
        write(document.add_paragraph(), runs, 3 * report.is_justified)
    table = document.add_table(len(report.table), len(report.table[0]), "Table Grid" if report.is_ruled else None)
    for column in table.columns:
        column.width = Pt(500 // report.columns // len(table.columns))
    for (x, y), (last_x, last_y) in report.merges():
        table.cell(y, x).merge(table.cell(last_y, last_x))
    for y, row in enumerate(report.table):
        for x, cell in enumerate(row):
            if not isinstance(cell, str):
                write(table.cell(y, x).paragraphs[0], cell, 2 * report.is_flush_right)
                table.cell(y, x).paragraphs[0].paragraph_format.keep_with_next = True
    for runs in report.after:
        write(document.add_paragraph(), runs, 3 * report.is_justified)
    document.save(file)
    return file.getvalue()
