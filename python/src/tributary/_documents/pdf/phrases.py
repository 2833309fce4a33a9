"""Joins the words of a PDF page into phrases and rows by their position, and spells a phrase with its raised and lowered parts."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cached_property

from ..text import LOWERED, RAISED, shift
from .words import MAX_DIGIT_GAP, SMALLER, Word, is_right_to_left

#: The widest gap within a phrase, and the widest space of justified text, in ems.
MAX_SPACE, MAX_STRETCHED_SPACE = 0.75, 3
#: How many places apart the file may list neighbours in a line with both directions.
_MAX_REORDERED = 5
_MIRROR = str.maketrans("()[]", ")(][")


class Phrase:
    """Words on one line without a wide gap, such as a line of a column, or a cell."""

    def __init__(self, words: list[Word]) -> None:
        main = first = words[0]
        self.words, self.left, self.right, self.first, self.last = words, first.left, first.right, first.order, first.order
        if len(words) > 1:
            self.left, self.right = min([word.left for word in words]), max([word.right for word in words])
            self.first, self.last = min([word.order for word in words]), max([word.order for word in words])
            main = max(words, key=lambda word: (round(word.size), len(word.text)))
        self.base, self.size, self.level = main.base, main.size, main.level

    @cached_property
    def text(self) -> str:
        """The words in reading order."""
        return _spell(sorted(self.words, key=lambda word: word.left)) if len(self.words) > 1 else self.words[0].text

    def overlaps(self, other: Phrase) -> bool:
        """Whether one lies above or below a part of the other."""
        return self.left < other.right and other.left < self.right


def find_phrases(words: list[Word]) -> list[Phrase]:
    """Joins words that follow each other both in the file and on the page."""
    lines: list[list[Word]] = []
    for before, word in zip([None, *words], words):
        if before and _is_initial(before, word):
            before.base, before.size, before.right = word.base, word.size, word.left
        if before and abs(word.base - before.base) < 0.7 * max(word.size, before.size) < 1.6 * min(word.size, before.size):
            lines[-1].append(word)
        else:
            lines.append([word])
    return [Phrase(part) for line in lines for part in _split_line(line)]


def find_rows(phrases: Iterable[Phrase]) -> list[list[Phrase]]:
    """Groups phrases by their baseline, from the top down and from left to right."""
    rows: list[list[Phrase]] = []
    base, size = 0.0, 0.0
    for phrase in sorted(phrases, key=lambda phrase: phrase.base):
        small, large = sorted((size, phrase.size))
        if not rows or phrase.base - base > min(large / 2, small):
            rows.append([])
            size = 0
        if phrase.size > size:
            base, size = phrase.base, phrase.size
        rows[-1].append(phrase)
    return [sorted(row, key=lambda phrase: phrase.left) for row in rows]


def split_at_gaps(words: list[Word]) -> list[list[Word]]:
    """Splits words that are listed from left to right wherever they are further apart than a space."""
    edges = [0, *(at for at, gap in enumerate(_measure_gaps(words), 1) if gap > MAX_SPACE), len(words)]
    return [words[start:stop] for start, stop in zip(edges, edges[1:])]


def reads_backwards(text: str) -> bool:
    """Whether most letters run from right to left."""
    return max(text) >= "\u0590" and 2 * sum(map(is_right_to_left, text)) > sum(map(str.isalpha, text))


def _is_initial(letter: Word, word: Word) -> bool:
    """Whether a capital letter is as tall as several lines, and begins the first of them."""
    is_beside = abs(word.left - letter.right) < word.size and word.size < letter.base - word.base < letter.size
    return is_beside and len(letter.text) == 1 and letter.text.isupper() and letter.size > 2 * word.size


def _split_line(words: list[Word]) -> list[list[Word]]:
    words.sort(key=lambda word: word.left)
    gaps = _measure_gaps(words)
    widest = max(gaps, default=0)
    if widest <= MAX_SPACE:
        return [words]
    # Justification stretches all spaces alike, and a sentence may end with two.
    spaces = [
        gap for gap, word in zip(gaps, words) if gap > MAX_DIGIT_GAP and word.text.rstrip("\"')”’")[-1:] not in ".:?!"
    ]
    is_even = spaces and min(spaces) > 0.8 * max(spaces) and widest < min(2.4 * min(spaces), MAX_STRETCHED_SPACE)
    lower, lettered = (sum(test(word.text[0]) for word in words) for test in (str.islower, str.isalpha))
    is_prose = 2 * lower > len(words) > 2 or (len(words) > 4 and 2 * lettered > len(words) and min(spaces, default=0) < 1)
    return [words] if is_even and is_prose else split_at_gaps(words)


def _measure_gaps(words: list[Word]) -> list[float]:
    return [(word.left - before.right) / max(word.size, before.size) for before, word in zip(words, words[1:])]


def _spell(words: list[Word]) -> str:
    plain = " ".join([word.text for word in words])
    is_simple = all(b.is_spaced and b.order - a.order == 1 and abs(b.base - a.base) < 0.1 for a, b in zip(words, words[1:]))
    if is_simple and (plain.isascii() or not any(map(is_right_to_left, plain))):
        return plain
    parts, line = [], None
    for before, word, after in zip([None, *words], words, [*words[1:], None]):
        # ``line`` is the last word or number that was neither raised nor lowered.
        mark = "" if line and word.is_level_with(line) else _find_shift(word, line, before, after)
        # Fonts hang symbols such as a root at any height.
        line = word if not mark and any(map(str.isalnum, word.text)) else line
        if before:
            parts.append(_separator(before, word, bool(mark) or before.size < 0.9 * word.size))
        parts.append(shift(word.text, mark))
    text = "".join(parts)
    return text if text.isascii() or not any(map(is_right_to_left, text)) else _reorder(parts)


def _find_shift(word: Word, line: Word | None, before: Word | None, after: Word | None) -> str:
    """Whether a word is raised or lowered. A form's value may merely miss the baseline of its label."""
    if line and before and not before.text.endswith((":", "_")) and word.size < 1.1 * line.size:
        gap, rise = (word.left - before.right) / line.size, (line.base - word.base) / line.size
        is_small, is_next = word.size < SMALLER * line.size, abs(word.order - before.order) == 1
        continues = before is not line and word.is_level_with(before)
        # Without other evidence, such as being drawn in turn and without a space, the shift must be plain to see.
        is_clear = (is_next and not word.is_spaced) or (is_small and len(word.text) < 6 and not -0.08 < rise < 0.2)
        is_attached = -1 < gap < MAX_DIGIT_GAP and is_clear and (is_small or any(map(str.isalnum, word.text)))
        if abs(rise) < 0.8 and (is_attached or (gap < 0.5 and (continues or (is_small and is_next and rise > 0.25)))):
            return RAISED if rise > 0 else LOWERED
    # The mark before a footnote, or the mass number of an isotope.
    is_mark = after and word.size < SMALLER * after.size and after.base - word.base > 0.2 * after.size
    return RAISED if is_mark and len(word.text) < 4 and not word.text.endswith(":") else ""


