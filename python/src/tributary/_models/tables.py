"""The columns that a model reads, and the file in which the programs receive records for it.

Python itself parses no table, so that it cannot disagree with the agencies about a cell.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Union

from .._arrays import lacks_card, scalar_columns, write_table
from .._cards import find_card
from .._frames import columns_of, has_names, library_of
from .._messages import warn
from .._scenario import AnyPath, table_file
from .._texts import texts_file
from .files import FILL_VALUES_FILE, ModelFiles

if TYPE_CHECKING:
    import pandas

    #: A file, or what would be in it: a frame of pandas or polars, an Arrow table, a dictionary of columns or an array.
    Table = Union[AnyPath, pandas.DataFrame, Any]

#: The parts of a date column that a feature can read.
DATE_PARTS = ("decimal_year", "month", "weekday", "hour")
NUMBER = re.compile(r"\s*[-+]?(\d+\.?\d*|\.\d+)([eE][-+]?\d+)?\s*")


def has_own_loss(description: Mapping[str, Any]) -> bool:
    """Whether a model is a custom network that reads arrays by name, and has no label."""
    return "loss" in description.get("model", {})


def is_language_model(description: Mapping[str, Any]) -> bool:
    """Whether a model predicts tokens."""
    return "text" in description["data"] and "label" not in description["data"]


def input_columns(description: Mapping[str, Any]) -> list[str]:
    """The names of the columns that a model reads, in order."""
    if has_own_loss(description):
        return [entry["column"] for entry in description["model"]["inputs"] if not entry.get("target")]
    text = description["data"].get("text", {})
    return list(dict.fromkeys([*feature_sources(description), *(text[key] for key in ("column", "pair") if key in text)]))


def feature_sources(description: Mapping[str, Any]) -> list[str]:
    """The table's column for each column of the features, such as ``admitted`` for ``month(admitted)``."""
    data = description["data"]
    dates = {f"{part}({column})": column for column in data.get("dates", []) for part in DATE_PARTS}
    names: list[str] = []
    for feature in data.get("features", []):
        is_block = feature["kind"] == "block"
        names += [f"{feature['prefix']}{at}" for at in range(feature["count"])] if is_block else [feature["column"]]
    return [dates.get(name, name) for name in names]


def column_rules(description: Mapping[str, Any]) -> dict[str, Any]:
    """The codes and markers of missing values that a model's file states, by column."""
    return dict(description.get("reading", {}).get("card", {}).get("columns", {}))


def fill_values(files: ModelFiles) -> dict[str, Sequence[float]]:
    """The numbers that mark a missing element, by column."""
    if "reading" not in files.description:
        return files.parse(FILL_VALUES_FILE)
    rules = column_rules(files.description).items()
    return {name: [float(text) for text in rule.get("missing", []) if NUMBER.fullmatch(text)] for name, rule in rules}


def with_names(description: Mapping[str, Any], table: Table, layouts: Sequence[Sequence[str]]) -> Table:
    """Names the columns of an array by the first of ``layouts`` that is as long, or else as the model's.

    For a model that reads one column of texts, vectors or arrays, a plain sequence is that column.
    """
    if isinstance(table, (str, os.PathLike)) or is_language_model(description):
        return table
    data, own = description["data"], input_columns(description)
    if has_own_loss(description):
        if not hasattr(table, "ndim") or hasattr(table, "columns"):
            return table
        if len(own) == 1:
            return {own[0]: table}
    is_wide = "text" in data or any(feature["kind"] in ("vector", "array", "words") for feature in data.get("features", []))
    is_series = library_of(table) in ("pandas", "polars") and not hasattr(type(table), "columns")
    if is_wide and len(own) == 1 and (is_series or not has_names(table)):
        return {own[0]: list(table)}
    if has_names(table):
        return table
    columns = columns_of(table)
    names = next((names for names in [*layouts, own] if len(names) == len(columns)), None)
    if names is None:
        raise ValueError(f"the array has {len(columns)} columns, and the model reads these in order: {own}")
    return {name: column.values for name, column in zip(names, columns)}


def to_file(files: ModelFiles, table: Table, folder: Path, options: Mapping[str, Any]) -> Path:
    """The file of a table with named columns: its own, or a new one in ``folder``."""
    if is_language_model(files.description):
        return texts_file(table, folder, options.get("pattern"))
    _check_timedeltas(files.description, table)
    if has_own_loss(files.description) or files.description["data"].get("arrays_as_pixels"):
        # The programs apply the rules in a model's file, but not the fill values beside a model of an earlier release.
        beside = files.parse(FILL_VALUES_FILE)
        if not isinstance(table, (str, os.PathLike)) or (beside and lacks_card(table)):
            write_table(table, folder / "table.parquet", missing=beside)
            return folder / "table.parquet"
        if not find_card(Path(table).expanduser()):
            warn([
                f"{table} has no card beside it, so the fill values {values} of column {name!r} may be read as measurements: "
                "list them as `missing` in a card, or pass the records in memory"
                for name, values in beside.items()
                if name in input_columns(files.description)
            ])
    return table_file(table, folder / "table.csv", options.get("encoding"), options.get("pattern"))


def _check_timedeltas(description: Mapping[str, Any], table: Table) -> None:
    """Refuses time spans in memory, which are written as days, for a model that has learned in the unit of a Parquet file."""
    if description.get("reading", {}).get("tables", {}).get("timedeltas") != "stored":
        return
    for column in scalar_columns(table):
        if column.name in input_columns(description) and column.holds_timedeltas():
            raise ValueError(
                f"the model has learned column {column.name!r} in the unit of its Parquet file, and not in days: convert the "
                'time spans to numbers in that unit, or fit again with timedeltas="days"'
            )
