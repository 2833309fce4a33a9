"""The catalogue as data frames. An entry is one agency's dataset, as ``catalogue search --json`` prints it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ._tables import DAY, TEXT, frame

if TYPE_CHECKING:
    import pandas

Entry = Mapping[str, Any]

DATASET_COLUMNS = {
    "dataset": TEXT,
    "agency": TEXT,
    "records": "Int64",
    "columns": "Int64",
    "title": TEXT,
    "description": TEXT,
    "unit": TEXT,
    "terms": TEXT,
    "contact": TEXT,
    "periods": TEXT,
}
RANGE_COLUMNS = {
    "min": "float64",
    "max": "float64",
    "values": "object",
    "first": DAY,
    "last": DAY,
}


def datasets_frame(entries: Sequence[Entry]) -> pandas.DataFrame:
    """One row for each dataset of each agency."""
    return frame(map(_dataset_row, entries), DATASET_COLUMNS)


def columns_frame(entries: Sequence[Entry], by_agency: bool) -> pandas.DataFrame:
    """A row per column, merging all agencies' bounds and categories; with ``by_agency``, one per column and agency."""
    columns: dict[str, list[dict[str, Any]]] = {}
    for entry in entries:
        for name, card in (entry.get("card") or {}).get("columns", {}).items():
            # Commands match column names case-insensitively.
            columns.setdefault(name.casefold(), []).append(
                _column_row(name, entry["agency"], card)
            )
    groups = [columns[name] for name in sorted(columns)]
    rows = (
        [row for group in groups for row in group]
        if by_agency
        else map(_joined, groups)
    )
    whose = {"agency": TEXT} if by_agency else {"agencies": "int64"}
    return frame(
        rows,
        {
            "column": TEXT,
            "type": TEXT,
            **RANGE_COLUMNS,
            "unit": TEXT,
            "about": TEXT,
            **whose,
        },
    )


def _dataset_row(entry: Entry) -> dict[str, Any]:
    card = entry.get("card") or {}
    terms = card.get("terms")
    return {
        "dataset": entry["dataset"],
        "agency": entry["agency"],
        "records": entry["declared_records"],
        "columns": sum(
            not column.get("hidden") for column in card.get("columns", {}).values()
        )
        if card
        else None,
        "title": card.get("title"),
        "description": card.get("description"),
        "unit": card.get("facts", {}).get("unit"),
        "terms": " ".join([terms["permission"], *terms.get("modifiers", [])])
        if terms
        else None,
        "contact": card.get("contact", {}).get("email"),
        "periods": ",".join(entry.get("periods", [])) or None,
    }


def _column_row(name: str, agency: str, card: Mapping[str, Any]) -> dict[str, Any]:
    number, date = card.get("number") or card.get("array", {}), card.get("date", {})
    return {
        "column": name,
        "agency": agency,
        "type": next(
            (
                kind
                for kind in ("number", "array", "date", "category", "hidden")
                if card.get(kind)
            ),
            "other",
        ),
        "min": number.get("min"),
        "max": number.get("max"),
        "values": card.get("category", {}).get("values"),
        "first": date.get("min"),
        "last": date.get("max"),
        "unit": number.get("unit"),
        "about": card.get("about"),
    }


def _joined(rows: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    def given(name: str) -> list[Any]:
        return [row[name] for row in rows if row[name] is not None]

    shown = [kind for kind in given("type") if kind != "hidden"]
    kinds = sorted(set(shown) - {"other"})
    return {
        "column": rows[0]["column"],
        "type": " or ".join(kinds) or ("other" if shown else "hidden"),
        "min": min(given("min"), default=None),
        "max": max(given("max"), default=None),
        "values": list(
            dict.fromkeys(value for values in given("values") for value in values)
        )
        or None,
        "first": min(given("first"), default=None),
        "last": max(given("last"), default=None),
        "unit": " or ".join(dict.fromkeys(given("unit"))) or None,
        "about": next(iter(given("about")), None),
        "agencies": len(shown),
    }
