"""What all readers share: the refusal of a file, the kinds of omitted content, colours, and the spelling of text.

One rule holds for every format: no visible character of the kept text is deleted, except a hyphen that divides a word, and digits
are never joined across a gap or a change of baseline. A reader only marks what is raised, lowered or apart, and ``tidy`` spells it.
"""

from __future__ import annotations

import codecs
import re
import unicodedata
from collections.abc import Sequence
from functools import lru_cache

import webencodings

# The kinds of content that a reader leaves out and counts.
HIDDEN = "hidden or covered words"
DELETED = "deleted words"
COMMENTS = "comments"
HEADERS = "running headers and footers"
NAVIGATION = "words of navigation"
QUOTED = "words quoted from earlier mail"
ATTACHMENTS = "attachments and embedded objects"
SCANNED = "scanned or picture pages"
UNREADABLE = "words in unreadable fonts"
UNKNOWN_CHARACTERS = "unreadable characters and equations"

#: Red, green and blue, from 0 to 255.
Colour = Sequence[float]
BLACK, WHITE = (0, 0, 0), (255, 255, 255)
#: The difference in one channel from which a reader can tell two colours apart.
MIN_CONTRAST = 20
#: The smallest legible font size.
MIN_POINTS = 2

#: Stands for a visible character that cannot be identified.
UNKNOWN = "\ufffd"
#: Marks for the start of raised and lowered text, for its end, and for room without a space. Unicode reserves them for programs.
RAISED, LOWERED, LEVEL, GAP = "\ufdd0\ufdd1\ufdd2\ufdd3"
_SHIFTED = re.compile(f"([{RAISED}{LOWERED}])([^{RAISED}{LOWERED}{LEVEL}]*){LEVEL}")
_SPLIT = re.compile(f"([{RAISED}{LOWERED}])[^{RAISED}{LOWERED}{LEVEL}]*(?:{LEVEL}\\1[^{RAISED}{LOWERED}{LEVEL}]*)+")
_SIGNS = "0123456789+-\u2212\u2013\u2011()"
_FORMS = {RAISED: str.maketrans(_SIGNS, "⁰¹²³⁴⁵⁶⁷⁸⁹⁺⁻⁻⁻⁻⁽⁾"), LOWERED: str.maketrans(_SIGNS, "₀₁₂₃₄₅₆₇₈₉₊₋₋₋₋₍₎")}
#: Shifted text that reads the same on the baseline: the endings of ordinals, references in brackets, and symbols.
_SELF_EVIDENT = re.compile(r"st|nd|rd|th|er|re|ème|TM|SM|.*\[.*\].*|[^\w.,]+|_+")
#: Longer text is shifted for its looks.
_MAX_SHIFTED_LENGTH = 30

DAMAGED = "is damaged or incomplete: copy or export it again"
MAILBOX = "is a mailbox with several messages: export each as an .eml file"
_UNKNOWN_ENCODING = "is in an unknown text encoding: save it as UTF-8"
# Control characters, soft hyphens, zero-width spaces, our marks and Unicode tags. Joiners stay, because scripts need them.
_CONTROLS = r"\x00-\x08\x0e-\x1f\x7f-\x9f\ufdd0-\ufdd3"
_INVISIBLE = re.compile(rf"[{_CONTROLS}\xad\u200b\u2060\ufeff\ufffe\uffff\U000e0000-\U000e007f]")
_HYPHENS = ("-", "\u2010")


class Refused(Exception):
    """A file gives no text. The message follows the file's name, names the remedy, and never quotes the content."""


def is_indistinct(ink: Colour | None, background: Colour | None) -> bool:
    """Whether both colours are known and look the same."""
    return ink is not None and background is not None and all(abs(a - b) < MIN_CONTRAST for a, b in zip(ink, background))


@lru_cache(maxsize=4096)
def find_symbol(font: str, code: int) -> str | None:
    """What a font such as Symbol or Wingdings draws for a code, which may be in the private range. Symbol's m is μ."""
    # Most PDF files never need this library, which is slow to load.
    from mammoth.docx.dingbats import dingbats

    name = re.sub(r"(?<=s)(?=\d)", " ", re.sub(r"\s*MT$", "", font.strip()).title())
    symbol = dingbats.get((name, code - 0xF000 if code >= 0xF000 else code))
    return chr(symbol) if symbol else None


def spell_symbols(text: str, font: str) -> str:
    """The characters that a text shows in a font."""
    return "".join(find_symbol(font, ord(letter)) or letter for letter in text) if find_symbol(font, ord("a")) else text


def find_field_symbol(instruction: str) -> str:
    """The character that a SYMBOL field draws. Word stores no result for such a field."""
    found = re.match(r"(?i)\s*SYMBOL\s+(0x[0-9a-f]{1,4}|\d{1,5})\b(?:.*?\\f\s*\"([^\"]*))?", instruction)
    return name_symbol(found[2] or "", int(found[1], 16 if "x" in found[1].lower() else 10)) if found else ""


def name_symbol(font: str, code: int) -> str:
    """The character for a symbol that was inserted by its font and code."""
    is_unicode = 0x100 <= code < 0xD800 or (0x20 <= code < 0x100 and not re.search("(?i)symbol|dings|extra", font))
    return find_symbol(font, code) or (chr(code) if is_unicode else UNKNOWN)


