"""Tables in memory (pandas, polars, Arrow, numpy, dictionaries) as named columns, and as the CSV file that programs read.

No library is imported for the sake of recognising its objects, so each of them stays optional.
"""

from __future__ import annotations

import datetime
import numbers
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from pathlib import Path
from typing import Any

from ._private import private_file

#: Cells that are formatted at a time. It bounds the memory that their texts take.
CELLS_PER_CHUNK = 200_000
#: Characters that Tributary's CSV parser could take for the end of a cell.
SPECIAL = re.compile(r'[",;|\t\r\n]')
#: The digits of a number whose point could separate thousands.
GROUPED = re.compile(r"-?[1-9]\d{0,2}\.\d{3}(?!\d)")
#: The types of a cell that holds a vector or a list of codes, apart from arrays.
COLLECTIONS = (list, tuple, set, frozenset)
ONE_DAY = datetime.timedelta(days=1)
ACCEPTED = (
    "a table must be a file name, a frame of pandas or polars, an Arrow table, a dictionary of columns, a list of rows or a "
    "two-dimensional array"
)


@dataclass(frozen=True)
class Column:
    """One column of a table."""

    name: str
    #: A one-dimensional numpy array or a list.
    values: Any
    #: Whether its type says that it holds categories, even if they look like numbers.
    is_category: bool = False
    #: The categories in the order that its type gives them, if it has one.
    levels: Sequence[Any] = ()
    #: Whether its numbers are days that were converted from ``timedelta64``.
    is_in_days: bool = False

    def texts(self, rows: slice = slice(None)) -> list[str]:
        """The cells as CSV fields."""
        values = self.values[rows]
        dtype = getattr(values, "dtype", None)
        if dtype is not None and dtype.kind in "biuf":
            # Python's floats have 64 bits: they would show a float32 with digits that it never had.
            is_short = dtype.kind == "f" and dtype.itemsize < 8
            texts = values.astype(str).tolist() if is_short else list(map(str, values.tolist()))
            return ["" if text == "nan" else _unambiguous(text) for text in texts] if dtype.kind == "f" else texts
        return [_quoted(text) if SPECIAL.search(text) else text for text in map(cell_text, values)]

    def is_numeric(self) -> bool:
        """Whether every cell that is not missing is a number, a truth value or a duration."""
        return self._kind() in "biuf" or self._holds_only((numbers.Real, Decimal, datetime.timedelta))

    def holds_dates(self) -> bool:
        """Whether its dtype is ``datetime64``, or it has non-missing cells and all of those are dates or times."""
        return self._kind() == "M" or (not self.is_numeric() and self._holds_only((datetime.date, datetime.time)))

    def holds_timedeltas(self) -> bool:
        """Whether its first cell that is not missing is a time span, which is written as a number of days."""
        cells = (value for value in self.values if not is_missing(value))
        return self.is_in_days or isinstance(next(cells, None), datetime.timedelta)

    def holds_strings(self) -> bool:
        """Whether every cell that is not missing is a string."""
        return self._kind() in "OUT" and self._holds_only((str,))

    def _kind(self) -> str:
        return str(getattr(getattr(self.values, "dtype", None), "kind", "O"))

    def _holds_only(self, types: tuple[type, ...]) -> bool:
        return all(isinstance(value, types) or is_missing(value) for value in self.values)


def is_missing(value: object) -> bool:
    """Whether a cell is ``None``, NaN, NaT or pandas' NA."""
    if value is None or type(value).__name__ in ("NAType", "NaTType"):
        return True
    return (isinstance(value, numbers.Number) or type(value).__name__ == "datetime64") and str(value).lower() in ("nan", "nat")


def cell_text(value: object) -> str:
    """A value's unquoted CSV text. A missing value is empty, a duration is a number of days, and a collection is a list."""
    if isinstance(value, str):
        return str(value)
    if isinstance(value, COLLECTIONS) or getattr(value, "ndim", 0) == 1:
        return _list_text(value)
    if is_missing(value):
        return ""
    if isinstance(value, datetime.timedelta):
        return _unambiguous(str(value / ONE_DAY))
    if isinstance(value, numbers.Number):
        return _unambiguous(str(value))
    return value.decode(errors="replace") if isinstance(value, bytes) else str(value)


def name_of(label: object) -> str:
    """A column's name. The levels of a pandas ``MultiIndex`` are joined by underscores."""
    return "_".join(filter(None, map(str, label))) if isinstance(label, tuple) else str(label)


def unused_name(name: str, columns: Sequence[Column]) -> str:
    """``name``, with underscores appended until it differs from every column name, ignoring case."""
    taken = {column.name.strip().casefold() for column in columns}
    while name.strip().casefold() in taken:
        name += "_"
    return name


def library_of(value: object) -> str:
    """Which of pandas, polars, pyarrow and numpy defines the value's class or a base class; empty if none does."""
    packages = (base.__module__.partition(".")[0] for base in type(value).__mro__)
    return next((package for package in packages if package in ("pandas", "polars", "pyarrow", "numpy")), "")


