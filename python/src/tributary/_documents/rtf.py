"""Filters the tokens of an RTF file for striprtf, which would keep hidden and deleted text, and lose notes and text boxes."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from striprtf.striprtf import (
    PATTERN,
    destinations,
    font_table_group,
    rtf_to_text,
    specialchars,
)

from .text import (
    ATTACHMENTS,
    BLACK,
    COMMENTS,
    DAMAGED,
    DELETED,
    HEADERS,
    HIDDEN,
    MIN_POINTS,
    SUPERSCRIPTS,
    WHITE,
    Colour,
    Refused,
    find_symbol,
    is_indistinct,
)

_APPENDED = ("footnote", "shptxt", "dptxbxtext")
_COUNTED = {"annotation": COMMENTS, "object": ATTACHMENTS}
_COUNTED.update({place + pages: HEADERS for place in ("header", "footer") for pages in ("", "l", "r", "f")})
_CHARACTER_FORMATS = ("v", "deleted", "mvf", "cf", "cb", "chcbpat", "chcfpat", "chshdng", "highlight", "fs", "super")
_PARAGRAPH_FORMATS = ("cbpat", "intbl")
_CODE_PAGES = {"mac": "mac_roman", "pc": "cp437", "pca": "cp850"}
_SYMBOL_FONT = re.compile(r"\\f(\d+)[^;]*?(?:\\[a-z]+\d* |\})\s*(Symbol|Webdings|Wingdings(?: [23])?)\s*[;{]")
_HIDDEN_SHAPE = re.compile(r"\{\\sp\s*\{\\sn fHidden\}\s*\{\\sv 1\}\s*\}")
#: A form field's settings, up to the end of its empty result.
_FORM_FIELD = re.compile(r"\\formfield\s*\{((?:[^{}]|\{[^{}]*\})*)\}[\s}]*\{\\fldrslt\s*(?=\})")


@dataclass
class _Group:
    """The state within a pair of braces."""

    #: Where the tokens go: the body, or the notes that follow it.
    tokens: list[str]
    formats: dict[str, int] = field(default_factory=dict)
    #: Whether striprtf outputs the group's text.
    is_text: bool = True
    #: Whether the group is left out together with its notes and text boxes.
    is_dropped: bool = False
    paper: Colour | None = WHITE


def read_rtf(data: bytes, left_out: Counter[str]) -> str:
    """Returns the body, followed by footnotes and text boxes."""
    source = data[data.index(b"{") :].decode("latin-1")
    source = _FORM_FIELD.sub(lambda found: f"{found[0]}{{{_form_value(found[1])}}}", source)
    source = _HIDDEN_SHAPE.sub(r"\\v ", source)
    table = font_table_group(source)  # type: ignore[no-untyped-call]
    symbol_fonts, encoding = ({int(number): name for number, name in _SYMBOL_FONT.findall(table)}, "cp1252")
    colours, notes = _colour_table(source), list[str]()
    body = group = _Group([])
    parents: list[_Group] = []
    omitted: dict[str, list[str]] = defaultdict(list)
    cell_fills, cell = [0], 0
    for token in _tokens(source):
        word, number, byte, symbol, brace, letter = token.groups()
        # The library applies the code page only to escaped bytes, and a control word must not merge with a later letter.
        text = f"\\{word}{number or ''} " if word else f"\\'{ord(letter):x}" if letter and letter > "\x7f" else token[0]
        if brace == "{":
            parents.append(group)
            group = replace(group, formats=dict(group.formats))
        elif brace == "}":
            if group.tokens is not parents[-1].tokens:
                notes.append("}")
            group = parents.pop()
            if not parents:
                break
        elif word in _CHARACTER_FORMATS + _PARAGRAPH_FORMATS + ("f", "uc"):
            group.formats[word] = int(number or 1)
        elif word in _CODE_PAGES:
            encoding = _CODE_PAGES[word]
        elif word in ("nosupersub", "sub"):
            group.formats.pop("super", None)
        elif word in ("plain", "pard"):
            for name in (*_CHARACTER_FORMATS, "f") if word == "plain" else _PARAGRAPH_FORMATS:
                group.formats.pop(name, None)
        elif word in _APPENDED and not group.is_dropped:
            text = "\\par " + "".join(f"\\{name}{group.formats[name]} " for name in ("f", "uc") if name in group.formats)
            if group.tokens is not notes:
                notes.append("{")
            group.formats["anchor"] = any(group.formats.get(name) for name in ("v", "deleted", "mvf", "anchor"))
            group.tokens, group.is_text, group.paper = (notes, True, WHITE if word == "footnote" else None)
        elif word in destinations or symbol == "*":
            group.is_text = False
            # A shape's result repeats its text for old programs.
            group.is_dropped |= word in _COUNTED or word == "shprslt"
            if word in _COUNTED:
                left_out[_COUNTED[word]] += 1
        elif word == "field":
            # The library would append the address of a link.
            continue
        elif word == "trowd":
            cell_fills = [0]
        elif word == "clcbpat":
            cell_fills[-1] = int(number or 0)
        elif word == "cellx":
            cell_fills.append(0)
        elif word in ("cell", "nestcell", "row"):
            text, cell = (text, 0) if word == "row" else ("{ | }", cell + (word == "cell"))
        elif group.is_text and (letter or byte or symbol or word == "u" or word in specialchars):
            fill = cell_fills[min(cell, len(cell_fills) - 1)] if group.formats.get("intbl") else 0
            is_break = specialchars.get(word or symbol, "").isspace()
            text = _shown_character(token, group, symbol_fonts) or text
            if kind := _omission(group, colours, fill):
                omitted[kind].append(" " if is_break else letter or "?")
                text = text if is_break else ""
            elif omitted:
                left_out.update({kind: len("".join(letters).split()) for kind, letters in omitted.items()})
                omitted.clear()
        group.tokens.append(text)
    if parents:
        raise Refused(DAMAGED)
    left_out.update({kind: len("".join(letters).split()) for kind, letters in omitted.items()})
    plain: str = rtf_to_text("".join([*body.tokens, "\\par ", *notes, "}"]), encoding)  # type: ignore[no-untyped-call]
    return plain.replace(" | \n", "\n")


def _tokens(source: str) -> Iterator[re.Match[str]]:
    """The library's tokens, without the data of pictures and objects."""
    at, hexadecimal = 0, re.compile(r"[0-9a-fA-F\r\n]{1000,}")
    while token := PATTERN.match(source, at):
        at = token.end()
        if token[1] == "bin":
            at += max(int(token[2] or 0), 0)
        elif token[6] and (dump := hexadecimal.match(source, at)):
            at = dump.end()
        else:
            yield token


