"""Finds out which characters of a PDF page a reader sees, by rendering the page with and without them.

A character is visible if drawing it changes the pixels in its box. That one test covers boxes and pictures over text, text in
the background's colour, clipping, transparency and hidden layers. Overlapping texts are drawn separately, so that a label on
a black box does not vouch for the words beneath it. The text layer of a scan is never drawn, and counts where the scan has ink.
"""

from __future__ import annotations

import ctypes
import math
import re
from collections import Counter, defaultdict
from dataclasses import dataclass
from typing import Any

import numpy
from numpy.typing import NDArray
from pypdfium2 import raw

from .text import ATTACHMENTS, COMMENTS, MIN_CONTRAST

PIXELS_PER_POINT = 2
MAX_PIXELS = 16_000_000
#: The contrast that distinguishes ink from the noise of a scan.
MIN_INK_CONTRAST = 48
_MAX_NESTING = 64
#: Stands for a ticked check box or radio button among the types of annotations.
_TICKED = -1

Pixels = NDArray[numpy.uint8]
#: Rows and columns of pixels.
Box = tuple[slice, slice]


@dataclass
class Glyph:
    """A character on a page. White space has no box."""

    text: str
    box: Box = (slice(0, 0), slice(0, 0))
    #: The distance from the top, as a share of the page's height.
    level: float = 0
    #: Whether the font says which character this is.
    is_mapped: bool = True
    is_seen: bool = False
    #: Whether it has the rendering mode that OCR programs use.
    is_unpainted: bool = False


def read_glyphs(document: Any, number: int, left_out: Counter[str]) -> tuple[list[Glyph], bool]:
    """Returns a page's characters in the order of the file, and whether the page is mostly a picture without a text layer."""
    page = document[number]
    shown = _render(page)
    annotations = _annotations(page, _Grid(page, shown), left_out)
    withheld = annotations[raw.FPDF_ANNOT_REDACT]
    if annotations[raw.FPDF_ANNOT_WIDGET]:
        # This makes the values of a form part of the page, but also the comments that are written on it.
        raw.FPDFPage_Flatten(page, raw.FLAT_NORMALDISPLAY)
        page.close()
        page = document[number]
        withheld += annotations[raw.FPDF_ANNOT_FREETEXT]
    grid = _Grid(page, shown)
    _remove_replacement_texts(page)
    glyphs, by_object = _characters(page, grid)
    pictures = numpy.zeros(shown.shape[:2], bool)
    for each in page.get_objects(max_depth=_MAX_NESTING):
        if each.type == raw.FPDF_PAGEOBJ_TEXT:
            raw.FPDFPageObj_SetIsActive(each, False)
        elif each.type == raw.FPDF_PAGEOBJ_IMAGE:
            pictures[grid.box(*_bounds(each))] = True
    background = _render(page) if by_object else shown
    for layer in _separate(by_object, pictures.shape):
        drawn = _render(page, layer)
        changed = numpy.maximum(drawn, background) - numpy.minimum(drawn, background) >= MIN_CONTRAST
        for glyph in (glyph for address in layer for glyph in by_object[address]):
            glyph.is_seen = _fills_box(changed[glyph.box]) and _contrast(shown, glyph.box) >= MIN_CONTRAST
    page.close()
    is_picture = pictures.mean() >= 0.5 and not _accept_text_layer(glyphs, background, pictures)
    for box in annotations[_TICKED]:
        if _contrast(shown, box) >= MIN_CONTRAST:
            _insert_tick(glyphs, Glyph("☒", box, box[0].stop / grid.height, is_seen=True))
    for rows, columns in withheld:
        for glyph in glyphs:
            y, x = ((side.start + side.stop) / 2 for side in glyph.box)
            glyph.is_seen &= not (rows.start <= y < rows.stop and columns.start <= x < columns.stop)
    return glyphs, bool(is_picture)


class _Grid:
    """Maps the coordinates of a page, which may be rotated and cropped, to its pixels."""

    def __init__(self, page: Any, pixels: Pixels) -> None:
        self.height, self.width = pixels.shape[:2]
        self._edges, self._turns = page.get_bbox(), page.get_rotation() // 90

    def box(self, left: float, bottom: float, right: float, top: float) -> Box:
        """The pixels that a rectangle touches."""
        x0, y0, x1, y1 = self._edges
        across = sorted((x - x0) / (x1 - x0) for x in (left, right))
        down = sorted((y1 - y) / (y1 - y0) for y in (top, bottom))
        for _ in range(self._turns):
            across, down = [1 - down[1], 1 - down[0]], across
        rows, columns = (
            slice(max(math.floor(start * size), 0), max(math.ceil(stop * size), 0))
            for (start, stop), size in ((down, self.height), (across, self.width))
        )
        return rows, columns


