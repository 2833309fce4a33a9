"""Builds every data frame that has a row for each row of a caller's table. This module runs no program."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from .._messages import warn

if TYPE_CHECKING:
    import pandas


def build_frame(table: Any, values: Any, names: Sequence[str] | None = None) -> pandas.DataFrame:
    """The results for the rows of ``table``, with its index, because pandas assigns and compares by index.

    Args:
        table: The table as the caller passed it. The rows of a table without an index are numbered from 0.
        values: The results in the order of the rows: a dictionary of columns, a frame, or an array ``[rows, names]``.
        names: The names of an array's columns.
    """
    frame: pandas.DataFrame = import_pandas().DataFrame(values, columns=None if names is None else list(names))
    index = _find_index(table)
    if index is None:
        return frame
    if len(index) == len(frame):
        frame.index = index.copy()
    else:
        counts = f"the result has {len(frame)} rows and the table has {len(index)}"
        warn([f"{counts}, so the result does not have the table's index: filter the table itself before you assign the result to it"])
    return frame


def import_pandas() -> Any:
    """The module pandas, which is optional. The error says how to install it."""
    try:
        import pandas
    except ImportError:
        raise ImportError("this result is a data frame: run pip install pandas") from None
    return pandas


def _find_index(table: Any) -> pandas.Index[Any] | None:
    """The index of a frame or a series, or the one that all series in a dictionary of columns share."""
    import pandas

    parts = table.values() if isinstance(table, Mapping) else [table]
    indexes = [part.index for part in parts if isinstance(getattr(part, "index", None), pandas.Index)]
    return indexes[0] if indexes and all(indexes[0].equals(other) for other in indexes[1:]) else None