def _separator(before: Word, word: Word, is_script: bool) -> str:
    size = max(word.size, before.size)
    gap = (word.left - before.right) / size
    if is_script and -1 < gap < MAX_DIGIT_GAP and not word.is_level_with(before):
        return ""
    # Words that the file draws apart, such as a label and its value, are two words even if they touch.
    step = word.order - before.order
    is_spaced = (
        word.is_spaced if step == 1 else before.is_spaced if step == -1 else step % 1 != 0 or abs(step) > _MAX_REORDERED
    )
    are_digits = before.text[-1].isdigit() and word.text[0].isdigit() and not is_script
    return " " if is_spaced or are_digits or not -0.3 < gap <= MAX_DIGIT_GAP else ""


def _reorder(parts: list[str]) -> str:
    """Puts words and separators that are listed from left to right in reading order. Each word is in that order already."""
    parts = list(filter(None, parts))
    is_backward, kinds = reads_backwards("".join(parts)), "".join(map(_classify, parts))
    # As in Unicode's bidirectional algorithm, a hyphen holds numbers together in Hebrew, but not in Arabic.
    number = r"N(?:[.,:/]N)*" if re.search("[\u0600-\u08ff\ufb50-\ufefc]", "".join(parts)) else r"N(?:[-.,:/]N)*%?"
    if is_backward:
        ordered = _reverse(parts, kinds, f"L(?:[^R]*[LN])?|{number}")
    else:
        ordered = list(parts)
        for stretch in re.finditer("R(?:[^L]*R)?", kinds):
            ordered[stretch.start() : stretch.end()] = _reverse(parts[stretch.start() : stretch.end()], stretch[0], number)
    text = "".join(ordered)
    # Some files have the code of the bracket that was typed, and others of the one that is drawn.
    return text.translate(_MIRROR) if re.fullmatch(r"[^()[\]]*[)\]].*[([][^()[\]]*", text) else text


def _classify(part: str) -> str:
    """R or L for a word's direction, N for a number, and any other part's first character."""
    if any(map(str.isalpha, part)):
        return "R" if any(map(is_right_to_left, part)) else "L"
    return "N" if any(map(str.isdigit, part)) else part[0]


def _reverse(parts: list[str], kinds: str, kept: str) -> list[str]:
    """Reverses the parts, except within the stretches whose kinds match ``kept``."""
    stretches = [parts[found.start() : found.end()] for found in re.finditer(f"{kept}|.", kinds)]
    return [part for stretch in reversed(stretches) for part in stretch]
