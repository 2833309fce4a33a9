"""The characters and objects of a PDF page as PDFium reports them, in the pixels of the rendered page.

A page has thousands of characters, so each of their properties is one array.
"""

from __future__ import annotations

import ctypes
import math
import re
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache, lru_cache
from itertools import repeat
from typing import Any

import numpy
from numpy.typing import NDArray
from pypdfium2 import PdfMatrix, raw

from ..text import UNKNOWN, find_symbol

PIXELS_PER_POINT = 2
MAX_PIXELS = 16_000_000
_MAX_NESTING = 64
_BUFFER_ROWS = 256
#: Text without right-to-left scripts and marks.
_KEEPS_ORDER = re.compile(r"[^\u0590-\u08ff\u200f\ufb1d-\ufeff]*")
_SYMBOL_FONT = re.compile(rb"(?:[A-Z]{6}\+)?(Symbol|OpenSymbol|Webdings|Wingdings(?: ?[23])?)(?:MT)?(?:[-,].*)?")
#: Latin characters for which OpenSymbol has no glyph.
_NOT_IN_OPEN_SYMBOL = re.compile("[A-Za-z$@£²³µ¹º¼-ÖØ-öø-ÿ]")

Array = NDArray[Any]
#: An object of a page, and the matrix of the forms around it.
Placed = tuple[Any, Any]


class Grid:
    """Maps the coordinates of a page, which may be rotated and cropped, to its pixels."""

    def __init__(self, page: Any) -> None:
        self.scale = min(PIXELS_PER_POINT, math.sqrt(MAX_PIXELS / math.prod(page.get_size())))
        self.width, self.height = (math.ceil(side * self.scale) for side in page.get_size())
        self._edges, self.turns = page.get_bbox(), page.get_rotation() // 90

    def points(self, points: Array) -> Array:
        """Maps rows of x and y."""
        x0, y0, x1, y1 = self._edges
        across, down = (points[:, 0] - x0) / (x1 - x0), (y1 - points[:, 1]) / (y1 - y0)
        for _ in range(self.turns):
            across, down = 1 - down, across
        return numpy.asarray(numpy.nan_to_num(numpy.column_stack([across * self.width, down * self.height])))

    def boxes(self, rectangles: Any) -> Array:
        """The pixels that rectangles touch, as rows of left, top, right and bottom. The last two are exclusive."""
        corners = self.points(numpy.asarray(rectangles, float).reshape(-1, 2))
        low, high = numpy.minimum(corners[::2], corners[1::2]), numpy.maximum(corners[::2], corners[1::2])
        return self.clip(numpy.hstack([numpy.floor(low), numpy.ceil(high)]))

    def clip(self, boxes: Array) -> Array:
        """The parts of boxes that lie on the page."""
        return numpy.asarray(boxes.clip(0, [self.width, self.height] * 2), int)


@dataclass
class Glyphs:
    """The characters of a page in the file's order, apart from white space."""

    text: str
    #: The white space before each character: none, a space or a line break.
    space: Array
    #: The address of the text object that draws it.
    owner: Array
    #: The pixels of its ink, which are none if it is too small to read.
    box: Array
    #: Two opposite corners of the room that it takes in its line, and a point on its baseline.
    room: Array
    origin: Array
    #: The font size in pixels, and the direction of writing in degrees, clockwise.
    size: Array
    angle: Array
    #: Whether the font says which character this is.
    is_mapped: Array
    #: Whether it has the rendering mode that OCR programs use.
    is_unpainted: Array


NO_SPACE, SPACE, LINE_BREAK = range(3)


def mask(text: str, test: Callable[[str], bool]) -> Array:
    """Applies a test to each character."""
    characters, codes = _index(text)
    return numpy.array([test(each) for each in characters], bool)[codes]


