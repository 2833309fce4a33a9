"""Turns the commands' JSON into data frames. Types follow from the JSON's own types, and no text is ever parsed as a number."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from .._messages import with_arguments

if TYPE_CHECKING:
    import pandas

#: The dtype for a column of timestamps in UTC, and that for calendar days.
TIMESTAMP, DAY = "timestamp", "day"
#: The dtype for texts: whatever the installed pandas gives a list of them.
TEXT = "text"


def require_pandas() -> None:
    """Fails with the remedy if pandas is missing. It is called before anything costs privacy budget."""
    try:
        import pandas  # noqa: F401
    except ImportError as missing:
        raise ImportError(
            'federations need pandas: pip install "tributary-federated[notebook]"'
        ) from missing


def frame(
    records: Iterable[Mapping[str, Any]], dtypes: Mapping[str, str | None]
) -> pandas.DataFrame:
    """A frame with exactly the columns in ``dtypes``, even if it has no rows. A dtype of ``None`` is inferred."""
    import pandas

    rows = list(records)
    return pandas.DataFrame(
        {
            name: series([row.get(name) for row in rows], dtype)
            for name, dtype in dtypes.items()
        }
    )


def records_frame(records: Sequence[Mapping[str, Any]]) -> pandas.DataFrame:
    """A frame with a column for each field that some record has."""
    return frame(records, dict.fromkeys(name for record in records for name in record))


def series(values: Sequence[Any], dtype: str | None = None) -> pandas.Series[Any]:
    """A column of JSON values."""
    import pandas

    dtype = dtype or _dtype(values)
    column: pandas.Series[Any]
    if dtype in (TIMESTAMP, DAY):
        texts = pandas.Series([value or None for value in values], dtype=object)
        column = pandas.to_datetime(texts, utc=dtype == TIMESTAMP, errors="coerce")
    elif dtype == TEXT:
        column = pandas.Series(values, dtype=pandas.Series([""]).dtype)
    else:
        column = pandas.Series(values, dtype=dtype)
    return column


def _dtype(values: Sequence[Any]) -> str:
    types = {type(value) for value in values if value is not None}
    has_gaps = any(value is None for value in values)
    if types == {bool}:
        return "boolean" if has_gaps else "bool"
    if types == {int} and all(abs(value or 0) < 2**63 for value in values):
        return "Int64" if has_gaps else "int64"
    if types and types <= {int, float}:
        return "float64"
    return TEXT if types == {str} else "object"


def answer_frame(report: Mapping[str, Any]) -> pandas.DataFrame:
    """The answer of ``query --format report``. Its privacy cost and job identifier are in ``attrs``."""
    import pandas

    columns = {}
    for index, column in enumerate(report["columns"]):
        values = [row[index] for row in report["rows"]]
        is_whole = report["epsilon"] is None and all(
            type(value) is int for value in values
        )
        is_float = column["role"] not in ("group", None) and not is_whole
        columns[index] = series(values, "float64" if is_float else None)
    answer = pandas.DataFrame(columns)
    answer.columns = pandas.Index([column["name"] for column in report["columns"]])
    answer.attrs.update(
        {
            name: report[name]
            for name in ("epsilon", "delta", "agencies", "job")
        }
    )
    for name in ("covered", "left_out_agencies", "periods"):
        if name in report:
            answer.attrs[name] = report[name]
    answer.attrs["row_account"] = report.get("row_account")
    for name in ("warnings", "notes"):
        answer.attrs[name] = with_arguments(report.get(name, []))
    return answer
