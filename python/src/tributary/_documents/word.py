"""Filters a Word file for mammoth, which would keep hidden text, and lose equations, list numbers, some fields and text boxes."""

from __future__ import annotations

import io
import re
import zipfile
from collections import Counter
from dataclasses import dataclass, replace
from xml.etree.ElementTree import Element, SubElement, fromstring, tostring

import mammoth
from bs4 import BeautifulSoup

from .equations import write_equation
from .numbering import Numbering, value
from .text import (
    ATTACHMENTS,
    BLACK,
    COMMENTS,
    DELETED,
    GAP,
    HEADERS,
    HIDDEN,
    MIN_POINTS,
    UNKNOWN,
    UNKNOWN_CHARACTERS,
    WHITE,
    Colour,
    Refused,
    find_field_symbol,
    is_indistinct,
    name_symbol,
    spell_symbols,
)
from .web import read_page, remove_elements

_COUNTED = {"commentReference": COMMENTS, "headerReference": HEADERS, "footerReference": HEADERS}
#: The least shift of a run that counts, in half points.
_MIN_SHIFT = 3
#: Elements that mammoth would skip with their content.
_WRAPPERS = ("fldSimple", "dir", "bdo", "ruby", "rubyBase")
_HIGHLIGHTS = {
    "black": "000000",
    "white": "FFFFFF",
    "red": "FF0000",
    "green": "00FF00",
    "blue": "0000FF",
    "yellow": "FFFF00",
    "cyan": "00FFFF",
    "magenta": "FF00FF",
    "darkRed": "800000",
    "darkGreen": "008000",
    "darkBlue": "000080",
    "darkYellow": "808000",
    "darkCyan": "008080",
    "darkMagenta": "800080",
    "darkGray": "808080",
    "lightGray": "C0C0C0",
}


@dataclass(frozen=True)
class _Context:
    """What an element inherits: its background if that is known, and the styles around it, innermost first."""

    background: Colour | None
    table_styles: tuple[Element, ...] = ()
    paragraph_styles: tuple[Element, ...] = ()


def read_word(data: bytes, left_out: Counter[str]) -> str:
    """Returns the text with all tracked changes accepted, followed by the notes."""
    filtered = io.BytesIO()
    with zipfile.ZipFile(io.BytesIO(data)) as archive, zipfile.ZipFile(filtered, "w") as copy:
        names = [name for name in archive.namelist() if name.lower().endswith((".xml", ".rels"))]
        parts = {name: fromstring(archive.read(name)) for name in names if not re.search("glossary/|customXml/", name)}
        styles = next((parts[name] for name in sorted(parts) if _name(parts[name]) == "styles"), Element("styles"))
        lists = next((root for root in parts.values() if _name(root) == "numbering"), Element("numbering"))
        for root in parts.values():
            if _name(root) in ("document", "footnotes", "endnotes"):
                paper = _colour(value(root.find("{*}background"), "color")) or WHITE
                _Filter(root, styles, Numbering(lists), left_out).visit(root, _Context(paper))
        # The paragraphs now begin with their numbers.
        for level in lists.findall(".//{*}lvl"):
            level[:] = [*level.findall("{*}pStyle"), Element(level.tag[:-3] + "numFmt", {level.tag[:-3] + "val": "bullet"})]
        for name, root in parts.items():
            copy.writestr(name, tostring(root))
    markup = mammoth.convert_to_html(filtered, include_embedded_style_map=False).value
    page = BeautifulSoup(markup, "html.parser")
    remove_elements(page, "a[href^='#footnote-ref-'], a[href^='#endnote-ref-']")
    text = read_page(page, left_out)
    left_out[UNKNOWN_CHARACTERS] += text.count(UNKNOWN)
    return text