def has_names(table: Any) -> bool:
    """Whether a table names its columns. Arrays and lists of lists do not."""
    if isinstance(table, (list, tuple)):
        return bool(table) and (isinstance(table[0], Mapping) or hasattr(table[0], "_asdict"))
    if library_of(table) == "numpy":
        return table.dtype.names is not None
    if library_of(table) or not hasattr(table, "__array__"):
        return True
    return any(hasattr(table, name) for name in ("columns", "to_pandas", "__arrow_c_stream__"))


def columns_of(table: Any, with_index: bool = True) -> list[Column]:
    """The columns of a table. Those of an array are called ``x0``, ``x1`` and so on.

    A pandas index whose levels have names counts as columns, unless ``with_index`` is false.

    Raises:
        TypeError: If it is no table.
        ValueError: If it has no columns, or they differ in length.
    """
    columns = _columns(table, with_index)
    if not columns:
        raise ValueError("the table has no columns")
    first = columns[0]
    for other in columns:
        if len(other.values) != len(first.values):
            lengths = f"{first.name!r} has {len(first.values)} rows and {other.name!r} has {len(other.values)}"
            raise ValueError(f"the columns differ in length: {lengths}")
    # A header with empty cells could pass for a title above the table.
    return [each if each.name.strip() else replace(each, name=f"Unnamed: {at}") for at, each in enumerate(columns)]


def column_of(name: str, values: Any) -> Column:
    """A series, array or list as a column.

    Raises:
        TypeError: If it is a single value, or has several columns.
    """
    if tuple(getattr(values, "shape", ()))[1:] == (1,):
        return replace(columns_of(values, with_index=False)[0], name=name)
    library = library_of(values)
    if isinstance(values, (str, bytes, Mapping)) or not isinstance(values, Iterable) or getattr(values, "ndim", 1) != 1:
        raise TypeError(f"column {name!r} must be a one-dimensional sequence, not a {type(values).__name__}")
    series: Any = values
    if library == "pandas":
        return _pandas_column(name, series)
    if library == "polars":
        is_plain = series.dtype.is_float() or (series.dtype.is_integer() and not series.null_count())
        is_category = str(series.dtype).startswith(("Categorical", "Enum"))
        levels = series.dtype.categories.to_list() if str(series.dtype).startswith("Enum") else ()
        return Column(name, _array_or_list(series.to_numpy if is_plain else None, series.to_list), is_category, levels)
    if library == "pyarrow":
        kind = str(series.type)
        is_plain = kind in ("float", "double") or (kind.startswith(("int", "uint")) and not series.null_count)
        to_numpy = (lambda: series.to_numpy(zero_copy_only=False)) if is_plain else None
        return Column(name, _array_or_list(to_numpy, series.to_pylist), kind.startswith("dictionary"), _arrow_levels(series))
    if library == "numpy":
        if hasattr(series, "mask"):
            return Column(name, series.tolist())
        if series.dtype.kind == "m":
            import numpy

            return Column(name, series / numpy.timedelta64(1, "D"), is_in_days=True)
        return Column(name, series)
    return Column(name, list(series))


def timedelta_options(columns: Iterable[Column]) -> dict[str, str]:
    """The options with which a new model reads the time spans of a Parquet file as it has read those of these columns."""
    return {"timedeltas": "days"} if any(column.holds_timedeltas() for column in columns) else {}


