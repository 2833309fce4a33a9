"""The numbers of lists and headings, which a Word file does not store with their paragraphs."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence
from xml.etree.ElementTree import Element

_ROMAN = dict(
    zip(
        (1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1),
        ["m", "cm", "d", "cd", "c", "xc", "l", "xl", "x", "ix", "v", "iv", "i"],
    )
)


def format_number(number: int, style: str) -> str:
    """Writes a number in one of Word's styles, or in digits if the style is another."""
    if style.endswith("Letter") and 0 < number < 800:
        text = chr(ord("a") + (number - 1) % 26) * ((number + 25) // 26)
    elif style.endswith("Roman") and 0 < number < 4000:
        text = ""
        for worth, letters in _ROMAN.items():
            text, number = text + letters * (number // worth), number % worth
    else:
        return "" if style == "none" else f"{number:02}" if style == "decimalZero" else str(number)
    return text.upper() if style.startswith("upper") else text


def value(element: Element | None, attribute: str = "val") -> str:
    """An attribute in any namespace, in which Strict and Transitional files differ."""
    if element is not None:
        for key, text in element.items():
            if key.rpartition("}")[2] == attribute:
                return text
    return ""


class Numbering:
    """Counts the numbered paragraphs of a file in their order (ECMA-376 part 1, section 17.9)."""

    def __init__(self, root: Element) -> None:
        definitions = root.findall("{*}abstractNum")
        by_style = {value(each.find("{*}styleLink")): each for each in definitions if each.find("{*}styleLink") is not None}
        self._definitions = {
            value(each, "abstractNumId"): by_style.get(value(each.find("{*}numStyleLink")), each) for each in definitions
        }
        self._lists = {value(each, "numId"): each for each in root.findall("{*}num")}
        #: The last number at each level. Lists with one definition continue each other, unless one states a new start.
        self._counts: dict[Element, dict[int, int]] = defaultdict(dict)
        self._begun: set[tuple[str, int]] = set()

    def next_label(self, layers: Sequence[Element]) -> tuple[str, list[Element]]:
        """Counts a paragraph, which is followed by its styles in ``layers``. Returns its number, and that one's formats."""
        key, depth = (_inherit(layers, f"{{*}}pPr/{{*}}numPr/{{*}}{name}") for name in ("numId", "ilvl"))
        definition = self._definitions.get(value(self._lists[key].find("{*}abstractNumId"))) if key in self._lists else None
        if definition is None:
            return "", []
        overrides = {_whole(value(each, "ilvl")): each for each in self._lists[key].findall("{*}lvlOverride")}
        own = [*definition.findall("{*}lvl"), *self._lists[key].findall("{*}lvlOverride/{*}lvl")]
        levels = {_whole(value(level, "ilvl")): level for level in own}
        styles = {value(layer, "styleId") for layer in layers[1:]}
        linked = (at for at, level in levels.items() if value(level.find("{*}pStyle")) in styles)
        at, counts = _whole(depth) if depth else next(linked, 0), self._counts[definition]
        if at not in levels:
            return "", []
        starts = {depth: _whole(value(level.find("{*}start"))) for depth, level in levels.items()}
        restart = value(overrides[at].find("{*}startOverride")) if at in overrides else ""
        is_new = restart and (key, at) not in self._begun
        counts[at] = counts[at] + 1 if at in counts and not is_new else _whole(restart) if restart else starts[at]
        self._begun.add((key, at))
        for other, level in levels.items():
            if other < at:
                counts.setdefault(other, starts[other])
            elif other > at and at < _whole(value(level.find("{*}lvlRestart")) or str(other)):
                counts.pop(other, None)
        return _write_label(levels, at, counts), levels[at].findall("{*}rPr")


def _write_label(levels: dict[int, Element], at: int, counts: dict[int, int]) -> str:
    def write(found: re.Match[str]) -> str:
        depth = int(found[1]) - 1
        is_legal = levels[at].find("{*}isLgl") is not None
        style = "decimal" if is_legal or depth not in levels else value(levels[depth].find("{*}numFmt"))
        return format_number(counts[depth], style) if depth in counts else ""

    if value(levels[at].find("{*}numFmt")) == "bullet":
        return ""
    return re.sub(r"%([1-9])", write, value(levels[at].find("{*}lvlText")))


def _inherit(layers: Sequence[Element], path: str) -> str:
    return next(filter(None, (value(layer.find(path)) for layer in layers)), "")


def _whole(digits: str) -> int:
    return int(digits) if digits.isdecimal() else 0
