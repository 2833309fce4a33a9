"""Writes the rows of a region of a PDF page as lines, in which each cell of a table keeps its column."""

from __future__ import annotations

import re
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby

from ..text import join_cells, join_lines
from .phrases import MAX_SPACE, Phrase, reads_backwards, split_at_gaps
from .rules import Rules
from .words import Word

#: In ems: the gap that divides cells whatever the other rows do, the one between numbers that may, and the most between rows.
_WIDE_GAP, _NUMBER_GAP, _MAX_ROW_DISTANCE = 2, 0.4, 4
_LIST_MARK = re.compile(r"[^\w\s☐☒]|o|\(?(\d{1,3}(\.\d+)*|[a-zA-Z]|[ivx]+)[.)]")


@dataclass
class _Cell:
    """A phrase, or the lines of a wrapped cell. Its edges are the rules beside it, if it has both."""

    lines: list[Phrase]
    left: float
    right: float
    is_ruled: bool

    @property
    def text(self) -> str:
        return " ".join(join_lines([line.text for line in self.lines])) if len(self.lines) > 1 else self.lines[0].text


def write_rows(rows: list[list[Phrase]], rules: Rules) -> Iterator[tuple[str, float]]:
    """Yields the text and the level of each line."""
    crossings = [rules.crossing(row[0]) for row in rows]
    parts = [_split_row(row, places) for row, places in zip(rows, crossings)]
    for at, phrases in enumerate(parts):
        # Evenly spaced cells pass for a justified line, until the rows nearby have all the same gaps.
        if any(len(other) > len(phrases) for other in parts[max(at - 1, 0) : at + 2]):
            split = [Phrase(words) for phrase in phrases for words in split_at_gaps(phrase.words)]
            if len(split) > len(phrases) and all(_recurs(a, b, parts, at) for a, b in zip(split, split[1:])):
                parts[at] = split
    cells = [_find_cells(parts, at, places) for at, places in enumerate(crossings)]
    for table in _find_tables(cells):
        if len(table) == len(table[0]) == 1:
            yield table[0][0].text, table[0][0].lines[0].level
            continue
        for part in _separate_tables(_join_wrapped(table, rules)):
            yield from _write_table(part)


def _write_table(table: list[list[_Cell]]) -> Iterator[tuple[str, float]]:
    columns = _find_columns(table)
    # The fields of a form line up with nothing.
    is_grid = len(table) > 1 and len(columns) <= 1.5 * max(map(len, table))
    is_backward = len(columns) > 1 and reads_backwards(
        "".join(line.text for row in table for cell in row for line in cell.lines)
    )
    for row in table:
        texts = _place(row, columns) if is_grid else [cell.text for cell in row]
        yield join_cells(texts[::-1] if is_backward else texts), row[0].lines[0].level


