"""Finds the ruled lines of a PDF page in its pixels without text, which show them however the file draws them."""

from __future__ import annotations

import numpy

from ..text import MIN_CONTRAST
from .glyphs import Array
from .page import Page
from .phrases import Phrase
from .sight import area

#: How far from the middle of a line the paper begins, in pixels.
_REACH = 3


class Rules:
    """The thin, dark lines of a page, in the coordinates of the words with one direction."""

    def __init__(self, page: Page, angle: float) -> None:
        turns = round(angle / 90)
        # The strokes of a scan's letters would pass for rules, and so would the sides of check boxes.
        grey = page.background[:0, :, 1] if page.is_picture or abs(angle - 90 * turns) > 0.1 else page.background[:, :, 1]
        if boxes := page.fields + page.squares:
            grey = grey.copy()
            for _, box in boxes:
                grey[area((box + [-_REACH, -_REACH, _REACH, _REACH]).clip(0))] = 255
        self._pixels = numpy.rot90(grey, turns)
        height, width = self._pixels.shape
        self._x, self._y = width * (turns % 4 in (2, 3)), height * (turns % 4 in (1, 2))

    def crossing(self, line: Phrase) -> list[float]:
        """The places at which a vertical rule crosses the whole height of a row."""
        rows = [round(self._y + line.base + ems * line.size) for ems in (-0.75, -0.35, 0.1)]
        if rows[0] < 0 or rows[-1] >= len(self._pixels):
            return []
        top, middle, bottom = (self._pixels[row] for row in rows)
        if not len(places := _find_lines(middle)):
            return []
        is_long = numpy.maximum(top[places], bottom[places]).astype(int) - middle[places] < MIN_CONTRAST
        return [x + 0.5 - self._x for x in places[is_long].tolist()]

    def divide(self, above: Phrase, below: Phrase) -> bool:
        """Whether a horizontal rule runs between two lines. Unlike an underline, it extends beyond them."""
        x = round(self._x + min(above.left, below.left)) - _REACH
        top, bottom = (max(round(self._y + line.base) - _REACH, 0) for line in (above, below))
        if not 0 <= x < self._pixels.shape[1]:
            return False
        return len(_find_lines(self._pixels[top:bottom, x])) > 0


def _find_lines(grey: Array) -> Array:
    grey = grey.astype(numpy.int16)
    beside = numpy.minimum(grey[: -2 * _REACH], grey[2 * _REACH :])
    return (beside - grey[_REACH:-_REACH] >= MIN_CONTRAST).nonzero()[0] + _REACH
