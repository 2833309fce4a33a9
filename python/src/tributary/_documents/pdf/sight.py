"""Finds out which characters of a PDF page a reader sees, by rendering the page with and without them.

A character is visible if drawing it changes the pixels in its box. That one test covers boxes and pictures over text, text in
the background's colour, clipping, transparency and hidden layers. A pixel that two texts could have changed proves nothing, so
that a label on a black box does not vouch for the words beneath it. Where such pixels would decide, the texts are drawn
separately. The text layer of a scan is never drawn, and counts where the scan has ink.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from typing import Any

import numpy
from pypdfium2 import raw

from ..text import MIN_CONTRAST
from .glyphs import Array, Glyphs, Grid, Placed, address, find_bounds, mask

#: The contrast that distinguishes ink from the noise of a scan.
MIN_INK_CONTRAST = 48


def render(page: Any, grid: Grid) -> Array:
    """The page's pixels, with three colours and an unused channel."""
    pixels = numpy.full((grid.height, grid.width, 4), 255, numpy.uint8)
    bitmap = raw.FPDFBitmap_CreateEx(grid.width, grid.height, raw.FPDFBitmap_BGRx, pixels.ctypes.data, 4 * grid.width)
    arguments = bitmap, page.raw, 0, 0, grid.width, grid.height, 0, raw.FPDF_ANNOT
    raw.FPDF_RenderPageBitmap(*arguments)
    if page.formenv:
        raw.FPDF_FFLDraw(page.formenv, *arguments)
    raw.FPDFBitmap_Destroy(bitmap)
    return pixels


def area(box: Iterable[int]) -> tuple[slice, slice]:
    """The rows and columns of a box."""
    left, top, right, bottom = box
    return slice(top, bottom), slice(left, right)


def find_drawn(page: Any, grid: Grid, texts: list[Placed], glyphs: Glyphs, drawn: Array) -> tuple[Array, Array]:
    """Returns which characters change the page, whose pixels are ``drawn``, and the pixels without any text."""
    handles = {address(each): each for each, _ in texts}
    is_painted = ~glyphs.is_unpainted & (glyphs.box[:, 2:] > glyphs.box[:, :2]).all(axis=1)
    if not is_painted.any():
        return is_painted, drawn
    # Whether one text can reach a pixel, and whether several can. Smoothing spreads a letter by a pixel.
    is_reached, is_shared = numpy.zeros((2, grid.height, grid.width), bool)
    reach = grid.clip(find_bounds(texts, grid) + [-1, -1, 1, 1])
    for box in map(area, reach.tolist()):
        is_shared[box] |= is_reached[box]
        is_reached[box] = True
    _switch(handles.values(), False)
    background = render(page, grid)
    is_drawn = is_painted & _fill_boxes(drawn, background, glyphs.box, is_shared)

    doubtful: dict[int, list[int]] = defaultdict(list)
    for index in numpy.flatnonzero(is_painted & ~is_drawn).tolist():
        if is_shared[area(glyphs.box[index])].any() and glyphs.owner[index] in handles:
            doubtful[glyphs.owner[index]].append(index)
    for layer in _separate(list(doubtful), glyphs, grid):
        _switch((handles[owner] for owner in layer), True)
        indices = [index for owner in layer for index in doubtful[owner]]
        is_drawn[indices] = _fill_boxes(render(page, grid), background, glyphs.box[indices], None)
        _switch((handles[owner] for owner in layer), False)
    return is_drawn, background