class _Filter:
    """Edits one part of the file in place."""

    def __init__(self, root: Element, styles: Element, numbering: Numbering, left_out: Counter[str]) -> None:
        self._numbering, self._positions = numbering, dict[Element, int]()
        self._namespace, self._left_out = root.tag.removesuffix(_name(root)), left_out
        self._styles = {value(style, "styleId"): style for style in styles.findall("{*}style")}
        self._defaults = styles.findall("{*}docDefaults/{*}rPrDefault")
        defaults = {
            value(style, "type"): key for key, style in self._styles.items() if value(style, "default") in ("1", "true")
        }
        self._default_paragraph = defaults.get("paragraph")

    def visit(self, element: Element, context: _Context) -> None:
        """Removes what a reader does not see from an element, and rewrites what mammoth would lose."""
        name = _name(element)
        if name == "altChunk":
            raise Refused("has imported content that only Word can display: open it in Word, and save it again")
        if name in _COUNTED:
            self._left_out[_COUNTED[name]] += 1
        if kind := self._omission(element, context):
            letters = [
                " " if _name(each) == "p" else each.text or ""
                for each in element.iter()
                if _name(each) in ("p", "t", "delText")
            ]
            self._left_out[kind] += len("".join(letters).split())
            takes_room = kind == HIDDEN and name == "r" and not _is_on(self._formats(element, context).get("vanish"))
            element[:] = [child for child in element if _name(child) in ("trPr", "tcPr", "fldChar")]
            if takes_room:
                self._add_text(element, GAP)
            return
        if name == "r":
            self._rewrite_run(element, self._formats(element, context))
        self._rewrite(element)
        context = self._enter(element, context)
        label = self._count(element, context) if name == "p" else ""
        for child in element:
            if not _name(child).endswith("Pr") or _name(child) in ("sectPr", "pPr"):
                self.visit(child, context)
        if name == "p":
            self._finish_paragraph(element, label)
        elif name in ("oMath", "oMathPara"):
            equation = GAP + write_equation(element) + GAP
            element.tag, element[:] = self._namespace + "r", []
            self._add_text(element, equation)

    def _add_text(self, run: Element, text: str) -> None:
        SubElement(run, self._namespace + "t").text = text

    def _rewrite_run(self, run: Element, formats: dict[str, Element]) -> None:
        """Spells a run's symbols, and states the alignment that it may inherit."""
        font = value(formats.get("rFonts"), "ascii") or value(formats.get("rFonts"), "hAnsi")
        for child in list(run):
            name = _name(child)
            if name == "t":
                child.text = spell_symbols(child.text or "", font)
            elif name == "sym" and re.fullmatch("[0-9a-fA-F]{1,4}", value(child, "char")):
                child.tag, child.text = (
                    self._namespace + "t",
                    name_symbol(value(child, "font"), int(value(child, "char"), 16)),
                )
            elif name in ("drawing", "pict", "object"):
                # The old equation editor stores a picture.
                is_equation = any(re.match("Equation|MathType", each.get("ProgID", "")) for each in child.iter())
                self._left_out[ATTACHMENTS] += name == "object" and not is_equation
                if is_equation or child.find(".//{*}anchor") is None:
                    self._add_text(run, UNKNOWN if is_equation else GAP)
        if _is_on(formats.get("strike")) or _is_on(formats.get("dstrike")):
            # A number that is struck through often touches its correction.
            for text in run.findall("{*}t"):
                text.text = f"{GAP}{text.text}{GAP}"
        if value(formats.get("vertAlign")) in ("superscript", "subscript"):
            self._align(run, value(formats["vertAlign"]))
        elif any((text.text or "").strip(f" {GAP}{UNKNOWN}") for text in run.findall("{*}t")):
            position = re.fullmatch(r"(-?\d{1,4}(?:\.\d+)?)(pt)?", value(formats.get("position")))
            self._positions[run] = round(float(position[1]) * (2 if position[2] else 1)) if position else 0

    def _align(self, run: Element, alignment: str) -> None:
        formats = Element(self._namespace + "rPr")
        SubElement(formats, self._namespace + "vertAlign", {self._namespace + "val": alignment})
        run[:] = [formats, *(child for child in run if _name(child) != "rPr")]

    def _count(self, paragraph: Element, context: _Context) -> str:
        """Returns a paragraph's number, which has the formats of the paragraph's mark."""
        mark = Element("r")
        mark[:] = paragraph.findall("{*}pPr/{*}rPr")
        if mark.find("{*}rPr/{*}del") is not None or _is_on(self._formats(mark, context).get("vanish")):
            return ""
        label, formats = self._numbering.next_label([paragraph, *context.paragraph_styles])
        mark.extend(formats)
        self._add_text(mark, label)
        return label if label and not self._is_hidden(mark, context) else ""

    def _finish_paragraph(self, paragraph: Element, label: str) -> None:
        """Raises and lowers the runs that are moved off the paragraph's baseline, and writes its number."""
        positions = {run: self._positions.pop(run) for run in paragraph.iter() if run in self._positions}
        baseline = min(positions.values(), key=abs, default=0)
        for run, position in positions.items():
            if abs(position - baseline) >= _MIN_SHIFT:
                self._align(run, "superscript" if position > baseline else "subscript")
        if label and any((text.text or "").strip(f" {GAP}") for text in paragraph.findall(".//{*}t")):
            paragraph.insert(0, Element(self._namespace + "r"))
            self._add_text(paragraph[0], f"{label} ")

    def _omission(self, element: Element, context: _Context) -> str | None:
        name = _name(element)
        mark = {"tr": "{*}trPr/{*}del", "tc": "{*}tcPr/{*}cellDel"}.get(name)
        if name in ("del", "moveFrom") or (mark and element.find(mark) is not None):
            return DELETED
        if name == "txbxContent" and element.get("hidden"):
            return HIDDEN
        return HIDDEN if name == "r" and self._is_hidden(element, context) else None

    def _formats(self, run: Element, context: _Context) -> dict[str, Element]:
        own = self._chain(value(run.find("{*}rPr/{*}rStyle")))
        layers = (run, *own, *context.paragraph_styles, *context.table_styles, *self._defaults)
        return {_name(each): each for layer in reversed(layers) for each in layer.findall("{*}rPr/*")}

    def _is_hidden(self, run: Element, context: _Context) -> bool:
        formats = self._formats(run, context)
        if _is_on(formats.get("vanish")):
            return True
        if run.find("{*}sym") is None and (run.find("{*}t") is None or not "".join(run.itertext()).strip()):
            return False
        is_unfilled = "textFill" in formats and formats["textFill"].find("{*}noFill") is not None
        if is_unfilled and ("textOutline" not in formats or formats["textOutline"].find("{*}noFill") is not None):
            return True
        ink, background = (_colour(value(formats.get("color"))), _shade(formats.get("shd"), context.background))
        if (highlight := value(formats.get("highlight"))) not in ("", "none"):
            # The automatic colour adapts to shading, but not to highlighting.
            ink, background = ink or BLACK, _colour(_HIGHLIGHTS.get(highlight, ""))
        half_points = value(formats.get("sz"))
        return is_indistinct(ink, background) or (half_points.isdecimal() and 0 < int(half_points) < 2 * MIN_POINTS)

    def _enter(self, element: Element, context: _Context) -> _Context:
        name, styles = _name(element), tuple[Element, ...]()
        if name == "txbxContent":
            return _Context(_colour(element.get("fill", "")))
        if name == "p":
            styles = self._chain(value(element.find("{*}pPr/{*}pStyle")) or self._default_paragraph)
            context = replace(context, paragraph_styles=styles)
        elif name == "tbl":
            styles = self._chain(value(element.find("{*}tblPr/{*}tblStyle")))
            # Such a style shades only some rows or columns.
            has_bands = any(style.find(".//{*}tcPr/{*}shd") is not None for style in styles)
            context = _Context(None if has_bands else context.background, table_styles=styles)
        elif name != "tc":
            return context
        shadings = (shading for layer in (element, *styles) for shading in layer.findall(f"{{*}}{name}Pr/{{*}}shd"))
        return replace(context, background=_shade(next(shadings, None), context.background))

    def _rewrite(self, element: Element) -> None:
        name = _name(element)
        if name == "AlternateContent":
            # Word shows the first choice. The others repeat it for older programs.
            has_text = [choice for choice in element if choice.find(".//{*}t") is not None]
            element.tag, element[:] = (self._namespace + "smartTag", list((has_text or list(element))[0]))
        elif name in ("drawing", "pict", "object"):
            self._left_out[ATTACHMENTS] += sum(_name(each) in ("chart", "relIds") for each in element.iter())
            element.tag, element[:] = (self._namespace + "pict", self._text_boxes(element, {}))
        elif name == "p":
            _rewrite_fields(element)
        elif name == "tr":
            skipped = value(element.find("{*}trPr/{*}gridBefore"))
            if skipped.isdecimal() and int(skipped):
                element.insert(0, Element(self._namespace + "tc"))
                span = SubElement(SubElement(element[0], self._namespace + "tcPr"), self._namespace + "gridSpan")
                span.set(self._namespace + "val", skipped)
        elif name in ("body", "tc", "txbxContent", "footnote", "endnote"):
            # Mammoth holds a paragraph whose mark is deleted back for the next one, and loses it if there is none.
            for last in element.findall("{*}p")[-1:]:
                for formats in last.findall("{*}pPr/{*}rPr"):
                    formats.clear()
        elif name in _WRAPPERS:
            if not "".join(element.itertext()) and (symbol := find_field_symbol(value(element, "instr"))):
                self._add_text([*element.findall("{*}r"), SubElement(element, self._namespace + "r")][0], symbol)
            element.tag = self._namespace + "smartTag"
        elif name in ("br", "cr", "ptab"):
            element.tag, element.attrib = self._namespace + "br", {}
        elif name == "r" and (choices := element.find("{*}fldChar/{*}ffData/{*}ddList")) is not None:
            chosen = int(value(choices.find("{*}result")) or value(choices.find("{*}default")) or 0)
            for entry in choices.findall("{*}listEntry")[chosen : chosen + 1]:
                self._add_text(element, value(entry))

    def _chain(self, key: str | None) -> tuple[Element, ...]:
        """A style and those on which it is based."""
        chain: list[Element] = []
        while key and key in self._styles and self._styles[key] not in chain:
            chain.append(self._styles[key])
            key = value(chain[-1].find("{*}basedOn"))
        return tuple(chain)

    def _text_boxes(self, shape: Element, traits: dict[str, str]) -> list[Element]:
        """The text boxes and WordArt in a shape, with the attributes ``hidden`` and ``fill`` of the shapes around them."""
        if _name(shape) == "textpath" and shape.get("string"):
            inner = shape
            for name in ("p", "r", "t"):
                inner = SubElement(inner, self._namespace + name)
            shape.tag, inner.text = self._namespace + "txbxContent", shape.get("string")
        if _name(shape) == "txbxContent":
            shape.attrib.update(traits)
            return [shape]
        is_hidden = any(_name(each) in ("docPr", "cNvPr") and each.get("hidden") in ("1", "true") for each in shape)
        if is_hidden or re.search(r"visibility:\s*hidden", shape.get("style", "")):
            traits = {**traits, "hidden": "1"}
        if fill := _plain_fill(shape):
            traits = {**traits, "fill": fill}
        return [box for child in shape for box in self._text_boxes(child, traits)]


