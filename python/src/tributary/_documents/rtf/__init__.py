"""Filters the tokens of an RTF file for striprtf, which would keep hidden and deleted text, and lose notes, boxes and equations."""

from __future__ import annotations

import codecs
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

from ..text import (
    ATTACHMENTS,
    BLACK,
    COMMENTS,
    DAMAGED,
    DELETED,
    GAP,
    HEADERS,
    HIDDEN,
    LEVEL,
    LOWERED,
    MIN_POINTS,
    RAISED,
    UNKNOWN,
    UNKNOWN_CHARACTERS,
    WHITE,
    Colour,
    Refused,
    find_field_symbol,
    find_symbol,
    is_indistinct,
)
from .layout import BREAK, CELL, CLOSE, OPEN, ROW, restore_layout

_APPENDED = ("footnote", "shptxt", "dptxbxtext")
_COUNTED = {"annotation": COMMENTS, "object": ATTACHMENTS}
_COUNTED.update({place + pages: HEADERS for place in ("header", "footer") for pages in ("", "l", "r", "f")})
_CHARACTER_FORMATS: tuple[str, ...] = (
    "v",
    "deleted",
    "mvf",
    "cf",
    "cb",
    "chcbpat",
    "chcfpat",
    "chshdng",
    "highlight",
    "fs",
)
_STRIKES = ("strike", "striked")
_CHARACTER_FORMATS += ("rise", *_STRIKES)
_PARAGRAPH_FORMATS = ("cbpat", "intbl")
#: How far a control word raises text, in half points, unless it has a number.
_RISES = {"super": 6, "sub": -6, "up": 6, "dn": -6, "nosupersub": 0}
_MIN_RISE = 3
#: Breaks and tabs that the library would drop, and the words that it knows for them.
_BREAKS = {"column": "line", "softline": "line", "softcol": "line", "softpage": "line"}
_BREAKS.update({f"p{origin}tabq{side}": "tab" for origin in ("mar", "ind") for side in "lcr"})
_CODE_PAGES = {"mac": "mac_roman", "pc": "cp437", "pca": "cp850"}
_SYMBOL_FONT = re.compile(r"\\f(\d+)[^;]*?(?:\\[a-z]+\d* |\})\s*(Symbol|Webdings|Wingdings(?: [23])?)\s*[;{]")
_HIDDEN_SHAPE = re.compile(r"\{\\sp\s*\{\\sn fHidden\}\s*\{\\sv 1\}\s*\}")
#: A form field's settings, up to the end of its empty result.
_FORM_FIELD = re.compile(r"\\formfield\s*\{((?:[^{}]|\{[^{}]*\})*)\}[\s}]*\{\\fldrslt\s*(?=\})")
_OLD_EQUATION = re.compile(r"\{\\object[^{}]*\{\\\*\\objclass (Equation|MathType)")
#: A SYMBOL field, up to the end of its empty result.
_SYMBOL_FIELD = re.compile(r"\\fldinst[\s{]*(?:\\[a-z]+\d* ?)*\s*(SYMBOL[^{}]*)[\s}]*\{\\fldrslt(?:\s|\\[a-z]+\d*)*(?=\})")


@dataclass
class _Stream:
    """The tokens of the body, or of the notes that follow it."""

    tokens: list[str] = field(default_factory=list)
    #: Whether the last character was raised or lowered.
    shift: str = ""
    #: Whether it was struck through. Such a number often touches its correction.
    is_struck: bool = False

    def set_shift(self, shift: str) -> None:
        if shift != self.shift:
            self.tokens.append(f"{{{LEVEL if self.shift else ''}{shift}}}")
            self.shift = shift


@dataclass
class _Group:
    """The state within a pair of braces."""

    stream: _Stream
    formats: dict[str, int] = field(default_factory=dict)
    #: Whether striprtf outputs the group's text.
    is_text: bool = True
    #: Whether the group is left out together with its notes and text boxes.
    is_dropped: bool = False
    paper: Colour | None = WHITE
    #: The number of the parts of an equation that are open.
    depth: int = 0


