"""The visible text of HTML, which is also the form in which Word files and most mail arrive here."""

from __future__ import annotations

import re
from collections import Counter

from bs4 import BeautifulSoup, Tag
from bs4.dammit import EncodingDetector
from bs4.element import Comment, PageElement, PreformattedString

from .equations import group
from .numbering import format_number
from .styles import Look, Styles
from .text import (
    COMMENTS,
    DELETED,
    GAP,
    HIDDEN,
    LOWERED,
    NAVIGATION,
    RAISED,
    align_cells,
    decode,
    join_cells,
    shift,
    spell_symbols,
)

_NOT_TEXT = "head, title, script, style, xml, desc, metadata, annotation, datalist, rp"
_OMITTED = {
    HIDDEN: "template, noscript, noframes, noembed, iframe, object, video, audio, canvas, svg defs, svg symbol, [popover]",
    DELETED: "del, .msoDel",
    NAVIGATION: "nav, [role=navigation], [role=menubar], [role=search]",
}
_WORD_COMMENTS = ".MsoCommentText"
_PARAGRAPHS = re.compile("p|h[1-6]|pre|table|blockquote|hr|dl|figure")
_LINES = re.compile(
    "div|[uo]l|li|tr|d[td]|(fig)?caption|section|article|aside|header|footer|main|address|form|fieldset|legend|center"
    "|details|summary|textarea|text"
)
#: Elements that take room within a line.
_BOXES = ("img", "svg", "button", "td", "th", "rt", "mspace", "mtd", "mtr", "math")
_LIST_STYLES = {"a": "lowerLetter", "A": "upperLetter", "i": "lowerRoman", "I": "upperRoman"}
_LIST_STYLES.update({f"{case}-{name}": f"{case}Letter" for case in ("lower", "upper") for name in ("alpha", "latin")})
_LIST_STYLES.update({"lower-roman": "lowerRoman", "upper-roman": "upperRoman", "decimal": "decimal"})
_LIST_STYLES.update(dict.fromkeys(("none", "disc", "circle", "square"), "none"))
#: How MathML shifts the children of an element after the first.
_SCRIPTS = {"msup": [RAISED], "mover": [RAISED], "msub": [LOWERED], "munder": [LOWERED]}
_SCRIPTS.update(msubsup=[LOWERED, RAISED], munderover=[LOWERED, RAISED])
# Marks for layout, which become white space at the end: the edges of lines and paragraphs, and a preserved space.
_LINE, _PARAGRAPH, _SPACE = "\x01", "\x02", "\xa0"
# Marks for the edges of a row and the start of a cell, which their table replaces, and for a finished table.
_ROW, _CELL, _TABLE = "\x03\x04\x05"
_MAX_SPAN = 1000


def decode_html(data: bytes, declared: str | None = None) -> str:
    """Decodes a page, whose own declaration applies unless one is given."""
    return decode(data, declared or EncodingDetector.find_declared_encoding(data, True, True))


def parse_html(markup: str) -> BeautifulSoup:
    """Builds the tree that a browser builds, on which it depends where an unclosed hidden element ends."""
    # In XHTML these elements may close themselves. In HTML they would contain the rest of the page.
    return BeautifulSoup(re.sub(r"(?i)<(script|title|style|iframe|textarea)\b[^<>]*/>", "", markup), "html5lib")


def read_html(markup: str, left_out: Counter[str]) -> str:
    """Returns the visible text of a page."""
    return read_page(parse_html(markup), left_out)


def remove_elements(page: BeautifulSoup, selector: str) -> int:
    """Empties the selected elements, and returns the number of their words."""
    words = 0
    for element in reversed(page.select(selector)):
        words += len(element.get_text(" ").split())
        element.clear()
    return words


def read_page(page: BeautifulSoup, left_out: Counter[str]) -> str:
    """Returns the visible text of a parsed page, with a line for each row of a table."""
    styles = Styles(page)
    left_out[COMMENTS] += len(page.select(_WORD_COMMENTS))
    remove_elements(page, f"{_NOT_TEXT}, {_WORD_COMMENTS}, .msocomanchor")
    left_out.update({kind: remove_elements(page, selector) for kind, selector in _OMITTED.items()})
    for control in page.select("input, select"):
        control.string = f" {_control_value(control)} "
    for numbered in page.select("ol"):
        _number_items(numbered, styles)
    text = _render(page, styles.root, styles, left_out, False)
    blank = f" {_LINE}{_PARAGRAPH}\n"
    text = re.sub(f"{GAP}*[{blank}][{blank}{GAP}]*", _white_space, text.replace(_TABLE, ""))
    return text.replace(_SPACE, " ")


def _white_space(run: re.Match[str]) -> str:
    return "\n" * max(2 * (_PARAGRAPH in run[0]), _LINE in run[0], run[0].count("\n")) or " "


def _number_items(numbered: Tag, styles: Styles) -> None:
    items, step = numbered.find_all("li", recursive=False), -1 if numbered.has_attr("reversed") else 1
    number = _whole(numbered, "start", len(items) if step < 0 else 1)
    for item in items:
        number = _whole(item, "value", number)
        names = [*styles.list_style(item), *styles.list_style(numbered), str(numbered.get("type"))]
        label = format_number(number, next(filter(None, map(_LIST_STYLES.get, names)), "decimal"))
        if label and item.get_text().strip():
            first = next(text for text in item.find_all(string=True) if text.strip())
            # The number is as visible as the text after it, but is not raised with it.
            (first.parent if first.parent and first.parent.name in ("sup", "sub") else first).insert_before(f"{label}. ")
        number += step


