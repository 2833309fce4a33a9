"""Whole pages of nine websites of the NIH and the CDC. A site is a website, and a page is its subject followed by its answers.

The source is MedQuAD (Ben Abacha and Demner-Fushman 2019, CC BY 4.0), which has one XML file for each page. Its folders
above number 9 have no answers.
"""

import hashlib
import re
import zipfile
from xml.etree import ElementTree

import pandas

from .sampling import collapse, shuffle
from .sources import Files, github_archive

SOURCE = github_archive("abachaa/MedQuAD", "577bd37b96c02d1833b2c9eed2de9f96964e96cb")
PAGE = re.compile(r"[^/]+/[1-9]_(?P<site>[A-Za-z]+)_[^/]+/(?P<number>[^/]+)\.xml")


def build(files: Files) -> pandas.DataFrame:
    """Returns the distinct pages."""
    rows = []
    with zipfile.ZipFile(files.find(SOURCE)) as archive:
        for page in filter(None, map(PAGE.fullmatch, sorted(archive.namelist()))):
            if text := _join_answers(ElementTree.fromstring(archive.read(page.string))):
                document = f"{page['site']}-{page['number']}"
                rows.append((page["site"], document, text, _choose_split(document)))
    return shuffle(pandas.DataFrame(rows, columns=["site", "document", "text", "split"]).drop_duplicates("text"), seed=1)


def _join_answers(page: ElementTree.Element) -> str:
    """Returns no text for a page without answers, or for one of the few in an older XML format, which the sample omits."""
    answers = dict.fromkeys(filter(None, (collapse(answer.text or "") for answer in page.iter("Answer"))))
    return "\n\n".join([collapse(page.findtext("Focus", "")), *answers]).strip() if answers else ""


def _choose_split(document: str) -> str:
    """Of 256 pages, about 20 are for testing and 12 for validation."""
    byte = hashlib.sha256(document.encode()).digest()[0]
    return "test" if byte < 20 else "validation" if byte < 32 else "train"
