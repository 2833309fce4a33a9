"""Assembles the visible characters of a PDF file into text, without running headers, and recognises files that have none."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter, defaultdict
from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from typing import Any

import pypdfium2
from pypdfium2 import raw

from ..text import (
    ATTACHMENTS,
    DAMAGED,
    HEADERS,
    HIDDEN,
    SCANNED,
    UNKNOWN,
    UNREADABLE,
    Refused,
    join_lines,
)
from .columns import find_regions
from .page import Page, read_page
from .phrases import find_phrases
from .rules import Rules
from .tables import write_rows
from .words import read_words

#: The share of a page's height, at its top and at its bottom, in which headers and stamps are expected.
MARGIN = 0.15
#: The most characters that stamps add to a scan, within the margins and between them.
MAX_STAMP_LENGTH, MAX_CENTRAL_STAMP_LENGTH = 300, 60
#: A header must recur twice within this many pages before and after its own.
HEADER_REACH = 4

_PROTECTED = "is protected by rights management: open it, and save a copy without protection"


@dataclass(frozen=True)
class _Line:
    text: str
    page: int
    #: The distance from the top, as a share of the page's height.
    level: float

    @property
    def is_marginal(self) -> bool:
        return not MARGIN < self.level < 1 - MARGIN

    @cached_property
    def pattern(self) -> str:
        """The text without its numbers."""
        return re.sub(r"[\d\s|]", "", self.text)


def read_pdf(data: bytes, left_out: Counter[str]) -> str:
    """Returns the visible text, line by line."""
    document, pages, has_content = _open(data), [], False
    left_out[ATTACHMENTS] += document.count_attachments()
    for number in range(len(document)):
        page = read_page(document, number, left_out)
        lines, is_picture = _lines(page, number, left_out), page.is_picture and not page.is_transcribed
        central = sum(len(line.text) for line in lines if not line.is_marginal)
        marginal = sum(len(line.text) for line in lines if line.is_marginal)
        is_scan = is_picture and marginal <= MAX_STAMP_LENGTH and central <= MAX_CENTRAL_STAMP_LENGTH
        left_out[SCANNED] += is_scan
        has_content |= not is_scan and (central > 0 or marginal > MAX_STAMP_LENGTH)
        pages.append(lines)
    document.close()
    if left_out[SCANNED] and not has_content:
        raise Refused("is a scan without text: add a text layer by OCR, such as with `ocrmypdf --force-ocr`")
    text = "\n".join(join_lines(_without_headers(pages, left_out)))
    # A wrong map gives mostly symbols, even apart from dotted lines and rules.
    words = [word for word in text.split() if word != "|" and UNKNOWN not in word]
    characters = re.sub(r"(\W|_)\1{2,}", "", "".join(words))
    symbols = sum(count for character, count in Counter(characters).items() if unicodedata.category(character)[0] in "PS")
    if left_out[UNREADABLE] > len(words) or symbols > len(characters) / 2:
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


def _lines(page: Page, number: int, left_out: Counter[str]) -> list[_Line]:
    lines = []
    for angle, words in read_words(page, left_out):
        rules = Rules(page, angle)
        for rows in find_regions(find_phrases(words)):
            lines += [_Line(text, number, level) for text, level in write_rows(rows, rules) if text.strip(f"{UNKNOWN} |")]
    return lines


def _without_headers(pages: list[list[_Line]], left_out: Counter[str]) -> list[str]:
    margins = [[line for line in lines if line.is_marginal] for lines in pages]
    kept, headings = [], set()
    for number, lines in enumerate(pages):
        alike = defaultdict(list)
        for line in chain(*margins[max(number - HEADER_REACH, 0) : number + HEADER_REACH + 1]):
            alike[line.pattern].append(line)
        recurring = {
            line
            for line in margins[number]
            if len({other.page for other in alike[line.pattern] if _repeats(line, other)}) >= 3
        }
        body = [line.level for line in lines if line not in recurring]
        for line in lines:
            is_header = line in recurring and body and not min(body) + 0.01 < line.level < max(body) - 0.01
            # A line directly above the text may be the heading of a long table, and is kept once.
            if is_header and 0 < min(body) - line.level < 0.025 and line.pattern not in headings:
                headings.add(line.pattern)
                is_header = False
            if is_header:
                left_out[HEADERS] += 1
            else:
                kept.append(line.text)
    return kept


def _repeats(line: _Line, other: _Line) -> bool:
    """Whether two lines with one pattern have the same place, and differ only in numbers that count pages."""
    if abs(line.level - other.level) > 0.02:
        return False
    ours, theirs = (re.findall(r"\d{1,18}", each.text) for each in (line, other))
    return len(ours) == len(theirs) and all(int(a) - int(b) in (0, line.page - other.page) for a, b in zip(ours, theirs))