@lru_cache(maxsize=4)
def _index(text: str) -> tuple[list[str], Array]:
    """The distinct characters of a text, and the place of each of its characters among them."""
    distinct, places = numpy.unique(numpy.frombuffer(text.encode("utf-32-le", "surrogatepass"), "<u4"), return_inverse=True)
    return list(map(chr, distinct.tolist())), places


def address(handle: Any) -> int:
    """Identifies an object of PDFium."""
    return ctypes.addressof(handle.contents)


def list_objects(page: Any) -> dict[int, list[Placed]]:
    """The objects of a page by their type, including those in forms."""

    def walk(parent: Any, matrix: Any, depth: int) -> None:
        count = raw.FPDFFormObj_CountObjects if depth else raw.FPDFPage_CountObjects
        get = raw.FPDFFormObj_GetObject if depth else raw.FPDFPage_GetObject
        for each in map(get, repeat(parent), range(count(parent))):
            kind = raw.FPDFPageObj_GetType(each)
            objects[kind].append((each, matrix))
            if kind == raw.FPDF_PAGEOBJ_FORM and depth + 1 < _MAX_NESTING:
                own = raw.FS_MATRIX()
                raw.FPDFPageObj_GetMatrix(each, own)
                walk(each, PdfMatrix.from_raw(own).multiply(matrix or PdfMatrix()), depth + 1)

    objects: dict[int, list[Placed]] = defaultdict(list)
    walk(page.raw, None, 0)
    return objects


def find_bounds(objects: list[Placed], grid: Grid) -> Array:
    """The box of each object."""
    edges, rectangles = [ctypes.c_float() for _ in range(4)], []
    for each, matrix in objects:
        raw.FPDFPageObj_GetBounds(each, *edges)
        bounds = [edge.value for edge in edges]
        rectangles.append(matrix.on_rect(*bounds) if matrix else bounds)
    return grid.boxes(rectangles)


