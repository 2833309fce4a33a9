"""Writes an equation of a Word or RTF file on one line, such as ``(a+b)/2`` or ``10⁻³``."""

from __future__ import annotations

import re
from xml.etree.ElementTree import Element

from .text import GAP, LOWERED, RAISED, shift


def write_equation(element: Element) -> str:
    """The text of an element of Office Math (ECMA-376 part 1, section 22.1). Unknown structures keep their characters."""
    name = element.tag.rpartition("}")[2]
    if name == "t":
        return element.text or ""
    if name.endswith("Pr") or (name == "phant" and _setting(element, "show", "1") in ("0", "off", "false")):
        return ""
    parts = [(child.tag.rpartition("}")[2], write_equation(child)) for child in element]
    named, texts = dict(parts), [text for kind, text in parts if not kind.endswith("Pr")]
    base = named.get("e", "")
    if not any(texts):
        return ""
    if name == "f":
        bar = " " if _setting(element, "type", "bar") == "noBar" else "/"
        return GAP + group(named.get("num", "")) + bar + group(named.get("den", "")) + GAP
    if name == "d":
        separator = _setting(element, "sepChr", "|")
        return _setting(element, "begChr", "(") + separator.join(texts) + _setting(element, "endChr", ")")
    if name == "rad":
        return f"{named.get('deg', '')}√{group(base)}{GAP}"
    if name == "nary":
        return f"{_setting(element, 'chr', '∫')}{named.get('sub', '')}{named.get('sup', '')} {base}"
    if name in ("acc", "bar"):
        return base + _setting(element, "chr", "\u0302" if name == "acc" else "\u0305")
    if name in ("limLow", "limUpp"):
        return base + shift(named.get("lim", ""), LOWERED if name == "limLow" else RAISED)
    if name in ("sub", "sup", "deg"):
        return shift("".join(texts), LOWERED if name == "sub" else RAISED)
    return {"m": "; ", "eqArr": "; ", "mr": ", ", "func": " ", "oMathPara": "; "}.get(name, "").join(texts)


def _setting(element: Element, name: str, default: str) -> str:
    setting = element.find(f"{{*}}{element.tag.rpartition('}')[2]}Pr/{{*}}{name}")
    return default if setting is None else next(iter(setting.attrib.values()), default)


def group(text: str) -> str:
    """Puts a term in brackets, unless it is a single number or letter."""
    return text if re.fullmatch(r"[\d.,]+|\w|\([^()]*\)", text) else f"({text})"