def decode(data: bytes, declared: str | None = None) -> str:
    """Decodes by the byte order mark, or else as UTF-8, in the declared encoding, or as Western text in Windows-1252."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return data.decode("utf-32")
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return data.decode("utf-16")
    known = webencodings.lookup(declared or "")
    encoding = known.codec_info.name if known else declared or "utf-8"
    # Other bytes are hardly ever valid UTF-8 by chance, whereas declarations are often out of date.
    is_ambiguous = b"\0" in data or (data.isascii() and not encoding.startswith("utf-16"))
    for name in [encoding, "utf-8"] if is_ambiguous else ["utf-8-sig", encoding]:
        try:
            return data.decode(name)
        except (UnicodeError, LookupError):
            continue
    # Western languages have single accented letters. Runs of them indicate another script, or damaged UTF-8.
    text = data.decode("cp1252", "replace")
    if re.search(r"\ufffd|[\xc0-\xff]{4}|\xc3[\xa1-\xbf]|\xe2\u20ac", text):
        raise Refused(_UNKNOWN_ENCODING)
    return text


def shift(text: str, mark: str) -> str:
    """Marks text as ``RAISED`` or ``LOWERED``, or leaves it alone if the mark is empty."""
    return f"{mark}{text}{LEVEL}" if mark else text


def join_cells(cells: Sequence[str]) -> str:
    """The line for a row of a table. An empty cell keeps its place."""
    return re.sub(r"\|  (?=\|)", "| ", " | ".join(cells)).strip()


def align_cells(rows: list[dict[int, str]]) -> list[list[str]]:
    """Pads the rows of a table, whose cells are given by the place at which they begin. A merged cell is in its first column."""
    starts = sorted({start for row in rows for start in row})
    return [[row.get(start, "") for start in starts] for row in rows]


def join_lines(lines: list[str]) -> list[str]:
    """Joins the printed lines that a hyphen connects. The hyphen goes only if it divides a word."""
    joined: list[str] = []
    compounds = None
    for line in lines:
        above = joined[-1] if joined else ""
        if not above.endswith(_HYPHENS) or not above[-2:-1].isalnum() or " | " in above + line:
            joined.append(line)
        elif line[0].islower():
            if compounds is None:
                compounds = set(re.findall(r"\b(?=(\w+-\w+))", " ".join(lines).lower()))
            start, end = above.rsplit(" ", 1)[-1][:-1].lstrip("([\"'‘“"), re.split(r"\W", line, maxsplit=1)[0]
            # The hyphen may stand for a part, as in "pre- and postnatal", or be a sign, as in "AB-".
            is_word = start.isalpha() and len(start) > 1 and start[-1].islower()
            if end in ("and", "or", "to") or (start.isupper() and len(start) < 3):
                joined.append(line)
            else:
                joined[-1] = (above[:-1] if is_word and f"{start}-{end}".lower() not in compounds else above) + line
        elif line[0].isdigit() and re.search(r"(\d|\w{3}).$", above):
            joined[-1] += line
        else:
            joined.append(line)
    return joined


def tidy(text: str) -> str:
    """Spells the marks, joins surrogate pairs, expands ligatures, and removes invisible characters and surplus white space."""
    text = text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace").replace("\xa0", " ")
    text = re.sub(r"[\ufb00-\ufb06]", lambda ligature: unicodedata.normalize("NFKC", ligature[0]), text)
    # Programs split one exponent into several runs.
    text = _SPLIT.sub(lambda runs: runs[0].replace(LEVEL + runs[1], ""), text)
    count = 1
    while count:
        text, count = _SHIFTED.subn(_spell_shifted, text)
    # A soft hyphen before a number divides no word, and some programs draw it.
    text = re.sub(r"\xad(?=\d)", "-", text)
    text = "\n".join(re.sub(rf"[{_CONTROLS}]+", _keep_apart, line) for line in text.splitlines())
    text = "\n".join(line.rstrip() for line in _INVISIBLE.sub("", text).split("\n"))
    return unicodedata.normalize("NFC", re.sub(r"\n{3,}", "\n\n", text)).strip() + "\n"


def _keep_apart(gap: re.Match[str]) -> str:
    before, after = gap.string[max(gap.start() - 1, 0) : gap.start()], gap.string[gap.end() : gap.end() + 1]
    return " " * (before.isdigit() and after.isdigit())


def _spell_shifted(found: re.Match[str]) -> str:
    """Ten to the ninth power is 10⁹. Where Unicode has no such forms, it is 10^4.5, and lowered text follows ``_``."""
    mark, whole = found.groups()
    text = whole.strip()
    if not text:
        return whole
    if not text.strip(_SIGNS):
        spelled = text.translate(_FORMS[mark])
    elif _SELF_EVIDENT.fullmatch(text) or text in ".," or len(text) > _MAX_SHIFTED_LENGTH or "\n" in text:
        spelled = GAP + text + GAP
    else:
        following = whole[len(whole.rstrip()) :] + found.string[found.end() : found.end() + 2].replace(GAP, "")
        is_open = " " in text or re.match(r"\w|[.,]\d", following)
        spelled = ("^" if mark == RAISED else "_") + (f"({text})" if is_open else text)
    return whole.replace(text, spelled, 1)
