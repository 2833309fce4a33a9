"""Assembles the visible characters of a PDF file into text, without running headers, and recognises files that have none."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from dataclasses import dataclass
from statistics import median
from typing import Any

import pypdfium2
from pypdfium2 import raw

from .glyphs import Glyph, read_glyphs
from .text import ATTACHMENTS, DAMAGED, HEADERS, HIDDEN, SCANNED, UNREADABLE, Refused

#: The share of a page's height, at its top and at its bottom, in which headers and stamps are expected.
MARGIN = 0.15
#: The most characters that stamps add to a scan, within the margins and between them.
MAX_STAMP_LENGTH, MAX_CENTRAL_STAMP_LENGTH = 300, 60
#: A header must recur twice within this many pages before and after its own.
HEADER_REACH = 4

_PROTECTED = "is protected by rights management: open it, and save a copy without protection"
# Chinese and Japanese have no spaces, so each of their characters counts as a word.
_WORD = re.compile(r"([\u3000-\u9fff]|[^\s\u3000-\u9fff]+)\s*")


@dataclass(frozen=True)
class _Line:
    text: str
    page: int
    #: The distance from the top, as a share of the page's height.
    level: float

    @property
    def is_marginal(self) -> bool:
        return not MARGIN < self.level < 1 - MARGIN


def read_pdf(data: bytes, left_out: Counter[str]) -> str:
    """Returns the visible text, line by line."""
    document, pages, has_content = _open(data), [], False
    left_out[ATTACHMENTS] += document.count_attachments()
    for number in range(len(document)):
        glyphs, is_picture = read_glyphs(document, number, left_out)
        lines = _lines(glyphs, number, left_out)
        central = sum(len(line.text) for line in lines if not line.is_marginal)
        marginal = sum(len(line.text) for line in lines if line.is_marginal)
        is_scan = is_picture and marginal <= MAX_STAMP_LENGTH and central <= MAX_CENTRAL_STAMP_LENGTH
        left_out[SCANNED] += is_scan
        has_content |= not is_scan and (central > 0 or marginal > MAX_STAMP_LENGTH)
        pages.append(lines)
    if left_out[SCANNED] and not has_content:
        raise Refused("is a scan without text: add a text layer by OCR, such as with `ocrmypdf --force-ocr`")
    text = "\n".join(_without_headers(pages, left_out))
    # A wrong map gives mostly symbols, even apart from dotted lines and rules.
    characters = re.sub(r"(\W|_)\1{2,}", "", "".join(text.split()))
    symbols = sum(unicodedata.category(character)[0] in "PS" for character in characters)
    if left_out[UNREADABLE] > len(text.split()) or symbols > len(characters) / 2:
        raise Refused("has unreadable fonts, without a Unicode map: export it again, or run `ocrmypdf --force-ocr`")
    if not text and left_out[HIDDEN]:
        raise Refused("has only hidden or covered text, or needs a font that is not installed: export it with its fonts")
    return text


def _open(data: bytes) -> Any:
    try:
        document = pypdfium2.PdfDocument(data)
    except pypdfium2.PdfiumError as error:
        locked = "needs a password: open it, and save a copy without protection"
        raise Refused(
            {raw.FPDF_ERR_PASSWORD: locked, raw.FPDF_ERR_SECURITY: _PROTECTED}.get(error.err_code, DAMAGED)
        ) from None
    # The only page of these files is a notice.
    attached = [document.get_attachment(index).get_name() for index in range(document.count_attachments())]
    if len(document) == 1:
        if attached and (b"/EncryptedPayload" in data or any(name.startswith("MicrosoftIRM") for name in attached)):
            raise Refused(_PROTECTED)
        if attached and re.search(rb"/Collection\b", data):
            raise Refused("is a portfolio of other files: save them separately")
        if document.get_formtype() == raw.FORMTYPE_XFA_FULL:
            raise Refused("is a dynamic XFA form: print it to a new PDF file from Adobe Reader")
    document.init_forms()
    if document.formenv:
        raw.FPDF_RemoveFormFieldHighlight(document.formenv)
    return document


def _lines(glyphs: list[Glyph], page: int, left_out: Counter[str]) -> list[_Line]:
    text, lines = "".join(glyph.text for glyph in glyphs), []
    trusts_codes = _is_prose("".join(glyph.text for glyph in glyphs if not glyph.is_mapped))
    for line in re.finditer(r"[^\r\n]+", text):
        kept, levels = "", []
        for found in _WORD.finditer(text, *line.span()):
            word = glyphs[found.start() : found.end(1)]
            seen = _visible_part(word, left_out)
            if any(map(_is_undefined, seen)) or (seen and not trusts_codes and not all(each.is_mapped for each in word)):
                # A single symbol at the start of a line is a bullet.
                left_out[UNREADABLE] += len(word) > 1 or found.start() > line.start()
            elif seen:
                kept += seen + " " * (found.end() > found.end(1))
                levels.append(word[0].level)
        if kept:
            lines.append(_Line(kept.rstrip(), page, median(levels)))
    return lines


def _visible_part(word: list[Glyph], left_out: Counter[str]) -> str:
    """A word, or what shows of it beside a cover. One or two letters there may be half covered, and OCR is less exact still."""
    seen = "".join(glyph.text if glyph.is_seen else " " * glyph.text.isalnum() for glyph in word)
    if seen and " " not in seen:
        return seen
    left_out[HIDDEN] += 1
    return " ".join(part for part in seen.split() if len(part) > 2 and not word[0].is_unpainted)


def _is_undefined(character: str) -> bool:
    return character == "\ufffd" or unicodedata.category(character) in ("Cc", "Co")


def _is_prose(codes: str) -> bool:
    """Whether the codes of fonts without a Unicode map are ASCII, as in older files, judged by the share of vowels."""
    return len(codes) >= 40 and sum(map(codes.count, "aeiou")) > len(codes) / 4


def _without_headers(pages: list[list[_Line]], left_out: Counter[str]) -> list[str]:
    margins = [[line for line in lines if line.is_marginal] for lines in pages]
    kept, headings = [], set()
    for number, lines in enumerate(pages):
        nearby = [line for margin in margins[max(number - HEADER_REACH, 0) : number + HEADER_REACH + 1] for line in margin]
        recurring = {line for line in margins[number] if len({other.page for other in nearby if _repeats(line, other)}) >= 3}
        body = [line.level for line in lines if line not in recurring]
        for line in lines:
            is_header = line in recurring and body and not min(body) + 0.01 < line.level < max(body) - 0.01
            # A line directly above the text may be the heading of a long table, and is kept once.
            if is_header and 0 < min(body) - line.level < 0.025 and _pattern(line) not in headings:
                headings.add(_pattern(line))
                is_header = False
            if is_header:
                left_out[HEADERS] += 1
            else:
                kept.append(line.text)
    return kept


def _pattern(line: _Line) -> str:
    return re.sub(r"[\d\s]", "", line.text)


def _repeats(line: _Line, other: _Line) -> bool:
    """Whether two lines have the same place and text, except for numbers that count pages. Rows of figures do not."""
    if abs(line.level - other.level) > 0.02 or _pattern(line) != _pattern(other):
        return False
    ours, theirs = (re.findall(r"\d{1,18}", each.text) for each in (line, other))
    return len(ours) == len(theirs) and all(int(a) - int(b) in (0, line.page - other.page) for a, b in zip(ours, theirs))
