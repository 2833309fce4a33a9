"""What a reader sees on a PDF page: its characters, form values and check boxes, without what is marked for redaction."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass
from typing import Any

import numpy
from pypdfium2 import raw

from ..text import ATTACHMENTS, COMMENTS, MIN_CONTRAST
from .glyphs import Array, Glyphs, Grid, Placed, find_bounds, list_objects, read_glyphs
from .sight import (
    MIN_INK_CONTRAST,
    area,
    find_drawn,
    find_text_layer,
    have_contrast,
    render,
)

TICKED, UNTICKED = "☒", "☐"
#: The least and the greatest side of a drawn check box, in points.
_BOX_POINTS = 5, 18


@dataclass
class Page:
    """A page, in the coordinates of its pixels."""

    glyphs: Glyphs
    is_seen: Array
    #: The check boxes of a form, and those that are merely drawn, each with its character.
    fields: list[tuple[str, Array]]
    squares: list[tuple[str, Array]]
    #: The pixels without the text.
    background: Array
    #: Whether the page is mostly a picture, and whether a text layer transcribes that.
    is_picture: bool
    is_transcribed: bool


def read_page(document: Any, number: int, left_out: Counter[str]) -> Page:
    """Renders and reads a page, and counts its comments and attachments."""
    page = document[number]
    grid = Grid(page)
    shown = drawn = render(page, grid)
    annotations = _annotations(page, grid, left_out)
    withheld = annotations[raw.FPDF_ANNOT_REDACT]
    if annotations[raw.FPDF_ANNOT_WIDGET]:
        # This makes the values of a form part of the page, but also the comments that are written on it.
        raw.FPDFPage_Flatten(page, raw.FLAT_NORMALDISPLAY)
        page.close()
        page = document[number]
        withheld += annotations[raw.FPDF_ANNOT_FREETEXT]
        drawn = render(page, grid)
    objects = list_objects(page)
    glyphs = read_glyphs(page, objects[raw.FPDF_PAGEOBJ_TEXT], grid)
    images = find_bounds(objects[raw.FPDF_PAGEOBJ_IMAGE], grid)
    for (image, _), box in zip(objects[raw.FPDF_PAGEOBJ_IMAGE], images):
        # A picture is slow to draw again, and matters only where there is text.
        if not ((glyphs.box[:, :2] < box[2:] + 2) & (box[:2] - 2 < glyphs.box[:, 2:])).all(axis=1).any():
            raw.FPDFPageObj_SetIsActive(image, False)
    is_seen, background = find_drawn(page, grid, objects[raw.FPDF_PAGEOBJ_TEXT], glyphs, drawn)
    is_seen[is_seen] = have_contrast(shown, glyphs.box[is_seen], MIN_CONTRAST)
    squares = _find_squares(objects[raw.FPDF_PAGEOBJ_PATH], grid, shown)
    pictures = numpy.zeros(shown.shape[:2], bool)
    for box in images:
        pictures[area(box)] = True
    page.close()

    is_picture, is_transcribed = bool(numpy.count_nonzero(pictures) >= pictures.size / 2), False
    if is_picture:
        layer = find_text_layer(glyphs, is_seen, background, pictures)
        is_seen, is_transcribed = is_seen | layer, bool(layer.any())
    is_seen &= ~lie_within(glyphs.box, withheld)
    fields = [(state, box) for state in (TICKED, UNTICKED) for box in annotations[state]]
    fields = [(state, box) for state, box in fields if have_contrast(shown, box[None], MIN_CONTRAST)[0]]
    fields = [(state, box) for state, box in fields if not lie_within(box[None], withheld)[0]]
    taken = withheld + annotations[raw.FPDF_ANNOT_WIDGET]
    squares = [(state, box) for state, box in squares if not lie_within(box[None], taken)[0]]
    return Page(glyphs, is_seen, fields, squares, background, is_picture, is_transcribed)


def lie_within(boxes: Array, others: list[Array]) -> Array:
    """Whether the centre of each box lies in one of the others."""
    centres, result = (boxes[:, :2] + boxes[:, 2:]) / 2, numpy.zeros(len(boxes), bool)
    for other in others:
        result |= ((other[:2] <= centres) & (centres < other[2:])).all(axis=1)
    return result


def _annotations(page: Any, grid: Grid, left_out: Counter[str]) -> dict[int | str, list[Array]]:
    """Counts comments and attachments, and returns the boxes of the annotations by type, and of check boxes by state."""
    boxes: dict[int | str, list[Array]] = defaultdict(list)
    for index in range(raw.FPDFPage_GetAnnotCount(page)):
        annotation, edges = raw.FPDFPage_GetAnnot(page, index), raw.FS_RECTF()
        kind = raw.FPDFAnnot_GetSubtype(annotation)
        if kind in (raw.FPDF_ANNOT_REDACT, raw.FPDF_ANNOT_WIDGET, raw.FPDF_ANNOT_FREETEXT):
            raw.FPDFAnnot_GetRect(annotation, edges)
            boxes[kind].append(grid.boxes([edges.left, edges.bottom, edges.right, edges.top])[0])
        is_shown = not raw.FPDFAnnot_GetFlags(annotation) & (raw.FPDF_ANNOT_FLAG_HIDDEN | raw.FPDF_ANNOT_FLAG_NOVIEW)
        if kind == raw.FPDF_ANNOT_WIDGET and is_shown and page.formenv:
            field = raw.FPDFAnnot_GetFormFieldType(page.formenv, annotation)
            if field in (raw.FPDF_FORMFIELD_CHECKBOX, raw.FPDF_FORMFIELD_RADIOBUTTON):
                boxes[TICKED if raw.FPDFAnnot_IsChecked(page.formenv, annotation) else UNTICKED].append(boxes[kind][-1])
        if kind == raw.FPDF_ANNOT_FILEATTACHMENT:
            left_out[ATTACHMENTS] += 1
        elif kind not in (raw.FPDF_ANNOT_LINK, raw.FPDF_ANNOT_WIDGET, raw.FPDF_ANNOT_POPUP):
            # The length includes a terminator of two bytes.
            left_out[COMMENTS] += raw.FPDFAnnot_GetStringValue(annotation, b"Contents", None, 0) > 2
        raw.FPDFPage_CloseAnnot(annotation)
    return boxes


def _find_squares(paths: list[Placed], grid: Grid, shown: Array) -> list[tuple[str, Array]]:
    """The small squares whose outline shows on the page. One is ticked if anything shows inside it."""
    boxes = find_bounds(paths, grid)
    sides = (boxes[:, 2:] - boxes[:, :2]) / grid.scale
    short, long = sides.min(axis=1), sides.max(axis=1)
    squares: list[tuple[str, Array]] = []
    for box in boxes[(short >= _BOX_POINTS[0]) & (long <= _BOX_POINTS[1]) & (long < 1.25 * short)]:
        grey = shown[area(box)][:, :, 1]
        is_ink = grey.max() - grey >= MIN_INK_CONTRAST
        rows, columns = (numpy.flatnonzero(is_ink.mean(axis=axis) > 0.7) for axis in (1, 0))
        if not len(rows) or not len(columns) or min(numpy.ptp(rows), numpy.ptp(columns)) < 0.6 * len(grey):
            continue
        margin = max(3, len(grey) // 5)
        inside = is_ink[rows[0] + margin : rows[-1] - margin + 1, columns[0] + margin : columns[-1] - margin + 1]
        # A filled square is a bullet, or the key to a chart.
        if not inside.all() and not lie_within(box[None], [other for _, other in squares[-4:]])[0]:
            squares.append((TICKED if inside.mean() > 0.1 else UNTICKED, box))
    return squares