def have_contrast(pixels: Array, boxes: Array, minimum: int) -> Array:
    """Whether the colours in and just around each box span at least ``minimum``."""
    height, width = pixels.shape[:2]
    is_filled = (boxes[:, 2:] > boxes[:, :2]).all(axis=1)
    around = (boxes + [-1, -1, 1, 1]).clip(0, [width, height] * 2)
    left, top, right, bottom = around.T
    # Some pixels of the middle row settle nearly every case.
    sample = pixels[(top + bottom) // 2 % height, (left + (right - left - 1) * numpy.arange(12)[:, None] // 11) % width, 1]
    result: Array = is_filled & (numpy.ptp(sample, axis=0) >= minimum)
    for index in numpy.flatnonzero(is_filled & ~result):
        result[index] = numpy.ptp(pixels[area(around[index])], axis=(0, 1))[:3].max() >= minimum
    return result


def find_text_layer(glyphs: Glyphs, is_seen: Array, scan: Array, pictures: Array) -> Array:
    """Returns the undrawn characters that lie on ink, if they transcribe a scan that covers the pixels ``pictures``."""
    is_undrawn = ~is_seen
    is_undrawn[~is_seen] = [pictures[area(box)].any() for box in glyphs.box[~is_seen].tolist()]
    is_inked = is_undrawn.copy()
    is_inked[is_undrawn] = have_contrast(scan, glyphs.box[is_undrawn], MIN_INK_CONTRAST)
    # Some programs put ordinary text behind the scan. Unlike covered text, nearly all of it coincides with ink.
    if numpy.count_nonzero(pictures) < 0.9 * pictures.size or is_inked.sum() < 0.9 * is_undrawn.sum():
        is_inked &= glyphs.is_unpainted
    if is_inked.sum() > is_seen.sum():
        sample = scan[::4, ::4, 1][pictures[::4, ::4]]
        if (abs(sample - numpy.median(sample)) < MIN_INK_CONTRAST).mean() > 0.6:
            # OCR places small marks too roughly to be found.
            return numpy.asarray(is_inked | (is_undrawn & glyphs.is_unpainted & ~mask(glyphs.text, str.isalnum)))
    return numpy.zeros_like(is_seen)


def _switch(objects: Iterable[Any], is_active: bool) -> None:
    for each in objects:
        raw.FPDFPageObj_SetIsActive(each, is_active)


def _fill_boxes(drawn: Array, background: Array, boxes: Array, is_ignored: Array | None, step: int = 4) -> Array:
    """Whether the pixels that differ span half of each box in both directions, unlike the tip of a covered letter.

    Every fourth row of pixels settles most cases, and all rows settle the rest.
    """
    left, top, right, bottom = boxes.T
    result, width = numpy.zeros(len(boxes), bool), drawn.shape[1]
    box, row = _enumerate((bottom - top + step // 2) // step)
    line, column = _enumerate((right - left)[box])
    places = ((top[box] + step // 4 + step * row) * width + left[box])[line] + column
    ours, theirs = (pixels.reshape(-1).view(numpy.uint32)[places].view(numpy.uint8) for pixels in (drawn, background))
    differs = numpy.maximum(ours, theirs) - numpy.minimum(ours, theirs) >= MIN_CONTRAST
    differs[3::4] = False
    is_changed = differs.view(numpy.uint32) != 0
    if is_ignored is not None:
        is_changed &= ~is_ignored.reshape(-1)[places]
    if len(changed := numpy.flatnonzero(is_changed)):
        box, row, column = box[line[changed]], row[line[changed]], column[changed]
        firsts = numpy.flatnonzero(numpy.diff(box, prepend=-1))
        down = step * (numpy.maximum.reduceat(row, firsts) - row[firsts])
        across = numpy.maximum.reduceat(column, firsts) - numpy.minimum.reduceat(column, firsts)
        box = box[firsts]
        result[box] = (down + 2 >= (bottom - top)[box] / 2) & (across + 2 >= (right - left)[box] / 2)
    if step > 1:
        result[~result] = _fill_boxes(drawn, background, boxes[~result], is_ignored, 1)
    return result


def _enumerate(counts: Array) -> tuple[Array, Array]:
    """For groups of these sizes, each member's group and its place in it."""
    groups = numpy.repeat(numpy.arange(len(counts)), counts)
    return groups, numpy.arange(len(groups)) - (numpy.cumsum(counts) - counts)[groups]


def _separate(owners: list[int], glyphs: Glyphs, grid: Grid) -> list[list[int]]:
    """Divides text objects into layers within which no two overlap."""
    layers, occupied = defaultdict(list), numpy.zeros((grid.height, grid.width), numpy.uint16)
    for owner in owners:
        # Each bit stands for a layer. Text in a pile of more than 16 is illegible.
        boxes, taken = [*map(area, glyphs.box[glyphs.owner == owner].tolist())], 0
        for box in boxes:
            taken |= int(numpy.bitwise_or.reduce(occupied[box], axis=None))
        if free := ~taken & (taken + 1) & 0xFFFF:
            layers[free].append(owner)
            for box in boxes:
                occupied[box] |= free
    return list(layers.values())