def _separate_tables(rows: list[list[_Cell]]) -> list[list[list[_Cell]]]:
    """Divides rows at a caption or a gap, unless the rows below fit the columns above."""
    sections = [[rows[0]]]
    steps = [below[0].lines[0].base - above[0].lines[-1].base for above, below in zip(rows, rows[1:])]
    usual = sorted(steps)[len(steps) // 2] if steps else 0
    for above, row, step in zip(rows, rows[1:], steps):
        is_caption = len(row) == 1 and not row[0].is_ruled and row[0].left < above[0].right
        if is_caption or step > 1.5 * usual:
            sections.append([])
        sections[-1].append(row)
    tables = sections[:1]
    for section in sections[1:]:
        if _share_columns(tables[-1], section):
            tables[-1] += section
        else:
            tables.append(section)
    return tables


def _share_columns(above: list[list[_Cell]], below: list[list[_Cell]]) -> bool:
    """Whether two groups of rows line up, need no further column together, and put no two cells in one."""
    parts = [[row for row in rows if len(row) > 1] for rows in (above, below)]
    if not all(parts):
        return True
    own, joint = ([_find_columns(part) for part in parts], _find_columns(parts[0] + parts[1]))
    # Headings alone need not line up with their values.
    if min(map(len, parts)) > 1:
        upper, lower = ([cell for row in part for cell in row] for part in parts)
        known = {(side, x + step) for cell in upper for side, x in _find_anchors(cell) for step in (-1, 0, 1)}
        aligned = [cell for cell in lower if known.intersection(_find_anchors(cell))]
        if not all(any(cell.left < right and left < cell.right for cell in aligned) for left, right in own[1]):
            return False
    return len(joint) <= max(map(len, own)) and all(
        sum(map(bool, _place(row, joint))) == sum(map(bool, _place(row, columns)))
        for part, columns in zip(parts, own)
        for row in part
    )


def _find_anchors(cell: _Cell) -> list[tuple[int, int]]:
    """The left edge, the middle and the right edge of a cell, by one of which it lines up with others."""
    return list(enumerate(map(round, (cell.left, (cell.left + cell.right) / 2, cell.right))))


def _has_rule(places: list[float], left: float, right: float) -> bool:
    return bisect_left(places, left - 1) < bisect_left(places, right + 1)


def _split_row(row: list[Phrase], places: list[float]) -> list[Phrase]:
    """Splits a row wherever a cell could end. Words that the file draws apart may turn out to form one phrase."""
    if len(row) == 1 and not places and sum(word.text[-1].isdigit() for word in row[0].words) < 3:
        return row
    words = sorted((word for phrase in row for word in phrase.words), key=lambda word: word.left)
    groups: list[list[Word]] = [[words[0]]]
    right, starts = words[0].right, {phrase.words[0].order for phrase in row}
    # The columns of numbers can be closer than a wide space, but not in a line of prose or between rules.
    has_numbers = len(places) < 3 and sum(word.text[-1].isdigit() for word in words) > max(2, len(words) / 2)
    for before, word in zip(words, words[1:]):
        gap = (word.left - right) / max(word.size, before.size)
        is_wide = gap > MAX_SPACE and word.order in starts
        is_narrow = has_numbers and gap > _NUMBER_GAP and not any(map(str.isalpha, before.text + word.text))
        if (
            is_wide
            or (is_narrow and not _groups_thousands(before, word))
            or (places and gap > 0 and _has_rule(places, right, word.left))
        ):
            groups.append([])
        groups[-1].append(word)
        right = max(right, word.right)
    return row if [phrase.words for phrase in row] == groups else list(map(Phrase, groups))


def _groups_thousands(before: Word, word: Word) -> bool:
    """Whether one space of a typewriter font, which is as wide as a digit, stands before a group of three digits."""
    is_space = abs((word.left - before.right) * len(word.text) / max(word.right - word.left, 1) - 1) < 0.02
    return is_space and re.fullmatch(r"\W?\d{1,3} \d{3}([.,]\d+)?\W?", f"{before.text} {word.text}") is not None


def _find_cells(rows: list[list[Phrase]], at: int, places: list[float]) -> list[_Cell]:
    """Keeps the gaps of a row that are ruled or wide, or that recur in a row nearby."""
    row = rows[at]
    phrases = [row[0]]
    for before, phrase in zip(row, row[1:]):
        is_gap = phrase.left - before.right > _WIDE_GAP * phrase.size or _recurs(before, phrase, rows, at)
        is_item = len(row) == 2 and phrase.left - before.right < 4 * phrase.size and _LIST_MARK.fullmatch(before.text)
        if (is_gap and not is_item) or _has_rule(places, before.right, phrase.left):
            phrases.append(phrase)
        else:
            phrases[-1] = Phrase(phrases[-1].words + phrase.words)
    cells = []
    for number, phrase in enumerate(phrases):
        start, stop = bisect_left(places, phrase.left + 1), bisect_left(places, phrase.right - 1)
        is_ruled = start > 0 and stop < len(places)
        if is_ruled:
            left, right = places[start - 1] + 2, places[stop] - 2
            neighbours = phrases[max(number - 1, 0) : number] + phrases[number + 1 : number + 2]
            is_ruled = not any(left < other.right and other.left < right for other in neighbours)
        cells.append(_Cell([phrase], left, right, True) if is_ruled else _Cell([phrase], phrase.left, phrase.right, False))
    return cells


def _recurs(before: Phrase, after: Phrase, rows: list[list[Phrase]], at: int) -> bool:
    """Whether a gap runs through three rows, or through two whose cells are flush. In prose, other lines cross it."""
    count = 0
    for step in (-1, 1):
        for row in (rows[other] for other in range(at + step, at + 4 * step, step) if 0 <= other < len(rows)):
            if any(each.left < before.right + each.size / 4 and after.left - each.size / 4 < each.right for each in row):
                break
            for left, right in zip(row, row[1:]):
                if left.right < after.left and before.right < right.left:
                    offsets = right.left - after.left, left.right - before.right, right.right - after.right
                    is_flush = min(map(abs, offsets[: 3 if len(after.words) < 3 else 2])) < 0.2 * after.size
                    count += 1 + is_flush
    return count > 1


def _find_tables(rows: list[list[_Cell]]) -> Iterator[list[list[_Cell]]]:
    """Groups the rows that belong to one table. Any other row forms a group of its own."""
    table: list[list[_Cell]] = []
    for at, row in enumerate(rows):
        line, following = row[0].lines[0], [other for other in rows[at + 1 : at + 5] if len(other) > 1]
        if table and not _continues(table, row, bool(following)):
            yield table
            table = []
        # The tallest cell of a row can begin above the cells that the file draws before it.
        if table or len(row) > 1 or any(other[0].lines[0].first < line.first for other in following):
            table.append(row)
        else:
            yield [row]
    if table:
        yield table


def _continues(table: list[list[_Cell]], row: list[_Cell], has_more_rows: bool) -> bool:
    """Whether a row belongs to the table above it. A single cell must not be a line of prose."""
    line, fullest = row[0].lines[0], max(table, key=len)
    if line.base - table[-1][0].lines[0].base > _MAX_ROW_DISTANCE * line.size:
        # A ruled row can be tall.
        return all(cell.is_ruled for cell in row + table[-1]) and _share_rules(row, table)
    if len(row) > 1 or row[0].is_ruled:
        return True
    if sum(cell.left < line.right and line.left < cell.right for cell in fullest) > 1:
        return has_more_rows and line.right < fullest[-1].left
    is_drawn_within = any(line.last < cell.lines[0].last for other in table for cell in other)
    return has_more_rows or is_drawn_within or line.left > fullest[0].right


def _share_rules(row: list[_Cell], table: list[list[_Cell]]) -> bool:
    """Whether each cell begins and ends where a cell of the table does."""
    above = [cell for other in table for cell in other]
    return all(
        any(abs(cell.left - each.left) < 2 for each in above) and any(abs(cell.right - each.right) < 2 for each in above)
        for cell in row
    )


def _join_wrapped(table: list[list[_Cell]], rules: Rules) -> list[list[_Cell]]:
    """Joins the lines of wrapped cells, which the file draws one cell after the other."""
    records = [[table[0]]]
    for row in table[1:]:
        above, line = [cell.lines[0] for other in records[-1] for cell in other], row[0].lines[0]
        last = max(above, key=lambda each: each.last)
        is_within = any(cell.lines[0].first < last.last for cell in row)
        # The last cell of a row can be its longest.
        is_tail = len(row) == 1 and line.overlaps(last) and line.base - last.base < 1.6 * last.size
        if is_within or (is_tail and not all(each.overlaps(line) for each in above) and not rules.divide(last, line)):
            records[-1].append(row)
        else:
            records.append([row])
    return [row for record in records for row in (_stack(record, len(table), rules) if len(record) > 1 else record)]


def _stack(record: list[list[_Cell]], table_length: int, rules: Rules) -> list[list[_Cell]]:
    """Returns the rows as one, unless they are a whole table or form that the file draws column by column."""
    stacks: list[_Cell] = []
    for cell in sorted((cell for row in record for cell in row), key=lambda cell: cell.lines[0].first):
        line, above = cell.lines[0], stacks[-1] if stacks else None
        if above and line.first - above.lines[-1].last > 1:
            return record
        if above and cell.left < above.right and above.left < cell.right and line.base > above.lines[-1].base:
            if rules.divide(above.lines[-1], line):
                return record
            above.lines.append(line)
            above.left, above.right = min(above.left, cell.left), max(above.right, cell.right)
        else:
            stacks.append(_Cell([line], cell.left, cell.right, cell.is_ruled))
    stacks.sort(key=lambda cell: cell.left)
    breaks = [(above.text, below.text) for cell in stacks for above, below in zip(cell.lines, cell.lines[1:])]
    are_values = any(not any(map(str.isalpha, above + below)) or above[-1] == below[-1] == ":" for above, below in breaks)
    runs_on = 2 * sum(" " in above and below[0].islower() for above, below in breaks) > len(breaks)
    if are_values or any(left.right > right.left for left, right in zip(stacks, stacks[1:])):
        return record
    return [stacks] if runs_on or 2 * len(record) <= table_length else record


def _find_columns(table: list[list[_Cell]]) -> list[tuple[float, float]]:
    """The extent of each column. The fullest rows come first, because a cell of another row may span several columns."""
    lefts: list[float] = []
    rights: list[float] = []

    def touched(cell: _Cell) -> range:
        return range(bisect_right(rights, cell.left), bisect_left(lefts, cell.right))

    for row in sorted(table, key=len, reverse=True):
        for cell, following in zip(row, [*row[1:], None]):
            hit, left, right = touched(cell), cell.left, cell.right
            # A column under two cells of one row is two columns.
            if len(hit) == 1 and not (following and following.left < rights[hit[0]]):
                # A column is as wide as its widest text, but no wider than its closest rules.
                start, end = (max, min) if cell.is_ruled else (min, max)
                left, right = start(left, lefts[hit[0]]), end(right, rights[hit[0]])
            if not hit or (len(hit) == 1 and len(row) > 1):
                lefts[hit.start : hit.stop], rights[hit.start : hit.stop] = [left], [right]
    # A heading on the left and numbers on the right form one column, although they do not overlap.
    columns, users = list(zip(lefts, rights)), [set[int]() for _ in lefts]
    for number, row in enumerate(table):
        for at in (at for cell in row for at in touched(cell)):
            users[at].add(number)
    ruled = {number for number, row in enumerate(table) if all(cell.is_ruled for cell in row)}
    for at in range(len(columns) - 1, 0, -1):
        if not users[at] & users[at - 1] and not (users[at] & ruled and users[at - 1] & ruled):
            columns[at - 1 : at + 1] = [(columns[at - 1][0], columns[at][1])]
            users[at - 1 : at + 1] = [users[at - 1] | users[at]]
    return columns


def _place(row: list[_Cell], columns: list[tuple[float, float]]) -> list[str]:
    """The text in each column. A cell that spans several belongs to the first."""
    texts, ends = [""] * len(columns), [right for _, right in columns]
    for column, cells in groupby(row, key=lambda cell: min(bisect_left(ends, cell.left), len(columns) - 1)):
        texts[column] = " ".join(cell.text for cell in cells)
    is_spanning = sum(left < row[0].right and row[0].left < right for left, right in columns) > 1
    return [row[0].text] if len(row) == 1 and (is_spanning or (texts[0] and not row[0].is_ruled)) else texts