def _render(page: Any, activated: list[int] | None = None) -> Pixels:
    """Renders the page, with the text objects at these addresses switched on meanwhile."""
    objects = [ctypes.cast(address, raw.FPDF_PAGEOBJECT) for address in activated or []]
    for each in objects:
        raw.FPDFPageObj_SetIsActive(each, True)
    bitmap = page.render(scale=min(PIXELS_PER_POINT, math.sqrt(MAX_PIXELS / math.prod(page.get_size()))))
    for each in objects:
        raw.FPDFPageObj_SetIsActive(each, False)
    return numpy.array(bitmap.to_numpy()[:, :, :3])


def _annotations(page: Any, grid: _Grid, left_out: Counter[str]) -> dict[int, list[Box]]:
    """Counts comments and attachments, and returns the boxes of the annotations by their type."""
    boxes = defaultdict(list)
    for index in range(raw.FPDFPage_GetAnnotCount(page)):
        annotation, edges = raw.FPDFPage_GetAnnot(page, index), raw.FS_RECTF()
        kind = raw.FPDFAnnot_GetSubtype(annotation)
        raw.FPDFAnnot_GetRect(annotation, edges)
        boxes[kind].append(grid.box(edges.left, edges.bottom, edges.right, edges.top))
        is_shown = not raw.FPDFAnnot_GetFlags(annotation) & (raw.FPDF_ANNOT_FLAG_HIDDEN | raw.FPDF_ANNOT_FLAG_NOVIEW)
        if is_shown and page.formenv and raw.FPDFAnnot_IsChecked(page.formenv, annotation):
            boxes[_TICKED].append(boxes[kind][-1])
        if kind == raw.FPDF_ANNOT_FILEATTACHMENT:
            left_out[ATTACHMENTS] += 1
        elif kind not in (raw.FPDF_ANNOT_LINK, raw.FPDF_ANNOT_WIDGET, raw.FPDF_ANNOT_POPUP):
            # The length includes a terminator of two bytes.
            left_out[COMMENTS] += raw.FPDFAnnot_GetStringValue(annotation, b"Contents", None, 0) > 2
        raw.FPDFPage_CloseAnnot(annotation)
    return boxes


def _insert_tick(glyphs: list[Glyph], tick: Glyph) -> None:
    """Puts a tick beside the nearest character on its line, because it means nothing without its label."""
    rows, columns = tick.box
    gaps = {
        index: max(glyph.box[1].start - columns.stop, columns.start - glyph.box[1].stop)
        for index, glyph in enumerate(glyphs)
        if glyph.is_seen and rows.start <= (glyph.box[0].start + glyph.box[0].stop) / 2 < rows.stop
    }
    place = len(glyphs)
    if beside := [index for index, gap in gaps.items() if gap >= 0]:
        nearest = min(beside, key=lambda index: gaps[index])
        place = nearest + (glyphs[nearest].box[1].start < columns.start)
    glyphs[place:place] = [Glyph(" "), tick, Glyph(" ")]


def _remove_replacement_texts(page: Any) -> None:
    """Makes PDFium read what is drawn instead of its ``ActualText``, where a redaction may have left the original words."""
    buffer, length = (ctypes.c_ubyte * 4096)(), ctypes.c_ulong()
    for each in page.get_objects([raw.FPDF_PAGEOBJ_TEXT], max_depth=_MAX_NESTING):
        for index in range(raw.FPDFPageObj_CountMarks(each)):
            mark = raw.FPDFPageObj_GetMark(each, index)
            if raw.FPDFPageObjMark_GetParamBlobValue(mark, b"ActualText", buffer, len(buffer), length):
                data = bytes(buffer)[: length.value]
                text = data.decode("utf-16" if data.startswith(b"\xfe\xff") else "latin-1", "replace")
                # Ligatures and the clusters of other scripts need their replacement.
                if length.value > len(buffer) or len(re.findall("[0-9A-Za-z]", text)) > 3:
                    raw.FPDFPageObjMark_RemoveParam(each, mark, b"ActualText")


