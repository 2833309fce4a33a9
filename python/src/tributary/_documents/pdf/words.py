"""Groups the visible characters of a PDF page into words, each of which has one baseline and no gap.

Distances are in ems, that is, multiples of the font size.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from dataclasses import dataclass
from functools import cache

import numpy

from ..text import HIDDEN, UNKNOWN, UNREADABLE
from .glyphs import LINE_BREAK, NO_SPACE, SPACE, Array, Glyphs, mask
from .page import TICKED, Page, lie_within

#: The widest gaps that are no space: between digits, and between other characters.
MAX_DIGIT_GAP, MAX_LETTER_GAP = 0.14, 0.3
#: The least change of the baseline that raises or lowers a character, and one that is smaller than its neighbour.
MIN_SHIFT, MIN_SMALL_SHIFT = 0.1, 0.03
#: The share of its neighbour's size below which a character is smaller.
SMALLER = 0.85


@dataclass
class Word:
    """A word or a part of one. Its coordinates are pixels, turned so that it runs across and later lines lie below."""

    text: str
    left: float
    right: float
    base: float
    size: float
    #: Its place in the file's order.
    order: float
    #: Whether the file has a space before it.
    is_spaced: bool
    #: The distance from the top, as a share of the page's height.
    level: float

    def is_level_with(self, other: Word) -> bool:
        """Whether both stand on one baseline."""
        small, large = (self.size, other.size) if self.size < other.size else (other.size, self.size)
        return abs(self.base - other.base) <= (MIN_SMALL_SHIFT if small < SMALLER * large else MIN_SHIFT) * large


@cache
def is_right_to_left(character: str) -> bool:
    """Whether a character belongs to a script such as Arabic or Hebrew."""
    return unicodedata.bidirectional(character) in ("R", "AL")


def read_words(page: Page, left_out: Counter[str]) -> list[tuple[float, list[Word]]]:
    """Returns the words for each direction of writing, with its angle. The main direction is first."""
    glyphs = page.glyphs
    is_kept = _without_covered(glyphs, page.is_seen, left_out)
    # A form draws its ticks as characters of a symbol font.
    is_kept &= ~lie_within(glyphs.box, [box for _, box in page.fields]) | (numpy.roll(glyphs.space, -1) * glyphs.space == 0)
    text = _mark_unreadable(glyphs, is_kept, left_out)
    angles = glyphs.angle + 90 * _is_vertical(glyphs)
    angles = (angles + 7.5) % 360 - 7.5
    sectors, directions = numpy.round(angles / 15), []
    for sector, _ in Counter(sectors[is_kept].tolist()).most_common():
        indices = numpy.flatnonzero(is_kept & (sectors == sector))
        angle = float(numpy.sort(angles[indices])[len(indices) // 2])
        directions.append((angle, _split(glyphs, text, indices, angle, len(page.background))))
    if directions:
        _add_ticks(page, *directions[0])
    return directions


def _without_covered(glyphs: Glyphs, is_seen: Array, left_out: Counter[str]) -> Array:
    """Of a partly hidden word, one or two letters beside the cover may be half covered, and OCR is less exact still."""
    is_kept = is_seen.copy()
    # Chinese and Japanese have no spaces, so each of their characters counts as a word.
    is_alone = mask(glyphs.text, lambda each: "\u3000" <= each <= "\u9fff")
    is_start = (glyphs.space != NO_SPACE) | is_alone | numpy.roll(is_alone, 1)
    is_start[:1] = True
    edges = [*numpy.flatnonzero(is_start).tolist(), len(is_seen)]
    for word in set((numpy.cumsum(is_start) - 1)[~is_seen].tolist()):
        indices = range(edges[word], edges[word + 1])
        parts: list[list[int]] = [[]]
        for index in indices:
            if is_seen[index]:
                parts[-1].append(index)
            elif glyphs.text[index].isalnum():
                parts.append([])
        if len(parts) > 1 or not parts[0]:
            left_out[HIDDEN] += 1
            for part in parts:
                is_kept[part] = len(part) > 2 and not glyphs.is_unpainted[indices[0]]
    return is_kept


def _mark_unreadable(glyphs: Glyphs, is_kept: Array, left_out: Counter[str]) -> str:
    """Returns the text with a mark for each character that its font does not identify. Drops such bullets."""
    is_unknown = mask(glyphs.text, lambda each: each == UNKNOWN or unicodedata.category(each) in ("Cc", "Co"))
    # The codes of older fonts without a Unicode map are ASCII, which shows in the share of vowels.
    codes = "".join(glyphs.text[index] for index in numpy.flatnonzero(~glyphs.is_mapped).tolist())
    if len(codes) < 40 or sum(map(codes.count, "aeiou")) <= len(codes) / 4:
        is_unknown |= ~glyphs.is_mapped
    if not is_unknown.any():
        return glyphs.text
    is_before_word = numpy.roll(mask(glyphs.text, str.isalpha) & (glyphs.space == SPACE), -1)
    is_kept &= ~(is_unknown & (glyphs.space == LINE_BREAK) & is_before_word)
    left_out[UNREADABLE] += len(set(numpy.cumsum(glyphs.space != NO_SPACE)[is_unknown & is_kept].tolist()))
    return "".join(UNKNOWN if unknown else each for each, unknown in zip(glyphs.text, is_unknown.tolist()))


def _is_vertical(glyphs: Glyphs) -> bool:
    """Whether most characters are Chinese or Japanese, and stand below the one before."""
    across, down = numpy.diff(glyphs.room[:, 0], axis=0).T
    is_below = (abs(across) < down / 4) & (abs(glyphs.angle[1:]) < 1)
    return bool(2 * (is_below & mask(glyphs.text, "\u3000".__le__)[1:]).sum() > len(glyphs.text))


def _turn(points: Array, angle: float) -> tuple[Array, Array]:
    """The coordinates along a direction, and across it."""
    cosine, sine = numpy.cos(numpy.radians(angle)), numpy.sin(numpy.radians(angle))
    return points[..., 0] * cosine + points[..., 1] * sine, points[..., 1] * cosine - points[..., 0] * sine


def _split(glyphs: Glyphs, everything: str, indices: Array, angle: float, height: int) -> list[Word]:
    text = "".join([everything[index] for index in indices.tolist()])
    ends, base, size = _turn(glyphs.room[indices], angle)[0], _turn(glyphs.origin[indices], angle)[1], glyphs.size[indices]
    left, right = numpy.minimum(*ends.T), numpy.maximum(*ends.T)
    for mark in numpy.flatnonzero(mask(text, lambda each: unicodedata.category(each) == "Mn")[1:]).tolist():
        left[mark + 1], right[mark + 1], base[mark + 1] = left[mark], right[mark], base[mark]
    is_spaced = numpy.diff(numpy.cumsum(glyphs.space == SPACE)[indices], prepend=0) > 0

    # Each of these has an entry for each pair of neighbours.
    em = numpy.maximum(size[1:], size[:-1])
    gap = numpy.maximum(left[1:] - right[:-1], left[:-1] - right[1:]) / em
    is_letter, is_blank = mask(text, str.isalpha), mask(text, "_".__eq__)
    is_adjacent = (glyphs.space[indices][1:] == NO_SPACE) & (numpy.diff(indices) == 1)
    are_letters = is_letter[1:] & is_letter[:-1] & is_adjacent
    # Letter spacing widens all gaps of a text object alike.
    owner = numpy.unique(glyphs.owner[indices], return_inverse=True)[1][1:]
    is_sample = are_letters & (gap < 0.5)
    spacing = (
        numpy.bincount(owner, gap.clip(0) * is_sample) / numpy.bincount(owner, is_sample).clip(1) if len(owner) else gap
    )
    is_apart = gap - spacing[owner] > numpy.where(are_letters, MAX_LETTER_GAP, MAX_DIGIT_GAP)
    is_smaller = numpy.minimum(size[1:], size[:-1]) < SMALLER * em
    is_shifted = abs(numpy.diff(base)) > numpy.where(is_smaller, MIN_SMALL_SHIFT, MIN_SHIFT) * em
    # A value is often written over a row of underscores.
    is_end = is_spaced[1:] | is_apart | is_shifted | (is_blank[1:] != is_blank[:-1])

    if (is_reversed := mask(text, is_right_to_left)).any():
        text = _restore_ligatures(text, is_reversed, left, right)
        # The direction of numbers and punctuation depends on the whole line.
        is_neutral = mask(text, lambda each: unicodedata.category(each)[0] in "PS")
        kind = numpy.where(is_neutral, 2, is_reversed)
        is_mark = mask(text, lambda each: unicodedata.category(each) == "Mn")
        is_end |= ((kind[1:] != kind[:-1]) & ~is_mark[1:] & ~is_mark[:-1]) | is_neutral[1:] | is_neutral[:-1]
    starts = numpy.flatnonzero(numpy.append(True, is_end))
    texts = [text[start:stop] for start, stop in zip(starts.tolist(), [*starts[1:].tolist(), len(text)])]
    columns = (
        numpy.minimum.reduceat(left, starts),
        numpy.maximum.reduceat(right, starts),
        base[starts],
        numpy.maximum.reduceat(size, starts),
        numpy.arange(len(starts)),
        is_spaced[starts],
        (glyphs.origin[indices[starts], 1] + 1) / height,
    )
    if UNKNOWN in text:
        texts = [re.sub(f"{UNKNOWN}+", UNKNOWN, each) for each in texts]
    return list(map(Word, texts, *(column.tolist() for column in columns)))


def _restore_ligatures(text: str, is_reversed: Array, left: Array, right: Array) -> str:
    """PDFium reverses right-to-left text letter by letter, and with it the letters of one glyph, such as lam and alef."""
    is_same = is_reversed[1:] & is_reversed[:-1] & (left[1:] == left[:-1]) & (right[1:] == right[:-1])
    edges = numpy.flatnonzero(numpy.diff(is_same, prepend=False, append=False)).tolist()
    for start, last in zip(edges[::2], edges[1::2]):
        text = text[:start] + text[start : last + 1][::-1] + text[last + 1 :]
    return text


def _add_ticks(page: Page, angle: float, words: list[Word]) -> None:
    """Puts each ticked box on the line of its label. The empty boxes of that line show to which label it belongs."""
    seen, ticks = page.glyphs.box[page.is_seen], []
    # A character in a square speaks for itself, and a square without a label is part of a picture.
    squares = [(state, box) for state, box in page.squares if not lie_within(seen, [box]).any()]
    for number, (state, box) in enumerate(page.fields + squares):
        (left, right), (top, bottom) = (sorted(each.tolist()) for each in _turn(box.reshape(2, 2), angle))
        beside = [word for word in words if top - 0.2 * word.size < word.base - 0.3 * word.size < bottom + 0.2 * word.size]
        if label := min(beside, key=lambda word: max(word.left - right, left - word.right), default=None):
            order = label.order + (0.25 if label.left < left else -0.25)
            ticks.append(Word(state, left, right, label.base, label.size, order, True, label.level))
        elif number < len(page.fields):
            ticks.append(Word(state, left, right, bottom, bottom - top, len(words), True, box[3] / len(page.background)))
    lines = [tick.base for tick in ticks if tick.text == TICKED]
    words += [tick for tick in ticks if any(abs(tick.base - base) < tick.size / 2 for base in lines)]
    words.sort(key=lambda word: word.order)