def read_glyphs(page: Any, texts: list[Placed], grid: Grid) -> Glyphs:
    """Returns the characters that the text objects of a page draw."""
    _remove_replacement_texts(texts)
    reader = page.get_textpage()
    everything = _read_text(reader)
    places = numpy.flatnonzero(~mask(everything, str.isspace))
    owner = _find_owners(reader, places, _KEEPS_ORDER.fullmatch(everything) is not None)
    places, owner = places[owner != 0], owner[owner != 0]
    indices = places.tolist()
    breaks = numpy.cumsum(mask(everything, "\r\n".__contains__))[places]
    space = numpy.where(numpy.diff(breaks, prepend=-1) > 0, LINE_BREAK, numpy.diff(places, prepend=-1) > 1)

    ink = _measure(raw.FPDFText_GetCharBox, reader, indices, ctypes.c_double, 4, 4)[:, [0, 2, 1, 3]]
    room = _measure(raw.FPDFText_GetLooseCharBox, reader, indices, ctypes.c_float, 4, 1)
    is_mapped = _ask(raw.FPDFText_HasUnicodeMapError, ctypes.c_int, reader, indices) == 0
    owners, first, of_owner = numpy.unique(owner, return_index=True, return_inverse=True)
    characters = [everything[index] for index in indices]
    for at in numpy.flatnonzero(mask("".join(characters), "\x02\xad".__contains__)).tolist():
        # PDFium has a code of its own for the hyphen that ends a line. Many fonts map any hyphen to the soft one.
        if raw.FPDFText_IsHyphen(reader, indices[at]) == 1 or (characters[at] == "\xad" and is_mapped[at]):
            characters[at], is_mapped[at] = "-", True
    fonts = _find_symbol_fonts(reader, places[first].tolist())
    for at in numpy.flatnonzero(numpy.array([*map(bool, fonts)], bool)[of_owner]).tolist():
        if fonts[of_owner[at]] == "OpenSymbol":
            characters[at] = _read_substitute(characters[at], everything[indices[at] + 1 : indices[at] + 2])
        elif symbol := _read_symbol(fonts[of_owner[at]], characters[at], is_mapped[at]):
            characters[at], is_mapped[at] = symbol, True
    text = "".join(characters)

    # The characters of an object share these properties.
    a, b, c, d = _measure(raw.FPDFText_GetMatrix, reader, places[first].tolist(), ctypes.c_float, 6, 1).T[:4]
    origin = _measure(raw.FPDFText_GetCharOrigin, reader, places[first].tolist(), ctypes.c_double, 2, 2)[of_owner]
    points = _ask(raw.FPDFText_GetFontSize, ctypes.c_double, reader, places[first].tolist())
    mode = ctypes.cast(raw.FPDFTextObj_GetTextRenderMode, ctypes.PYFUNCTYPE(ctypes.c_int, ctypes.c_void_p))
    is_unpainted = (numpy.array([*map(mode, owners.tolist())]) == raw.FPDF_TEXTRENDERMODE_INVISIBLE)[of_owner]
    reader.close()
    size = numpy.nan_to_num(abs(points * (a * d - b * c)) / numpy.maximum(numpy.hypot(a, b), 1e-9))
    angle = numpy.nan_to_num(90 * grid.turns - numpy.degrees(numpy.arctan2(b * points, a * points)))

    sides, is_alphanumeric = ink[:, 2:] - ink[:, :2], mask(text, str.isalnum)
    # The nominal size of a Type 3 font is arbitrary.
    largest = numpy.zeros(len(owners))
    numpy.maximum.at(largest, of_owner, sides.max(axis=1) * (is_alphanumeric & ~is_unpainted))
    size = numpy.where((largest > 0) & ((size < largest / 2) | (size > 4 * largest)), 1.4 * largest, size)
    # The fonts of text layers often have empty glyphs.
    box = grid.boxes(numpy.where((is_unpainted & (sides.min(axis=1) < 0.1))[:, None], room, ink))
    box[~is_unpainted & is_alphanumeric & (sides.max(axis=1) < 0.9)] = 0
    # Tesseract's codes are Unicode, but PDFium reads only the first 256 entries of its map.
    is_mapped |= is_unpainted & mask(text, "\xff".__lt__)
    room, size = grid.points(room.reshape(-1, 2)).reshape(-1, 2, 2), numpy.maximum(size * grid.scale, 1)
    return Glyphs(
        text, space, owner, box, room, grid.points(origin), size[of_owner], angle[of_owner], is_mapped, is_unpainted
    )


def _read_text(reader: Any) -> str:
    """Each character of a page. The text as a whole is far quicker to get, but has other codes for some characters."""
    count = reader.count_chars()
    codes = numpy.zeros(2 * count + 2, numpy.uint16)
    length = raw.FPDFText_GetText(reader, 0, count, codes.ctypes.data_as(ctypes.POINTER(ctypes.c_ushort))) - 1
    codes = codes[:count].astype(numpy.uint32)
    is_aligned = length == count and not ((codes >= 0xD800) & (codes < 0xE000)).any()
    doubtful = numpy.flatnonzero((codes > 0x7E) | (codes == 0)) if is_aligned else numpy.arange(count)
    codes[doubtful] = _ask(raw.FPDFText_GetUnicode, ctypes.c_uint, reader, doubtful.tolist())
    return str(numpy.minimum(codes, 0x10FFFF).astype("<u4").tobytes(), "utf-32-le", "surrogatepass")


def _find_owners(reader: Any, places: Array, keeps_order: bool) -> Array:
    """The object that draws each character. One that draws two characters draws those between, unless they are reordered."""
    step = 8 if keeps_order else 1
    samples = _ask(raw.FPDFText_GetTextObject, ctypes.c_size_t, reader, places[::step].tolist())
    owners = numpy.repeat(samples, step)[: len(places)]
    is_open = (owners != numpy.repeat(numpy.append(samples[1:], samples[:1] * 0), step)[: len(places)]) | (owners == 0)
    is_open[::step] = False
    owners[is_open] = _ask(raw.FPDFText_GetTextObject, ctypes.c_size_t, reader, places[is_open].tolist())
    return owners