def _characters(page: Any, grid: _Grid) -> tuple[list[Glyph], dict[int, list[Glyph]]]:
    """All characters, and those of a legible size by the address of the text object that draws them."""
    text, glyphs, by_object = page.get_textpage(), [], defaultdict(list)
    for index in range(text.count_chars()):
        glyph = Glyph(chr(min(raw.FPDFText_GetUnicode(text, index), 0x10FFFF)))
        if raw.FPDFText_IsHyphen(text, index) == 1:
            # At the end of a line, a hyphen divides a word, unless a number follows.
            if not ord("0") <= raw.FPDFText_GetUnicode(text, index + 1) <= ord("9"):
                continue
            glyph.text = "-"
        glyphs.append(glyph)
        if not glyph.text.isspace() and (owner := raw.FPDFText_GetTextObject(text, index)):
            left, bottom, right, top = text.get_charbox(index)
            box = grid.box(left, bottom, right, top)
            glyph.level = box[0].stop / grid.height
            glyph.is_mapped = not raw.FPDFText_HasUnicodeMapError(text, index)
            glyph.is_unpainted = raw.FPDFTextObj_GetTextRenderMode(owner) == raw.FPDF_TEXTRENDERMODE_INVISIBLE
            if glyph.is_unpainted:
                # Tesseract's codes are Unicode, but PDFium reads only the first 256 entries of its map.
                glyph.is_mapped |= glyph.text > "\xff"
                # The fonts of text layers often have empty glyphs.
                glyph.box = grid.box(*text.get_charbox(index, loose=True)) if min(right - left, top - bottom) < 0.1 else box
            elif max(right - left, top - bottom) >= 0.9 or not glyph.text.isalnum():
                glyph.box = box
                by_object[ctypes.addressof(owner.contents)].append(glyph)
    text.close()
    return glyphs, by_object


def _bounds(picture: Any) -> Any:
    """The bounds on the page of an object that may be nested in forms."""
    bounds, form = picture.get_bounds(), picture.container
    while form is not None:
        bounds, form = form.get_matrix().on_rect(*bounds), form.container
    return bounds


def _separate(by_object: dict[int, list[Glyph]], shape: tuple[int, ...]) -> list[list[int]]:
    """Divides the text objects into layers within which no two overlap."""
    layers, occupied = defaultdict(list), numpy.zeros(shape, numpy.uint16)
    for address, glyphs in by_object.items():
        # Each bit stands for a layer. Text in a pile of more than 16 is illegible.
        taken = 0
        for glyph in glyphs:
            taken |= int(numpy.bitwise_or.reduce(occupied[glyph.box], axis=None))
        if free := ~taken & (taken + 1) & 0xFFFF:
            layers[free].append(address)
            for glyph in glyphs:
                occupied[glyph.box] |= free
    return list(layers.values())


def _fills_box(changed: NDArray[numpy.bool_]) -> bool:
    """Whether the changed pixels span half of a box in both directions, unlike the tip of a covered letter."""
    rows, columns, _ = (indices.tolist() for indices in changed.nonzero())
    height, width = changed.shape[:2]
    return bool(rows) and rows[-1] - rows[0] + 2 >= height / 2 and max(columns) - min(columns) + 2 >= width / 2


def _contrast(pixels: Pixels, box: Box) -> int:
    """The range of the colours in and just around a box."""
    rows, columns = (slice(max(side.start - 1, 0), side.stop + 1) for side in box)
    return int(numpy.ptp(pixels[rows, columns], axis=(0, 1)).max()) if pixels[box].size else 0


def _accept_text_layer(glyphs: list[Glyph], scan: Pixels, pictures: NDArray[numpy.bool_]) -> bool:
    """Marks the undrawn characters that lie on ink as seen, if they transcribe a scan. Returns whether they do."""
    undrawn = [glyph for glyph in glyphs if not glyph.is_seen and pictures[glyph.box].any()]
    inked = [glyph for glyph in undrawn if _contrast(scan, glyph.box) >= MIN_INK_CONTRAST]
    # Some programs put ordinary text behind the scan. Unlike covered text, nearly all of it coincides with ink.
    if pictures.mean() < 0.9 or len(inked) < 0.9 * len(undrawn):
        inked = [glyph for glyph in inked if glyph.is_unpainted]
    sample = scan[::4, ::4, 1][pictures[::4, ::4]]
    is_paper = (abs(sample - numpy.median(sample)) < MIN_INK_CONTRAST).mean() > 0.6
    if not is_paper or len(inked) <= sum(glyph.is_seen for glyph in glyphs):
        return False
    # OCR places small marks too roughly to be found.
    for glyph in inked + [glyph for glyph in undrawn if glyph.is_unpainted and not glyph.text.isalnum()]:
        glyph.is_seen = True
    return True