def read_rtf(data: bytes, left_out: Counter[str]) -> str:
    """Returns the body, followed by footnotes and text boxes."""
    source = data[data.index(b"{") :].decode("latin-1")
    source = _FORM_FIELD.sub(lambda found: f"{found[0]}{{{_form_value(found[1])}}}", source)
    source = _SYMBOL_FIELD.sub(lambda found: f"{found[0]} {_escape(find_field_symbol(found[1]))}", source)
    source = re.sub(r"\\\*\s*(?=\\moMath)", "", _HIDDEN_SHAPE.sub(r"\\v ", source))
    # The old equation editor stores a picture.
    source = _OLD_EQUATION.sub(lambda found: _escape(UNKNOWN) + found[0], source)
    reader = _Filter(source, left_out)
    filtered = reader.run()
    text = restore_layout(rtf_to_text(filtered, reader.encoding, "replace"))  # type: ignore[no-untyped-call]
    left_out[UNKNOWN_CHARACTERS] += text.count(UNKNOWN)
    return text


class _Filter:
    """Rewrites the tokens of a file one by one."""

    def __init__(self, source: str, left_out: Counter[str]) -> None:
        self._source, self._left_out, self.encoding = source, left_out, "cp1252"
        table = font_table_group(source)  # type: ignore[no-untyped-call]
        self._symbol_fonts = {int(number): name for number, name in _SYMBOL_FONT.findall(table)}
        self._colours, self._notes, self._note_count = _colour_table(source), _Stream(), 0
        self._group = _Group(_Stream())
        self._omitted: dict[str, list[str]] = defaultdict(list)
        #: The fills and right edges of the row's cells, and the present cell.
        self._fills, self._edges, self._cell = [0], list[int](), 0

    def run(self) -> str:
        """Returns the filtered file."""
        body, parents, is_first = self._group.stream, list[_Group](), False
        for token in _tokens(self._source):
            group = self._group
            if token[5] == "{":
                parents.append(group)
                self._group = replace(group, formats=dict(group.formats))
            elif token[5] == "}":
                self._group = parents.pop()
                if group.stream is not self._group.stream:
                    self._notes.set_shift("")
                    self._notes.tokens.append("}")
                if not parents:
                    break
            # The marks follow the brace, because the library may be ignoring the rest of the group.
            text = token[5] + CLOSE * (group.depth - self._group.depth) if token[5] else self._rewrite(token, is_first)
            self._group.stream.tokens.append(text)
            is_first = token[5] == "{"
        if parents:
            raise Refused(DAMAGED)
        self._count_omitted()
        body.set_shift("")
        return "".join([*body.tokens, "\\par ", *self._notes.tokens, "}"])

    def _rewrite(self, token: re.Match[str], is_first: bool) -> str:
        word, number, byte, symbol, _, letter = token.groups()
        # The library applies the code page only to escaped bytes, and a control word must not merge with a later letter.
        text = f"\\{word}{number or ''} " if word else f"\\'{ord(letter):x}" if letter and letter > "\x7f" else token[0]
        group = self._group
        if word in _CHARACTER_FORMATS + _PARAGRAPH_FORMATS + ("f", "uc"):
            group.formats[word] = int(number or 1)
        elif word in _RISES:
            group.formats["rise"] = int(number) * _RISES[word] // 6 if number else _RISES[word]
        elif word in ("plain", "pard"):
            for name in (*_CHARACTER_FORMATS, "f") if word == "plain" else _PARAGRAPH_FORMATS:
                group.formats.pop(name, None)
        elif word in _CODE_PAGES:
            self.encoding = _CODE_PAGES[word]
        elif word in ("field", "mmath", "pntext") or (word == "ansicpg" and not _is_code_page(number)):
            # The library would append the address of a link, drop equations and list numbers, and fall back to UTF-8.
            return ""
        elif word in _APPENDED and not group.is_dropped:
            return self._begin_note(word)
        elif word and group.is_text and _is_equation_part(word, group, is_first):
            group.depth += 1
            return f"{{{OPEN}{word[1:]} }}"
        elif word in destinations or symbol == "*":
            return self._skip_group(word) + text
        elif word in ("trowd", "clcbpat", "cellx", "cell", "nestcell", "row"):
            return self._follow_table(word, int(number or 0))
        elif group.is_text and (letter or byte or symbol or word in ("u", "chftn") or word in specialchars):
            return self._write_character(token, text)
        return text

    def _begin_note(self, word: str) -> str:
        group = self._group
        if group.stream is not self._notes:
            self._notes.tokens.append("{")
        group.formats["anchor"] = any(group.formats.get(name) for name in ("v", "deleted", "mvf", "anchor"))
        group.formats["rise"] = 0
        group.stream, group.is_text, group.paper = (self._notes, True, WHITE if word == "footnote" else None)
        return "\\par " + "".join(f"\\{name}{group.formats[name]} " for name in ("f", "uc") if name in group.formats)

    def _skip_group(self, word: str | None) -> str:
        """Returns what stands for a group whose text is not output."""
        group = self._group
        takes_room = group.is_text and word in ("pict", "object") and not _omission(group, {}, 0)
        group.is_text = False
        # A shape's result repeats its text for old programs.
        group.is_dropped |= word in _COUNTED or word == "shprslt"
        if word in _COUNTED:
            self._left_out[_COUNTED[word]] += 1
        return f"{{{GAP}}}" * takes_room

    def _follow_table(self, word: str, number: int) -> str:
        if word == "trowd":
            self._fills, self._edges = [0], []
        elif word == "clcbpat":
            self._fills[-1] = number
        elif word == "cellx":
            self._fills.append(0)
            self._edges.append(number)
        elif self._group.is_text:
            self._group.stream.set_shift("")
            self._cell = 0 if word == "row" else self._cell + (word == "cell")
            return {"cell": f"{{{CELL}}}", "nestcell": "{ | }"}.get(word) or f"{{{ROW}{self._edges}}}\\row "
        return ""

    def _write_character(self, token: re.Match[str], text: str) -> str:
        word, _, _, symbol, _, letter = token.groups()
        group = self._group
        fill = self._fills[min(self._cell, len(self._fills) - 1)] if group.formats.get("intbl") else 0
        special = specialchars.get(word or symbol, "")
        if special.isspace() and "\n" in special and group.formats.get("intbl"):
            text = f"{{{BREAK}}}"
        if kind := _omission(group, self._colours, fill):
            self._omitted[kind].append(" " if special.isspace() else letter or "?")
            if not special.isspace():
                return f"{{{GAP}}}" * (kind == HIDDEN and not group.formats.get("v"))
        else:
            self._count_omitted()
        rise = 0 if word == "chftn" or (special.isspace() and symbol != "~") else group.formats.get("rise", 0)
        if not group.depth:
            group.stream.set_shift(RAISED if rise >= _MIN_RISE else LOWERED if rise <= -_MIN_RISE else "")
        if any(map(group.formats.get, _STRIKES)) != group.stream.is_struck:
            group.stream.is_struck = not group.stream.is_struck
            group.stream.tokens.append(f"{{{GAP}}}")
        if word == "chftn":
            self._note_count += group.stream is not self._notes
            return f"{{{self._note_count}. }}" if group.stream is self._notes else f"{{[{self._note_count}]}}"
        return _shown_character(token, group, self._symbol_fonts) or text

    def _count_omitted(self) -> None:
        if self._omitted:
            self._left_out.update({kind: len("".join(letters).split()) for kind, letters in self._omitted.items()})
            self._omitted.clear()


