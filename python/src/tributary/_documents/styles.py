"""Decides from an HTML file's own style sheets and attributes which elements a browser shows. Nothing is fetched."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import tinycss2
from bs4 import BeautifulSoup, Tag
from soupsieve import SelectorSyntaxError
from tinycss2.color4 import Color, parse_color

from .text import BLACK, LOWERED, MIN_POINTS, RAISED, WHITE, Colour, is_indistinct

_PROPERTIES = re.compile(
    r"display|(content-)?visibility|opacity|color|background(-color|-image)?|font(-size)?|overflow(-y)?"
    r"|(max-)?(height|width)|(margin-)?(left|top)|right|text-indent|clip(-path)?|transform|-webkit-text-fill-color"
    r"|font-family|vertical-align|position|bottom|float|margin(-right)?|padding(-left|-right)?"
    r"|text-decoration(-line)?|list-style(-type)?"
)
#: The words of the shorthand ``background`` that leave it a plain colour.
_PLACEMENT = re.compile(
    r"(?<!\S)(none|(no-)?repeat(-[xy])?|scroll|fixed|left|right|top|bottom|center|0(%|px)?)(?!\S|[^(]*\))"
)
_POINTS_PER_UNIT = {"": 0.75, "px": 0.75, "pt": 1, "em": 12, "rem": 12, "%": 0.12, "in": 72, "cm": 28.3, "mm": 2.83}
#: The window in which media queries are evaluated, and the offset that moves an element out of it.
_WINDOW_POINTS, _OFF_SCREEN_POINTS = 960, -700
#: Classes that the common frameworks hide. They stand in for linked style sheets.
_FRAMEWORK_CLASSES = ".hidden, .d-none, .sr-only, .visually-hidden, .visuallyhidden, .screen-reader-text, .usa-sr-only"


@dataclass(frozen=True)
class Look:
    """What an element's content inherits. A colour is ``None`` if it is unknown."""

    ink: Colour | None = BLACK
    background: Colour | None = WHITE
    points: float = 12
    is_removed: bool = False
    is_invisible: bool = False
    is_transparent: bool = False
    font: str = ""
    #: Whether the element itself is raised or lowered, and whether it has room beside it or lays out its children apart.
    shift: str = ""
    is_apart: bool = False
    is_container: bool = False

    @property
    def is_seen(self) -> bool:
        """Whether text with this look can be read."""
        is_hidden = self.is_removed or self.is_invisible or self.is_transparent or self.points < MIN_POINTS
        return not is_hidden and not is_indistinct(self.ink, self.background)


class Styles:
    """The declarations that apply to each element of a page."""

    def __init__(self, page: BeautifulSoup) -> None:
        has_links = page.select_one("link[rel~=stylesheet i]") is not None
        self.root = Look(ink=None, background=None) if has_links else Look()
        self._matched: dict[int, list[tuple[tuple[int, ...], Any]]] = defaultdict(list)
        sheets = [f"{_FRAMEWORK_CLASSES} {{ display: none }}"] if has_links else []
        own = page.select("style:not(noscript *, template *)")
        sheets += [sheet.string or "" for sheet in own if _is_on_screen(str(sheet.get("media", "")))]
        for selector, declarations in (rule for sheet in sheets for rule in _rules(sheet)):
            specificity = [len(re.findall(part, selector)) for part in ("#", r"[.\[:]", r"(?:^|[\s>+~])[a-zA-Z]")]
            try:
                elements = page.select(selector)
            except (SelectorSyntaxError, NotImplementedError):
                # Invalid selectors and pseudo-elements match no element.
                continue
            for element in elements:
                self._matched[id(element)] += [((each.important, 0, *specificity), each) for each in declarations]

    def look(self, element: Tag, parent: Look) -> Look:
        """The look of an element within its parent."""
        style = self._cascade(element)
        ink, background, is_transparent = (parent.ink, parent.background, parent.is_transparent)
        if style.get("color", "inherit") not in ("inherit", "currentcolor"):
            ink, alpha = _colour(style["color"])
            is_transparent = alpha < 0.05
        fill = style.get("background", "none")
        if fill == "currentcolor":
            background = ink
        elif fill not in ("none", "inherit", "initial"):
            colour, alpha = _colour(_PLACEMENT.sub(" ", fill).strip() or "transparent")
            background = background if alpha == 0 else colour if alpha > 0.95 else None
        if style.get("background-image", "none") != "none":
            background = None
        # Over a picture or gradient, transparent letters serve as a stencil.
        if background is not None and "-webkit-text-fill" in style:
            is_transparent = _colour(style["-webkit-text-fill"])[1] < 0.05
        # A linked style sheet hardly ever makes the words on a black bar legible.
        is_bar = element.name in ("span", "mark", "font") and "background" in style and is_indistinct(BLACK, background)
        if is_bar and ink is None and "color" not in style:
            ink = BLACK
        points = _points(re.sub(r"^(([a-z-]+|[1-9]00)\s+)+", "", style.get("font", "")), 12)
        if "font" not in style or re.fullmatch(r"[\d.]+(em|%)|inherit", style["font"]):
            points *= parent.points / 12
        visibility = style.get("visibility")
        is_invisible = visibility in ("hidden", "collapse") or (parent.is_invisible and visibility != "visible")
        # A page that hides all of itself is revealed by a script once it has loaded.
        if element.name in ("html", "body"):
            return Look(ink, background, points)
        font = style.get("font-family", parent.font).split(",")[0].strip("\"' ")
        hiding = parent.is_removed or _is_removed(style), is_invisible, is_transparent
        is_container = style.get("display", "").endswith(("flex", "grid"))
        shift = _find_shift(element.name, style)
        # A number that is struck through often touches its correction.
        is_struck = element.name in ("s", "strike") or "line-through" in style.get("text-decoration", "")
        is_apart = parent.is_container or is_struck or _is_apart(style)
        return Look(ink, background, points, *hiding, font, shift, is_apart, is_container)

    def list_style(self, element: Tag) -> list[str]:
        """The keywords with which a list or an item chooses its markers."""
        return self._cascade(element).get("list-style", "").split()

    def _cascade(self, element: Tag) -> dict[str, str]:
        attributes = {"color": "color", "text": "color", "bgcolor": "background", "background": "background-image"}
        attributes["face"] = "font-family"
        attributes.update({name: name for name in ("display", "visibility", "opacity")})
        style = {name: str(element[key]).lower() for key, name in attributes.items() if element.get(key)}
        if element.has_attr("hidden") or (element.name == "dialog" and not element.has_attr("open")):
            style["display"] = "none"
        inline = [((each.important, 1), each) for each in _declarations(element.get("style", ""))]
        for _, each in sorted([*self._matched.get(id(element), []), *inline], key=lambda ranked: ranked[0]):
            name = each.lower_name.removesuffix("-color").removesuffix("-size").removesuffix("-y")
            name = name.removesuffix("-line").removesuffix("-type")
            style[name] = tinycss2.serialize(token for token in each.value if token.type != "comment").strip().lower()
        return style


