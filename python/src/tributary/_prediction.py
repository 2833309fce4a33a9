"""Predictions of a released model for the rows of a table, and its inputs: ``tributary predict`` computes both.

Python itself parses no table, so that it cannot disagree with the agencies about a cell.
"""

from __future__ import annotations

import csv
import os
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Mapping, Sequence, Union

from ._frames import columns_of, has_names
from ._messages import warn
from ._program import Output, call
from ._progress import Display, without_progress
from ._scenario import AnyPath, table_file

if TYPE_CHECKING:
    import numpy
    import pandas
    from numpy.typing import NDArray

    #: A file, or what would be in it: a frame of pandas or polars, an Arrow table, a dictionary of columns or an array.
    Table = Union[AnyPath, pandas.DataFrame, Any]


def predict(
    model: Path, copies: Mapping[str, bytes], table: Table, options: Mapping[str, Any], quiet: bool = False
) -> NDArray[numpy.float32]:
    """An array with a row for each row of the table; ``options`` are those of the command.

    ``copies`` are the contents that the model's file and its neighbours had when they were loaded. They are used if the
    files have changed since. The program's warnings become Python warnings, unless ``quiet`` is set.
    """
    import numpy

    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        out = Path(folder, "rows.npy")
        output = _call(model, copies, table, out, options, without_progress())
        rows: NDArray[numpy.float32] = numpy.load(out, allow_pickle=False)
    warn([] if quiet else output.warnings)
    return rows


def true_labels(model: Path, copies: Mapping[str, bytes], table: Table, options: Mapping[str, Any]) -> list[str]:
    """The table's own label in each row that ``predict`` returns, or an empty text if it is missing."""
    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        out = Path(folder, "labels.csv")
        _call(model, copies, table, out, {"labels": True, **options}, without_progress(notes=False))
        with out.open(encoding="utf-8", newline="") as lines:
            return [label for _, label in csv.reader(lines)][1:]


def _call(
    model: Path, copies: Mapping[str, bytes], table: Table, out: Path, options: Mapping[str, Any], shown: Display
) -> Output:
    """Runs the command, with temporary files beside ``out``."""
    file = table_file(table, out.with_name("table.csv"), options.get("encoding"), options.get("pattern"))
    # The result for a table in memory has a row for each of its rows, even for one that looks like a total.
    every_row = {} if isinstance(table, (str, os.PathLike)) else {"skip_rows": "none"}
    return call("predict", file, out, {"model": _as_loaded(model, copies, out.parent), **every_row, **options}, shown)


def _as_loaded(model: Path, copies: Mapping[str, bytes], folder: Path) -> Path:
    """The model's file, or a copy of it in ``folder`` if it or a neighbour has changed since it was loaded."""
    if all(has_content(model.with_name(name), content) for name, content in copies.items()):
        return model
    copy = folder / "model" / model.name
    copy.parent.mkdir()
    for name, content in copies.items():
        copy.with_name(name).write_bytes(content)
    return copy


def with_names(table: Table, layouts: Sequence[Sequence[str]]) -> Table:
    """Gives the columns of an array the first of these lists of names that is as long. Other tables stay as they are."""
    if isinstance(table, (str, os.PathLike)) or has_names(table):
        return table
    columns = columns_of(table)
    names = next((names for names in layouts if len(names) == len(columns)), None)
    if names is None:
        raise ValueError(f"the array has {len(columns)} columns, and the model reads these in order: {list(layouts[-1])}")
    return {name: column.values for name, column in zip(names, columns)}


def has_content(path: Path, content: bytes) -> bool:
    """Whether a file exists and has these bytes."""
    try:
        return path.stat().st_size == len(content) and path.read_bytes() == content
    except OSError:
        return False
