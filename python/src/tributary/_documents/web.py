"""The visible text of HTML, which is also the form in which Word files and most mail arrive here."""

from __future__ import annotations

import re
from collections import Counter

from bs4 import BeautifulSoup, Tag
from bs4.dammit import EncodingDetector
from bs4.element import Comment, PageElement, PreformattedString

from .styles import Look, Styles
from .text import COMMENTS, DELETED, HIDDEN, NAVIGATION, SUPERSCRIPTS, decode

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
# Marks for layout, which become white space at the end: the edges of lines and paragraphs, and a preserved space.
_LINE, _PARAGRAPH, _SPACE = "\x01", "\x02", "\xa0"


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
        start = str(numbered.get("start"))
        for number, item in enumerate(numbered.find_all("li", recursive=False), int(start) if start.isdecimal() else 1):
            if item.get_text().strip():
                next(text for text in item.find_all(string=True) if text.strip()).insert_before(f"{number}. ")
    text = _render(page, styles.root, styles, left_out, False)
    text = re.sub(f"[ {_LINE}{_PARAGRAPH}\n]+", _white_space, text)
    return text.replace(_SPACE, " ")


def _white_space(run: re.Match[str]) -> str:
    return "\n" * max(2 * (_PARAGRAPH in run[0]), _LINE in run[0], run[0].count("\n")) or " "


def _render(node: PageElement, look: Look, styles: Styles, left_out: Counter[str], is_preformatted: bool) -> str:
    if isinstance(node, PreformattedString):
        left_out[COMMENTS] += isinstance(node, Comment)
        return ""
    if not isinstance(node, Tag):
        if not look.is_seen:
            left_out[HIDDEN] += len(str(node).split())
            return "" if look.is_removed else " "
        return str(node).replace(" ", _SPACE) if is_preformatted else re.sub(r"\s+", " ", str(node))
    look, is_preformatted = (styles.look(node, look), is_preformatted or node.name in ("pre", "textarea"))
    parts = [_render(child, look, styles, left_out, is_preformatted) for child in node.children]
    if look.is_removed:
        return ""
    if node.name == "br":
        return "\n"
    text = "".join(parts)
    if node.name == "tr":
        cells = [part for child, part in zip(node.children, parts) if isinstance(child, Tag)]
        flat = [re.sub(rf"[\s{_LINE}{_PARAGRAPH}]+", " ", cell).strip() for cell in cells]
        # A row with a single cell or an inner table lays out a page, and keeps its paragraphs.
        text = " | ".join(flat) if len(flat) > 1 and any(flat) and not node.find("table") else _LINE.join(cells)
    if node.name == "sup" and re.fullmatch(r"[-\u2212]?\d+", text):
        return text.translate(SUPERSCRIPTS)
    edge = _PARAGRAPH if _PARAGRAPHS.fullmatch(node.name) else _LINE if _LINES.fullmatch(node.name) else ""
    return edge + text + edge


def _control_value(control: Tag) -> str:
    if control.name == "select":
        chosen = control.select("option[selected]") or control.select("select:not([multiple]) option", limit=1)
        return ", ".join(option.get_text() for option in chosen)
    kind = str(control.get("type")).lower()
    if kind in ("checkbox", "radio"):
        return "☒" if control.has_attr("checked") else "☐"
    has_text = kind not in ("hidden", "password", "submit", "reset", "button", "image", "file", "range", "color")
    return str(control.get("value", "")) if has_text else ""