def _form_value(settings: str) -> str:
    """The state of a check box, or the chosen entry of a list. The result 25 stands for the default."""
    numbers = {name: int(number) for name, number in re.findall(r"\\ff(type|res|defres)(\d+)", settings)}
    chosen = numbers.get("defres", 0) if numbers.get("res", 25) == 25 else numbers["res"]
    if numbers.get("type") == 1:
        return rf"\uc0\u{ord('☒' if chosen else '☐')}"
    return "".join(re.findall(r"\\ffl\b ?([^{}]*)", settings)[chosen : chosen + 1])


def _shown_character(token: re.Match[str], group: _Group, symbol_fonts: dict[int, str]) -> str | None:
    """The token that replaces a character in a symbol font, or a raised digit."""
    word, number, byte, _, _, letter = token.groups()
    if letter and group.formats.get("super") and ord(letter) in SUPERSCRIPTS:
        return letter.translate(SUPERSCRIPTS)
    font = symbol_fonts.get(group.formats.get("f", -1), "")
    if word == "u" and (code := int(number or 0) & 0xFFFF) >= 0xF000:
        symbol = find_symbol(font, code)
        return symbol and f"\\u{ord(symbol)} "
    symbol = find_symbol(font, ord(letter) if letter else int(byte or "0", 16))
    return None if symbol in ("{", "}") else symbol


def _colour_table(source: str) -> dict[int, Colour]:
    table = re.search(r"\\colortbl([^}]*)", source)
    entries = [re.findall(r"\\(?:red|green|blue)(\d+)", entry) for entry in (table[1] if table else "").split(";")]
    return {index: [int(channel) for channel in entry] for index, entry in enumerate(entries) if entry}


def _omission(group: _Group, colours: dict[int, Colour], cell_fill: int) -> str | None:
    """Why the group's text is left out, if it is."""
    formats = group.formats
    if formats.get("deleted") or formats.get("mvf"):
        return DELETED
    fill = next(filter(None, map(formats.get, ("highlight", "chcbpat", "cb", "cbpat"))), cell_fill)
    # The automatic colour adapts to shading, but not to highlighting.
    ink = colours.get(formats.get("cf", 0), BLACK if formats.get("highlight") else None)
    is_hidden = formats.get("v") or formats.get("anchor") or 0 < formats.get("fs", 0) < 2 * MIN_POINTS
    background = colours.get(fill) if fill else group.paper
    if formats.get("chshdng") == 10_000 and not formats.get("highlight"):
        # A solid pattern covers the fill.
        background = colours.get(formats.get("chcfpat", 0), BLACK)
    return HIDDEN if is_hidden or is_indistinct(ink, background) else None