def write_csv(path: Path, columns: Sequence[Column]) -> Path:
    """Writes columns of equal length as CSV, with a line for every row, even one without any value."""
    step = max(1, CELLS_PER_CHUNK // len(columns))
    with open(private_file(path), "w", encoding="utf-8", errors="replace", newline="") as file:
        names = (column.name for column in columns)
        file.write(",".join(name if re.fullmatch(r"\w+", name) else _quoted(name) for name in names) + "\n")
        for start in range(0, len(columns[0].values), step):
            rows = zip(*(column.texts(slice(start, start + step)) for column in columns))
            file.writelines((",".join(row) or '""') + "\n" for row in rows)
    return path


def _columns(table: Any, with_index: bool) -> list[Column]:
    library = library_of(table)
    if library in ("pandas", "polars") and hasattr(table, "to_frame"):
        table = table.to_frame()
    if library == "pandas" and hasattr(table, "columns"):
        levels = table.index.names if with_index and None not in table.index.names else []
        # `set_index(drop=False)` leaves a column both in the index and among the columns.
        own = [(name, table.index.get_level_values(at)) for at, name in enumerate(levels) if name not in table.columns]
        return [column_of(name_of(name), values) for name, values in [*own, *table.items()]]
    if library == "polars":
        frame = table.collect() if hasattr(table, "collect") else table
        return [column_of(series.name, series) for series in frame.get_columns()]
    if library == "pyarrow" and hasattr(table, "column_names"):
        return [column_of(name, values) for name, values in zip(table.column_names, table.columns)]
    if isinstance(table, Mapping):
        return [column_of(name_of(name), values) for name, values in table.items()]
    if isinstance(table, (list, tuple)):
        return _columns_of_rows(table)
    if library != "pyarrow" and hasattr(table, "to_pandas"):
        return _columns(table.to_pandas(), with_index)
    if hasattr(table, "__arrow_c_stream__"):
        import pyarrow

        return _columns(pyarrow.table(table), with_index)
    if hasattr(table, "__array__"):
        return _columns_of_array(table)
    advice = "; convert a sparse matrix with toarray()" if hasattr(table, "toarray") else ""
    raise TypeError(f"{ACCEPTED}, and not a {type(table).__name__}{advice}")


def _columns_of_array(table: Any) -> list[Column]:
    import numpy

    array = table if isinstance(table, numpy.ma.MaskedArray) else numpy.asarray(table)
    if array.dtype.names is not None:
        return [column_of(name, array[name]) for name in array.dtype.names]
    if array.ndim != 2:
        raise ValueError(f"an array needs the shape (rows, columns), and this one has {array.shape}: reshape it")
    return [column_of(f"x{at}", values) for at, values in enumerate(array.T)]


def _columns_of_rows(rows: Sequence[Any]) -> list[Column]:
    if has_names(rows):
        records = [row._asdict() if hasattr(row, "_asdict") else row for row in rows]
        if not all(isinstance(record, Mapping) for record in records):
            raise TypeError("some rows are dictionaries and others are not")
        names = dict.fromkeys(name for record in records for name in record)
        return [Column(name_of(name), [record.get(name) for record in records]) for name in names]
    if any(isinstance(row, (str, bytes, Mapping)) or not hasattr(row, "__len__") for row in rows):
        raise TypeError(f"{ACCEPTED}, and not a list of single values")
    if len({len(row) for row in rows}) > 1:
        raise ValueError("the rows differ in length")
    return [Column(f"x{at}", list(values)) for at, values in enumerate(zip(*rows))]


def _pandas_column(name: str, values: Any) -> Column:
    import numpy
    import pandas

    series = pandas.Series(values)
    dtype = series.dtype
    if isinstance(dtype, pandas.CategoricalDtype):
        # Code -1 is a missing cell, and picks the last entry.
        levels = _pandas_column(name, dtype.categories)
        categories = [*levels.values, None]
        cells = [categories[code] for code in series.cat.codes.tolist()]
        return Column(name, cells, is_category=True, levels=categories[:-1], is_in_days=levels.is_in_days)
    if isinstance(dtype, numpy.dtype) and dtype.kind in "biufm":
        return column_of(name, series.to_numpy())
    cells = [None if missing else value for value, missing in zip(series, series.isna().tolist())]
    if dtype.kind == "M" and isinstance(dtype, numpy.dtype) and series.dropna().dt.normalize().equals(series.dropna()):
        cells = [cell and cell.date() for cell in cells]
    return Column(name, cells, is_category=str(dtype).startswith("dictionary"))


def _arrow_levels(series: Any) -> list[Any]:
    """The values of an ordered dictionary. The order of any other dictionary is an accident of the rows."""
    chunks = getattr(series, "chunks", [series]) if getattr(series.type, "ordered", False) else []
    return list(dict.fromkeys(level for chunk in chunks for level in chunk.dictionary.to_pylist()))


def _array_or_list(to_numpy: Any, to_list: Any) -> Any:
    """Prefers an array, which is faster to write as CSV. Falls back to a list, since numpy may not be installed."""
    try:
        return to_numpy() if to_numpy else to_list()
    except ImportError:
        return to_list()


def _list_text(values: Any) -> str:
    """All numbers of a vector or codes of a list, of which numpy would print only the first and last few.

    Other collections print as they are.
    """
    # A tensor of PyTorch has a `dtype` without a `kind`.
    if getattr(getattr(values, "dtype", None), "kind", "O") in "iuf":
        return f"[{', '.join(map(str, values))}]"
    items = values.tolist() if hasattr(values, "tolist") else values
    if not all(isinstance(item, (str, bytes, numbers.Real, Decimal)) or is_missing(item) for item in items):
        return str(values)
    texts = [_element_text(item) for item in items]
    if isinstance(values, (set, frozenset)):
        # The order of a set differs between runs.
        return f"{{{', '.join(sorted(texts))}}}"
    # In square brackets, a pair of numbers would be a vector instead of a class.
    if isinstance(values, tuple) and (len(values) <= 2 or any(isinstance(item, str) for item in items)):
        return f"({', '.join(texts)}{',' * (len(texts) == 1)})"
    return f"[{', '.join(texts)}]"


def _element_text(item: Any) -> str:
    if not isinstance(item, (str, bytes)):
        return str(item) if isinstance(item, numbers.Number) else "None"
    text = cell_text(item)
    # In a list, a backslash only protects the next character, whereas `repr` writes codes such as \xa0.
    return repr(text) if text.isprintable() else '"' + re.sub(r'["\\]', r"\\\g<0>", text) + '"'


def _unambiguous(number: str) -> str:
    """A number's text in a form that a model does not read as 1234, even if its training table had ``1.234,50``."""
    found = GROUPED.match(number)
    return f"{found[0]}0{number[found.end():]}" if found else number


def _quoted(text: str) -> str:
    return '"' + text.replace('"', '""') + '"'