def _whole(element: Tag, attribute: str, default: int) -> int:
    digits = str(element.get(attribute)).strip()
    return int(digits) if digits.isdecimal() and len(digits) < 10 else default


def _render(node: PageElement, look: Look, styles: Styles, left_out: Counter[str], is_preformatted: bool) -> str:
    if isinstance(node, PreformattedString):
        left_out[COMMENTS] += isinstance(node, Comment)
        return ""
    if not isinstance(node, Tag):
        if not look.is_seen:
            left_out[HIDDEN] += len(str(node).split())
            return "" if look.is_removed else " "
        text = str(node).replace(" ", _SPACE) if is_preformatted else re.sub(r"\s+", " ", str(node))
        return spell_symbols(re.sub(f"[{_ROW}{_CELL}]", GAP, text), look.font)
    look, is_preformatted = (styles.look(node, look), is_preformatted or node.name in ("pre", "textarea"))
    parts = [_render(child, look, styles, left_out, is_preformatted) for child in node.children]
    if look.is_removed:
        return ""
    if node.name == "br":
        return "\n"
    text = "".join(parts)
    elements = [(child, part) for child, part in zip(node.children, parts) if isinstance(child, Tag)]
    if node.name == "tr" and node.find_parent("table"):
        # Even an empty cell has its marks for room, unless it is removed.
        return _mark_row(node, [(cell, part) for cell, part in elements if cell.name in ("td", "th") and part])
    if node.name == "table":
        text = _write_table(text)
    elif node.name in _SCRIPTS:
        text = "".join(
            shift(part, mark) for (_, part), mark in zip(elements, ["", *_SCRIPTS[node.name], *[""] * len(parts)])
        )
    elif node.name == "mfenced":
        separator = str(node.get("separators", ","))[:1] or GAP
        text = f"{node.get('open', '(')}{separator.join(part for _, part in elements)}{node.get('close', ')')}"
    elif node.name == "mfrac":
        text = "/".join(group(part) for _, part in elements)
    elif node.name in ("msqrt", "mroot"):
        degree = elements.pop()[1] if node.name == "mroot" and elements else ""
        text = f"{shift(degree, RAISED)}√{group(''.join(part for _, part in elements) or text)}"
    edge = _PARAGRAPH if _PARAGRAPHS.fullmatch(node.name) else _LINE if _LINES.fullmatch(node.name) else ""
    if not edge and _LINE not in text and _PARAGRAPH not in text:
        text = shift(text, look.shift)
    edge = edge or (GAP if node.name in (*_BOXES, "mfrac", "msqrt") or (look.is_apart and not look.shift) else "")
    return edge + text + edge


def _mark_row(row: Tag, cells: list[tuple[Tag, str]]) -> str:
    """Passes the cells of a row up to its table, each with the numbers of columns and rows that it spans."""
    spans = [(max(_whole(cell, "colspan", 1), 1), _whole(cell, "rowspan", 1) or _MAX_SPAN) for cell, _ in cells]
    if any(down > 1 for _, down in spans):
        # A cell ends with its group of rows.
        remaining = 1 + len(row.find_next_siblings("tr", limit=max(down for _, down in spans)))
        spans = [(across, min(down, remaining)) for across, down in spans]
    marked = [f"{_CELL}{min(across, _MAX_SPAN)} {down} {text}" for (across, down), (_, text) in zip(spans, cells)]
    return _ROW + "".join(marked) + _ROW


def _write_table(marked: str) -> str:
    """Writes a line for each row, in which a cell keeps its column beside merged cells."""
    parts, rows = marked.split(_ROW), list[dict[int, str]]()
    #: The first row that is free again, for each column.
    free: dict[int, int] = {}
    for number, source in enumerate(parts[1::2]):
        rows.append({})
        column = 0
        for across, down, text in (cell.split(" ", 2) for cell in source.split(_CELL)[1:]):
            while free.get(column, 0) > number:
                column += 1
            rows[-1][column] = text
            free.update(dict.fromkeys(range(column, column + int(across)), number + int(down)))
    has_headings = False
    for number, (row, cells) in enumerate(zip(rows, align_cells(rows))):
        flat = [re.sub(rf"[\s{_LINE}{_PARAGRAPH}]+", " ", cell).strip(f" {GAP}") for cell in cells]
        flat = [
            re.sub(r" ?\|[ |]*", "; ", cell.replace(_TABLE, "").strip(" |")) if _TABLE in cell else cell for cell in flat
        ]
        # A row with a single cell lays out a page, and keeps its paragraphs.
        # So does an inner table without headings above.
        is_layout = list(row) == [0] or not any(flat) or (not has_headings and any(_TABLE in cell for cell in cells))
        if number == 0:
            has_headings = not is_layout and len(row) > 1 and all(flat[1:])
        parts[2 * number + 1] = _LINE + (_LINE.join(cells) if is_layout else join_cells(flat)) + _LINE
    return _TABLE + "".join(parts)


def _control_value(control: Tag) -> str:
    if control.name == "select":
        chosen = control.select("option[selected]") or control.select("select:not([multiple]) option", limit=1)
        return ", ".join(option.get_text() for option in chosen)
    kind = str(control.get("type")).lower()
    if kind in ("checkbox", "radio"):
        return "☒" if control.has_attr("checked") else "☐"
    has_text = kind not in ("hidden", "password", "submit", "reset", "button", "image", "file", "range", "color")
    return str(control.get("value", "")) if has_text else ""