def _plain_fill(shape: Element) -> str:
    """The colour that a shape states, unless a gradient, tint or transparency modifies it."""
    colour = shape.find("{*}spPr/{*}solidFill/{*}srgbClr")
    if colour is not None and len(colour) == 0:
        return value(colour)
    if shape.get("filled") in ("f", "false") or shape.find("{*}fill") is not None:
        return ""
    name = re.sub(r"#|\s.*", "", shape.get("fillcolor", ""))
    return _HIGHLIGHTS.get(name, name)


def _rewrite_fields(paragraph: Element) -> None:
    """Spells SYMBOL fields, and removes results within another field's instruction, such as the value that IF compares."""
    is_instruction: list[bool] = []
    instruction: list[Element] = []
    for child in (child for run in paragraph.findall("{*}r") for child in run):
        kind = value(child, "fldCharType")
        lacks_result = kind == "end" and is_instruction == [True]
        if lacks_result and (symbol := find_field_symbol("".join(each.text or "" for each in instruction))):
            instruction[0].tag, instruction[0].text = instruction[0].tag.replace("instrText", "t"), symbol
        if kind in ("separate", "end"):
            del is_instruction[-1:]
        if kind in ("begin", "separate"):
            is_instruction.append(kind == "begin")
            instruction = []
        if _name(child) == "instrText":
            instruction.append(child)
        if _name(child) == "t" and any(is_instruction[:-1]):
            child.text = ""


def _is_on(switch: Element | None) -> bool:
    return switch is not None and value(switch) not in ("0", "false", "off")


def _name(element: Element) -> str:
    """The name without its namespace, in which Strict and Transitional files differ."""
    return element.tag.rpartition("}")[2]


def _colour(digits: str) -> Colour | None:
    return tuple(bytes.fromhex(digits)) if re.fullmatch("[0-9a-fA-F]{6}", digits) else None


def _shade(shading: Element | None, background: Colour | None) -> Colour | None:
    if value(shading) == "solid":
        return _colour(value(shading, "color")) or BLACK
    return _colour(value(shading, "fill")) or background
