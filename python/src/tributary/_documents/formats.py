"""Chooses the reader for a file, by its content where that is decisive, and names the file's text.

A reader is imported only when it is needed, because its libraries take as long to load as ten pages take to convert.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from importlib import import_module
from pathlib import PurePath

from .text import DAMAGED, MAILBOX, Refused, decode, tidy

#: The programs have the same list, in ``agency-node/formats/src/reader/format/folder/markup.rs``.
EXTENSIONS = "pdf docx docm doc odt rtf html htm xhtml mht mhtml eml msg mbox"

_DOCUMENT_NAME = re.compile(rf"\.({'|'.join(EXTENSIONS.split())})(\.txt)*\Z", re.IGNORECASE)
_NOT_PROSE = {".css", ".csv", ".js", ".json", ".jsonl", ".ndjson", ".ps", ".svg", ".tsv", ".xml"}
_PICTURES = {".bmp", ".gif", ".jpeg", ".jpg", ".png", ".tif", ".tiff"}
_COMPOUND_FILE = b"\xd0\xcf\x11\xe0"
_UNSUPPORTED = "is not in a supported format: save it as PDF, .docx or UTF-8 text, or move it out of the folder"


def text_name(name: str) -> str:
    """The name of a file's text. It may be a record's key, so it depends on no other file, and no two files share it."""
    return f"{name}.txt" if _DOCUMENT_NAME.search(name) else name


def load_readers(names: Iterable[str]) -> None:
    """Imports the readers that these files will probably need, so that child processes share them."""
    suffixes = {name.rpartition(".")[2].lower() for name in names} - {"txt"}
    for module in {module for suffix in suffixes for module in (["pdf"] if suffix == "pdf" else ["mail", "rtf", "word"])}:
        import_module(f"{__package__}.{module}")


def read_document(name: str, data: bytes, left_out: Counter[str]) -> str:
    """Returns the text that a reader of the file sees, and counts the rest in ``left_out``. Raises ``Refused``."""
    if not data:
        raise Refused("is empty: copy it again, or move it out of the folder")
    text = tidy(_read(PurePath(name).suffix.lower(), data, left_out))
    if text.isspace():
        raise Refused("has no visible text: if it holds pictures of text, run OCR on them; save attachments as files")
    return text


def _read(suffix: str, data: bytes, left_out: Counter[str]) -> str:
    start = data[:1024].removeprefix(b"\xef\xbb\xbf").lstrip()
    if start.startswith(b"%PDF-") or (suffix == ".pdf" and b"%PDF-" in start):
        from .pdf import read_pdf

        return read_pdf(data, left_out)
    if start.startswith(b"{\\rtf"):
        from .rtf import read_rtf

        return read_rtf(data, left_out)
    if start.startswith(_COMPOUND_FILE):
        if "EncryptedPackage".encode("utf-16-le") in data:
            raise Refused("needs a password or is rights-managed: open it, and save a copy without protection")
        if suffix == ".msg":
            raise Refused("is in Outlook's legacy .msg format: save it as .eml")
        if suffix in (".doc", ".docx", ".rtf"):
            raise Refused("is in Word's legacy .doc format: save it as .docx, such as with `soffice --convert-to docx`")
        raise Refused(_UNSUPPORTED)
    if start.startswith(b"PK\x03\x04"):
        if b"word/document" not in data and suffix not in (".docx", ".docm"):
            raise Refused(_UNSUPPORTED)
        from .word import read_word

        return read_word(data, left_out)
    if suffix in (".eml", ".mht", ".mhtml") or re.match(rb"(?i)(return-path|delivered-to|mime-version|message-id):", start):
        from .mail import read_mail

        return read_mail(data, left_out)
    if suffix == ".mbox" or re.match(rb"From \S+ .*\d\d:\d\d.*\n[\w-]+:", start):
        raise Refused(MAILBOX)
    if suffix in (".pdf", ".docx", ".docm", ".rtf"):
        raise Refused(DAMAGED)
    if suffix in _PICTURES:
        raise Refused("is a picture: if it is a scan, make a PDF with text from it by OCR, such as with `ocrmypdf`")
    if b"\0" in start and not start.startswith((b"\xff\xfe", b"\xfe\xff", b"\0\0\xfe\xff")):
        raise Refused(_UNSUPPORTED)
    if suffix in (".html", ".htm", ".xhtml") or re.match(rb"(?i)(<\?xml[^>]*>\s*)?<(!doctype\s+)?html", start):
        from .web import decode_html, read_html

        return read_html(decode_html(data), left_out)
    if suffix in _NOT_PROSE or suffix[1:] in EXTENSIONS.split():
        raise Refused(_UNSUPPORTED)
    return decode(data)
