"""Divides a PDF page into the regions that are read one after the other, such as columns of prose.

White space runs down between the columns of a table or a form too. It divides a page only if the text on its two sides is
independent, which shows in sentences that run on from line to line, and in the order of the file.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from itertools import accumulate, groupby

from .phrases import Phrase, find_rows, reads_backwards

Rows = list[list[Phrase]]
#: The share of a page's height, at its top and at its bottom, in which a line that stands apart belongs to no column.
_MARGIN = 0.1


def find_regions(phrases: list[Phrase]) -> Iterator[Rows]:
    """Yields the rows of each region, in reading order."""
    prose, waiting = _Prose(phrases), [phrases]
    while waiting:
        rows = find_rows(waiting.pop())
        if parts := _divide(rows, prose):
            waiting += filter(None, reversed(parts))
        else:
            yield rows


class _Prose:
    """Which phrases look like lines of a paragraph."""

    def __init__(self, phrases: list[Phrase]) -> None:
        self.long = {phrase for phrase in phrases if _is_long(phrase)}
        #: The lines whose sentence runs on in the next, and those next lines.
        self.continued: set[Phrase] = set()
        self.continuing: set[Phrase] = set()
        ordered = sorted(phrases, key=lambda phrase: phrase.base)
        bases = [phrase.base for phrase in ordered]
        for line in self.long:
            start, stop = (bisect_left(bases, line.base + lines * line.size) for lines in (0.8, 2.7))
            below = next((other for other in ordered[start:stop] if other.overlaps(line)), None)
            is_flush = below and min(abs(below.left - line.left), abs(below.right - line.right)) < 4 * line.size
            if below and is_flush and below.text[0].isalpha() and not below.text[0].isupper() and not _is_label(line):
                self.continued.add(line)
                self.continuing.add(below)

    def share(self, side: list[Phrase]) -> float:
        """The share of lines that run on."""
        return len(self.continued.intersection(side)) / len(side)


def _is_long(phrase: Phrase) -> bool:
    if phrase.right - phrase.left < 7 * phrase.size or (phrase.text.count(" ") < 2 and max(phrase.text) < "\u0e00"):
        return False
    return sum(map(str.isalpha, phrase.text)) > len(phrase.text.replace(" .", "").replace(".", "")) / 2


def _is_label(phrase: Phrase) -> bool:
    return phrase.text.endswith((":", "?", "..", "_"))


def _divide(rows: Rows, prose: _Prose) -> list[list[Phrase]]:
    """Returns what lies above, on each side of, and below the tallest gutter between independent texts, if there is one."""
    for x, start, stop in sorted(_find_gutters(rows, prose), key=lambda gutter: (gutter[1] - gutter[2], gutter[0])):
        start, stop = _trim_margins(rows, start, stop)
        edges = [start + edge for edge in _find_breaks(rows[start:stop])]
        first, last = max(zip(edges, edges[1:]), key=lambda pair: pair[1] - pair[0])
        is_by_column = last - first >= max(2, min(8, (stop - start) / 2))
        if is_by_column:
            start, stop = first, last
        inside = [phrase for row in rows[start:stop] for phrase in row]
        left, right = [each for each in inside if each.left < x], [each for each in inside if each.left >= x]
        if not left or not right:
            continue
        # Some programs draw columns of prose line by line across the page, whereas a table comes cell by cell.
        is_by_line = last - first == 1 and stop - start > 2 and min(prose.share(left), prose.share(right)) >= 0.5
        if is_by_line or (is_by_column and _are_independent(left, right, prose)):
            if reads_backwards("".join(phrase.text for phrase in inside)):
                left, right = right, left
            return [
                [each for row in rows[:start] for each in row],
                left,
                right,
                [each for row in rows[stop:] for each in row],
            ]
    return []


def _find_gutters(rows: Rows, prose: _Prose) -> Iterator[tuple[float, int, int]]:
    """The places just left of a possible column, each with a range of rows in which no phrase crosses it."""
    edges = {
        round(phrase.left / 4): phrase.left - 0.3 * phrase.size
        for row in rows
        for before, phrase in zip([None, *row], row)
        if phrase in prose.long or before in prose.long
    }
    leftmost = min(phrase.right for row in rows for phrase in row)
    for x in (x for x in edges.values() if x > leftmost):
        start = 0
        for is_crossed, group in groupby(any(each.left < x < each.right for each in row) for row in rows):
            stop = start + len(list(group))
            if not is_crossed and stop - start > 1:
                yield x, start, stop
            start = stop


def _trim_margins(rows: Rows, start: int, stop: int) -> tuple[int, int]:
    """Leaves a page's header and footer out of a range of rows."""
    for at in range(start + 1, stop):
        above, below = rows[at - 1][0], rows[at][0]
        if below.base - above.base > 1.8 * min(above.size, below.size):
            if above.level < _MARGIN and at < start + 3:
                start = at
            elif below.level > 1 - _MARGIN and at > stop - 3:
                return start, at
    return start, stop


def _find_breaks(rows: Rows) -> list[int]:
    """The places between rows at which the file has drawn everything above, and nothing below, including both ends."""
    above = list(accumulate((max(phrase.last for phrase in row) for row in rows), max))
    below = list(accumulate((min(phrase.first for phrase in row) for row in reversed(rows)), min))[::-1]
    return [0, *(at for at in range(1, len(rows)) if above[at - 1] < below[at]), len(rows)]


def _are_independent(left: list[Phrase], right: list[Phrase], prose: _Prose) -> bool:
    """Whether the file draws one side after the other because they are two texts, and not labels and their values."""
    if 2 * sum(map(_is_label, left)) > len(left):
        return False
    on_left = set(left)
    pairs = sum(row[0] in on_left and row[-1] not in on_left for row in find_rows(left + right))
    if all(2 * len(prose.long.intersection(side)) >= len(side) for side in (left, right)):
        is_staggered, is_tall = 2 * pairs < min(len(left), len(right)), min(len(left), len(right)) > 15
        if 4 * sum(map(_is_label, left)) < len(left) and (is_staggered or is_tall or min(map(prose.share, (left, right)))):
            return True
    # Labels, each on the line of its value, need no colon.
    are_labels = not prose.share(left) and all(each.text[0].isupper() for each in left)
    if are_labels and pairs >= 0.7 * max(len(left), len(right)):
        return False
    # A label or a value stands beside the first or last line of a paragraph. Another text stands beside any line.
    for side, other in ((left, right), (right, left)):
        inner = [line for line in side if line in prose.continued and line in prose.continuing]
        beside = [each for each in other if any(abs(each.base - line.base) < 0.7 * line.size for line in inner)]
        if len(inner) > 1 and (len(beside) >= 0.3 * len(other) or len(beside) >= 0.7 * len(inner)):
            return True
    return False
