"""The card beside the CSV file of a table in memory. It states what CSV loses: which columns hold categories, their order,
and that a text such as ``"None"`` is a value.

It only repeats a frame's types: what cells mean is decided by the programs. The card is marked as read from the records, so
jobs do not treat it as public.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path

from ._frames import Column, cell_text, write_csv

#: The limits of a card: its columns, the values of one column, and the characters of a name or value.
MAX_COLUMNS, MAX_VALUES, MAX_CHARACTERS = 500, 1000, 256


def card_path(table: Path) -> Path:
    """The card file of a table, which may be compressed."""
    name = re.sub(r"\.(gz|gzip|zip)$", "", table.name, flags=re.IGNORECASE)
    return table.with_name(f"{Path(name).stem}.card.toml")


def find_card(table: Path) -> Path | None:
    """The card beside a table or in the folder above, where the programs look for it."""
    beside = card_path(table.absolute())
    return next((path for path in (beside, beside.parent.parent / beside.name) if path.is_file()), None)


def write_with_card(path: Path, columns: Sequence[Column], categories: Iterable[Column]) -> Path:
    """Writes columns as CSV, with a card that lists the values of those in ``categories``."""
    write_csv(path, columns)
    sections: list[str] = []
    for column in categories:
        if _fits(column.name) and len(sections) < MAX_COLUMNS and (values := _levels(column)):
            sections.append(f"\n[columns.{_toml(column.name)}]\ncategory = {{ values = {_toml(values)} }}\n")
    card_path(path).write_text("from_records = true\n" + "".join(sections), encoding="utf-8")
    return path


def _levels(column: Column) -> list[str]:
    """The most frequent values, in the order of the column's type or else sorted.

    Of the spellings that differ only in case or blanks, the most frequent is listed, and the programs match the others to it.
    """
    spellings: dict[str, str] = {}
    for text, _ in Counter(map(cell_text, column.values)).most_common():
        line = " ".join(text.split())
        if _fits(line) and len(spellings) < MAX_VALUES:
            spellings.setdefault(line.casefold(), line)
    rank = {" ".join(cell_text(level).split()): at for at, level in enumerate(column.levels)}
    return sorted(spellings.values(), key=lambda text: (rank.get(text, len(rank)), text))


def _fits(text: str) -> bool:
    return text.isprintable() and bool(text.strip()) and len(text) <= MAX_CHARACTERS


def _toml(value: str | list[str]) -> str:
    # JSON and TOML write printable strings alike.
    return json.dumps(value, ensure_ascii=False)