def _unchecked(function: Any, result: Any) -> Any:
    """A function of PDFium without the conversion of its arguments, which takes most of a call's time."""
    plain: Any = ctypes.cast(function, ctypes.PYFUNCTYPE(result))
    plain.argtypes = None
    return plain


def _ask(function: Any, kind: Any, reader: Any, indices: list[int]) -> Array:
    """A function's result for each character."""
    handle = ctypes.byref(reader.raw.contents)
    return numpy.fromiter(map(_unchecked(function, kind), repeat(handle), indices), kind, len(indices))


def _measure(function: Any, reader: Any, indices: list[int], kind: Any, width: int, pointers: int) -> Array:
    """The ``width`` numbers that a function writes for each character, through one pointer or through one each."""
    plain, handle = _unchecked(function, ctypes.c_int), ctypes.byref(reader.raw.contents)
    (rows, columns), table = _make_buffer(kind, width, pointers), numpy.zeros((len(indices), width))
    for start in range(0, len(indices), len(rows)):
        rows[:] = 0
        count = len(list(map(plain, repeat(handle), indices[start : start + len(rows)], *columns)))
        table[start : start + count] = rows[:count]
    return table


@cache
def _make_buffer(kind: Any, width: int, pointers: int) -> tuple[Array, list[list[Any]]]:
    """A table of numbers, and pointers to the cells of its first columns."""
    buffer, size = (kind * (width * _BUFFER_ROWS))(), ctypes.sizeof(kind)
    columns = [[ctypes.byref(buffer, at * size) for at in range(column, len(buffer), width)] for column in range(pointers)]
    return numpy.frombuffer(buffer, kind).reshape(-1, width), columns


def _find_symbol_fonts(reader: Any, indices: list[int]) -> list[str]:
    """The name of each character's font, if that is a font of symbols."""
    buffer, names = ctypes.create_string_buffer(256), []
    for index in indices:
        fits = 0 < raw.FPDFText_GetFontInfo(reader.raw, index, buffer, len(buffer), None) <= len(buffer)
        found = _SYMBOL_FONT.fullmatch(buffer.value) if fits else None
        names.append(found[1].decode() if found else "")
    return names


def _read_symbol(font: str, character: str, is_mapped: bool) -> str | None:
    """What a font of symbols draws where it reports a private code, or a Latin character that it does not have."""
    is_latin = character.isascii() and character.isalpha() if font == "Symbol" else character <= "\xff"
    return find_symbol(font, ord(character)) if "\uf020" <= character <= "\uf0ff" or (is_latin and is_mapped) else None


def _read_substitute(character: str, following: str) -> str:
    """LibreOffice draws Symbol and Wingdings alike in OpenSymbol, but reports their codes. Only a unit's prefix is evident."""
    if character in "m\uf06d" and following.isalpha():
        return "μ"
    return UNKNOWN if _NOT_IN_OPEN_SYMBOL.match(character) else character


def _remove_replacement_texts(texts: list[Placed]) -> None:
    """Makes PDFium read what is drawn instead of its ``ActualText``, where a redaction may have left the original words."""
    buffer, length = (ctypes.c_ubyte * 4096)(), ctypes.c_ulong()
    for each, _ in texts:
        for index in range(raw.FPDFPageObj_CountMarks(each)):
            mark = raw.FPDFPageObj_GetMark(each, index)
            if raw.FPDFPageObjMark_GetParamBlobValue(mark, b"ActualText", buffer, len(buffer), length):
                data = bytes(buffer)[: length.value]
                text = data.decode("utf-16" if data.startswith(b"\xfe\xff") else "latin-1", "replace")
                # Ligatures and the clusters of other scripts need their replacement.
                if length.value > len(buffer) or len(re.findall("[0-9A-Za-z]", text)) > 3:
                    raw.FPDFPageObjMark_RemoveParam(each, mark, b"ActualText")