def _rules(sheet: Any) -> Iterator[tuple[str, list[Any]]]:
    for rule in tinycss2.parse_stylesheet(sheet, skip_comments=True):
        if rule.type == "qualified-rule" and (declarations := _declarations(rule.content)):
            selectors = "".join("\0" if token == "," else token.serialize() for token in rule.prelude)
            yield from ((selector.strip(), declarations) for selector in selectors.split("\0"))
        elif rule.type == "at-rule" and rule.content:
            keyword = rule.lower_at_keyword
            if keyword in ("layer", "supports") or (keyword == "media" and _is_on_screen(tinycss2.serialize(rule.prelude))):
                yield from _rules(rule.content)


def _declarations(block: Any) -> list[Any]:
    parsed = tinycss2.parse_blocks_contents(block)
    return [each for each in parsed if each.type == "declaration" and _PROPERTIES.fullmatch(each.lower_name)]


def _is_on_screen(media: str) -> bool:
    for query in media.lower().split(","):
        bounds = re.findall(r"(min|max)-(?:device-)?width\s*:\s*([\w.]+)", query)
        fits = all((_points(width, 0) <= _WINDOW_POINTS) == (side == "min") for side, width in bounds)
        if (fits and not re.search("print|speech|dark", query)) != (query.split()[:1] == ["not"]):
            return True
    return False


def _is_removed(style: dict[str, str]) -> bool:
    def least(*names: str) -> float:
        return min(_points(style.get(name, ""), _WINDOW_POINTS) for name in names)

    shape = " ".join(style.get(name, "") for name in ("clip", "clip-path", "transform"))
    return bool(
        style.get("display") == "none"
        or style.get("content-visibility") == "hidden"
        or re.fullmatch(r"0%?|0?\.0([0-4]\d*)?", style.get("opacity", ""))
        or least("left", "top", "margin-left", "margin-top", "text-indent") < _OFF_SCREEN_POINTS
        or _points(style.get("right", ""), 0) > 2 * _WINDOW_POINTS
        or any(_points(shift, 0) < _OFF_SCREEN_POINTS for shift in re.findall(r"translate[xy]?\(([^)]*)", shape))
        or (style.get("overflow") in ("hidden", "clip") and least("height", "max-height", "width", "max-width") < 1)
        or re.search(r"rect\(([01](px)?[, ]*){4}\)|inset\((50|100)%\)|scale[xy]?\(0\)", shape)
    )


def _find_shift(name: str, style: dict[str, str]) -> str:
    if name in ("sup", "sub"):
        return RAISED if name == "sup" else LOWERED
    # Other alignments place a cell or a picture, and even these have no effect on a cell.
    alignment = "" if name in ("td", "th") else style.get("vertical-align", "")
    if name not in ("span", "font", "a", "small", "i", "b", "em", "strong") and alignment not in ("super", "sub"):
        return ""
    # Aligning with the top of the line raises only smaller text.
    is_top = alignment in ("top", "text-top") and _points(style.get("font", ""), 12) < 10
    rise = {"super": 4, "sub": -4}.get(alignment, 4 if is_top else _points(alignment, 0))
    if style.get("position") == "relative":
        rise += _points(style.get("bottom", ""), 0) - _points(style.get("top", ""), 0)
    return RAISED if 2 <= rise < 12 else LOWERED if -12 < rise <= -2 else ""


def _is_apart(style: dict[str, str]) -> bool:
    is_placed = style.get("float", "none") != "none" or style.get("position") in ("absolute", "fixed")
    sides = (value for name, value in style.items() if name.startswith(("margin", "padding")) and name != "margin-top")
    return is_placed or style.get("display", "inline") != "inline" or any(re.search("[1-9]", value) for value in sides)


def _points(length: str, default: float) -> float:
    found = re.match(r"(-?\d*\.?\d+)([a-z%]*)", length)
    return float(found[1]) * _POINTS_PER_UNIT[found[2]] if found and found[2] in _POINTS_PER_UNIT else default


def _colour(value: str) -> tuple[Colour | None, float]:
    """A colour and its opacity. Word writes ``windowtext``, and old pages omit the ``#``."""
    colour = parse_color(value.replace("windowtext", "black")) or parse_color(f"#{value}")
    if not isinstance(colour, Color) or colour.space not in ("srgb", "hsl", "hwb"):
        return None, 1
    return [255 * channel for channel in colour.to("srgb").coordinates], colour.alpha