def _is_equation_part(word: str, group: _Group, is_first: bool) -> bool:
    """Whether a control word is an element of Office Math, whose name it has after an m."""
    is_part = group.depth > 0 and word[0] == "m" and (is_first or word in destinations)
    return word.startswith("moMath") or (is_part and word != "mmathPict")


def _is_code_page(number: str | None) -> bool:
    try:
        return bool(codecs.lookup(f"cp{number}"))
    except LookupError:
        return False


def _escape(character: str) -> str:
    return f"{{\\uc0\\u{ord(character)} }}" if character else ""


def _tokens(source: str) -> Iterator[re.Match[str]]:
    """The library's tokens, without the data of pictures and objects."""
    at, hexadecimal = 0, re.compile(r"[0-9a-fA-F\r\n]{1000,}")
    while token := PATTERN.match(source, at):
        at = token.end()
        if token[1] == "bin":
            at += max(int(token[2] or 0), 0)
        elif token[6] and (dump := hexadecimal.match(source, at)):
            at = dump.end()
        elif token[1] in _BREAKS:
            yield from PATTERN.finditer(f"\\{_BREAKS[token[1]]} ")
        else:
            yield token


def _form_value(settings: str) -> str:
    """The state of a check box, or the chosen entry of a list. The result 25 stands for the default."""
    numbers = {name: int(number) for name, number in re.findall(r"\\ff(type|res|defres)(\d+)", settings)}
    chosen = numbers.get("defres", 0) if numbers.get("res", 25) == 25 else numbers["res"]
    if numbers.get("type") == 1:
        return _escape("☒" if chosen else "☐")
    return "".join(re.findall(r"\\ffl\b ?([^{}]*)", settings)[chosen : chosen + 1])


def _shown_character(token: re.Match[str], group: _Group, symbol_fonts: dict[int, str]) -> str | None:
    """The token that replaces a character in a symbol font."""
    word, number, byte, _, _, letter = token.groups()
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
