"""What all readers share: the refusal of a file, the kinds of omitted content, colours, and the decoding of text."""

from __future__ import annotations

import codecs
import re
import unicodedata
from collections.abc import Sequence

import webencodings
from mammoth.docx.dingbats import dingbats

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

#: Red, green and blue, from 0 to 255.
Colour = Sequence[float]
BLACK, WHITE = (0, 0, 0), (255, 255, 255)
#: The difference in one channel from which a reader can tell two colours apart.
MIN_CONTRAST = 20
#: The smallest legible font size.
MIN_POINTS = 2
#: Ten to the ninth power must not become 109.
SUPERSCRIPTS = str.maketrans("0123456789-\u2212", "⁰¹²³⁴⁵⁶⁷⁸⁹⁻⁻")

DAMAGED = "is damaged or incomplete: copy or export it again"
_UNKNOWN_ENCODING = "is in an unknown text encoding: save it as UTF-8"
# Control characters, soft hyphens, zero-width spaces and Unicode tags. Joiners stay, because scripts need them.
_INVISIBLE = re.compile(r"[\x00-\x08\x0e-\x1f\x7f-\x9f\xad\u200b\u2060\ufeff\ufffe\uffff\U000e0000-\U000e007f]")


class Refused(Exception):
    """A file gives no text. The message follows the file's name, names the remedy, and never quotes the content."""


def is_indistinct(ink: Colour | None, background: Colour | None) -> bool:
    """Whether both colours are known and look the same."""
    return ink is not None and background is not None and all(abs(a - b) < MIN_CONTRAST for a, b in zip(ink, background))


def find_symbol(font: str, code: int) -> str | None:
    """What a font such as Symbol or Wingdings draws for a code, which may be in the private range. Symbol's m is μ."""
    symbol = dingbats.get((font, code - 0xF000 if code >= 0xF000 else code))
    return chr(symbol) if symbol else None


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


def tidy(text: str) -> str:
    """Joins surrogate pairs, expands ligatures, and removes invisible characters and surplus white space."""
    text = text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace").replace("\xa0", " ")
    text = re.sub(r"[\ufb00-\ufb06]", lambda ligature: unicodedata.normalize("NFKC", ligature[0]), text)
    text = "\n".join(_INVISIBLE.sub("", line).rstrip() for line in text.splitlines())
    return unicodedata.normalize("NFC", re.sub(r"\n{3,}", "\n\n", text)).strip() + "\n"
