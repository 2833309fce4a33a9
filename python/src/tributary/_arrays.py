"""Writes arrays in memory (dictionaries, PyTorch datasets, frames with arrays in their cells) as a Parquet table.

Records are converted a few megabytes at a time. PyTorch is never imported, and numpy and pyarrow only when they are used.
"""

from __future__ import annotations

import itertools
import json
import math
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from ._cards import find_card
from ._frames import Column, column_of, columns_of, is_missing, library_of, name_of
from ._private import private_file

#: The elements that one batch, and so one row group of the file, holds unless a single record has more.
ELEMENTS_PER_BATCH = 1 << 21
#: The limit of the programs on the elements in all arrays of a record.
MAX_ELEMENTS = 1 << 26
NUMPY_SUFFIXES = (".npy", ".npz")


@dataclass(frozen=True)
class ArrayColumn:
    """A column of numbers or arrays."""

    #: The shape of one record, which is ``()`` for a single number.
    shape: tuple[int, ...]
    #: The bounds that were given, or else those of the records.
    min: float
    max: float
    #: NumPy's name for the type of the elements.
    dtype: str
    #: The numbers that mark a missing element, according to the dataset's cards.
    fill_values: tuple[float, ...] = ()
    #: The names that stand for the numbers from 0, if the column holds named classes.
    classes: tuple[str, ...] = ()
    #: Whether some values are missing, or ``None`` if the records have not been read.
    has_gaps: bool | None = field(default=None, compare=False, repr=False)


def has_other_scale(bounds: tuple[float, float], known: tuple[float, float]) -> bool:
    """Whether a column's bounds lie so far from the known ones that its unit is probably another."""
    (low, high), (known_low, known_high) = bounds, known
    return high <= known_low or low >= known_high or max(known_low - low, high - known_high) > known_high - known_low


def has_arrays(data: Any) -> bool:
    """Whether ``data`` is a NumPy file, a dataset of PyTorch, or a table with a column of arrays."""
    if isinstance(data, (str, os.PathLike)):
        return Path(data).suffix.lower() in NUMPY_SUFFIXES
    return _is_dataset(data) or any(_first_array(values) is not None for values in _columns(data).values())


def lacks_card(data: Any) -> bool:
    """Whether ``data`` is in memory, or is a NumPy file without a card."""
    return not isinstance(data, (str, os.PathLike)) or (has_arrays(data) and not find_card(Path(data).expanduser()))


def scalar_columns(data: Any) -> list[Column]:
    """The columns of a frame, or the series and lists of a dictionary. Files, datasets and bare arrays have none."""
    if isinstance(data, Mapping):
        series = {name: each for name, each in data.items() if getattr(each, "ndim", 1) == 1 and not hasattr(each, "detach")}
        return [column_of(name_of(name), each) for name, each in series.items()]
    return columns_of(data) if hasattr(data, "columns") else []


def write_table(
    data: Any,
    path: str | os.PathLike[str],
    *,
    columns: Sequence[str] | None = None,
    bounds: Mapping[str, tuple[float, float]] | None = None,
    missing: Mapping[str, Sequence[float]] | None = None,
) -> dict[str, ArrayColumn]:
    """Writes records with arrays as a Parquet table, which nodes and local commands read. It needs pyarrow.

    The file carries a card with the arrays' shapes and bounds. NaN, ``None`` and masked elements are missing values.

    Args:
        data: A dictionary of arrays, tensors or lists whose first dimension counts the records; a PyTorch ``Dataset``; a
            data frame with arrays in its cells; or a ``.npy`` or ``.npz`` file.
        path: The file to write, whose name should end in ``.parquet``.
        columns: The names for a dataset whose records are tuples. The default is ``x`` and ``y``.
        bounds: Public bounds by column, such as ``{"scan": (0, 255)}``. Those of other arrays are read from the records,
            and the card then says so.
        missing: The fill values by column, such as ``{"scan": [-9999]}``, which are written as missing values.

    Returns:
        The shape, bounds and type of each column of numbers or arrays.

    Raises:
        ValueError: If a record has another shape than the first or is too large, or an array is pickled or not real.
    """
    return write_covering(data, Path(path), columns, dict(bounds or {}), missing, {})


def write_covering(
    data: Any,
    path: Path,
    columns: Sequence[str] | None,
    bounds: Mapping[str, tuple[float, float]],
    missing: Mapping[str, Sequence[float]] | None,
    others: Mapping[str, ArrayColumn],
) -> dict[str, ArrayColumn]:
    """As ``write_table``. Bounds that are read from the records also cover the ``others``, unless those are on another scale."""
    import pyarrow
    import pyarrow.parquet

    batches = _dataset_batches(data, columns) if _is_dataset(data) else _table_batches(_columns(data))
    first = next(batches, None)
    if not first:
        raise ValueError("the data have no records")
    encoders = {name: _Encoder(name, values, (missing or {}).get(name, ())) for name, values in first.items()}
    for name, (low, high) in bounds.items():
        if name not in encoders or not -math.inf < low < high < math.inf:
            raise ValueError(f"bounds[{name!r}] needs two finite numbers in ascending order, and one of the columns {[*first]}")
    encoded = ({name: encoders[name].encode(values) for name, values in each.items()} for each in itertools.chain([first], batches))
    tables = map(pyarrow.table, encoded)
    table = next(tables)
    unfinished = private_file(path.with_name(f".{path.name}.part"))
    try:
        with pyarrow.parquet.ParquetWriter(unfinished, table.schema, write_statistics=False) as writer:
            for each in itertools.chain([table], tables):
                writer.write_table(each)
            widened = [name for name in others if name in encoders and name not in bounds and encoders[name].cover(others[name])]
            found = {name: encoder.describe(bounds.get(name)) for name, encoder in encoders.items() if encoder.dtype}
            writer.add_key_value_metadata({"tributary.card": _card(found, bounds, widened)})
        unfinished.replace(path)
    finally:
        unfinished.unlink(missing_ok=True)
    return found


class _Encoder:
    """Converts the batches of one column to Arrow, and finds the range of its numbers."""

    def __init__(self, name: str, values: Any, fill_values: Sequence[float]) -> None:
        self.name, self.rows, self.fill_values = name, 0, fill_values
        self.low, self.high = math.inf, -math.inf
        #: The number of elements that are not missing.
        self.present = 0
        example = _first_array(values)
        self.shape: tuple[int, ...] = () if example is None else example.shape
        #: The type of the numbers; empty for other columns, and until the first batch of single values.
        self.dtype = "" if example is None else example.dtype.name
        self.arrow_type: Any = None
        if example is not None and (example.dtype.kind not in "biuf" or example.dtype.itemsize > 8 or not example.size):
            raise ValueError(f"column {name!r} must hold arrays of real numbers, not {example.dtype} of shape {self.shape}")

    def encode(self, values: Any) -> Any:
        encoded = self._encode_arrays(values) if self.shape else self._encode_values(values)
        self.rows += len(values)
        return encoded

    def describe(self, bounds: tuple[float, float] | None) -> ArrayColumn:
        low, high = bounds or ((self.low, self.high) if self.low <= self.high else (0.0, 1.0))
        high, has_gaps = high if high > low else low + max(abs(low), 1.0), self.present < self.rows * math.prod(self.shape)
        return ArrayColumn(self.shape, float(low), float(high), self.dtype, tuple(self.fill_values), has_gaps=has_gaps)

    def cover(self, other: ArrayColumn) -> bool:
        """Widens the range to that of another column, unless that has another scale. Returns whether the range has changed."""
        is_wider = self.low < self.high and (other.min < self.low or other.max > self.high)
        if not is_wider or has_other_scale((other.min, other.max), (self.low, self.high)):
            return False
        self.low, self.high = min(self.low, other.min), max(self.high, other.max)
        return True

    def _find_fill_values(self, numbers: Any) -> Any:
        """Compares in single precision, as the programs do."""
        import numpy

        return numpy.isin(numpy.asarray(numbers, "float32"), numpy.asarray(self.fill_values, "float32"))

    def _encode_values(self, values: Any) -> Any:
        import numpy
        import pyarrow

        encoded = _to_arrow(self.name, values, self.arrow_type)
        self.arrow_type = kind = encoded.type
        if pyarrow.types.is_integer(kind) or pyarrow.types.is_floating(kind) or pyarrow.types.is_boolean(kind):
            if self.fill_values:
                is_filled = self._find_fill_values(encoded.to_numpy(zero_copy_only=False))
                encoded = encoded.take(pyarrow.array(numpy.arange(len(encoded)), mask=is_filled))
            numbers = encoded.drop_null().to_numpy(zero_copy_only=False)
            self.dtype = numbers.dtype.name
            self._observe(numbers)
        return encoded

    def _encode_arrays(self, values: Any) -> Any:
        import numpy
        import pyarrow

        absent = None
        if getattr(values, "ndim", 1) > 1:
            block = _to_numpy(values)
        else:
            absent = pyarrow.array([is_missing(cell) for cell in values])
            block = numpy.ma.stack([self._to_record(cell, self.rows + at) for at, cell in enumerate(values)])
        if self.fill_values:
            block = numpy.ma.masked_where(self._find_fill_values(block), block)
        self._observe(numpy.ma.compressed(block))
        # Parquet's dictionaries, which keep small integers small, do not apply to booleans.
        elements = numpy.ma.getdata(block).astype("uint8" if self.dtype == "bool" else self.dtype, copy=False).ravel()
        flat = pyarrow.array(elements, mask=block.mask.ravel() if numpy.ma.is_masked(block) else None)
        lists = pyarrow.FixedSizeListArray.from_arrays(flat, math.prod(self.shape), mask=absent)
        return pyarrow.ExtensionArray.from_storage(pyarrow.fixed_shape_tensor(flat.type, self.shape), lists)

    def _to_record(self, cell: Any, row: int) -> Any:
        import numpy

        if is_missing(cell):
            return numpy.ma.array(numpy.zeros(self.shape, self.dtype), mask=True)
        array, place = _to_numpy(cell), f"record {row} of column {self.name!r}"
        if array.shape != self.shape:
            raise ValueError(f"{place} has the shape {array.shape}, but the first has {self.shape}: pad, crop or remove it")
        if array.dtype.kind not in "biuf" or not (numpy.can_cast(array.dtype, self.dtype) or self.dtype == "float32"):
            raise ValueError(f"{place} holds {array.dtype}, but the first holds {self.dtype}: convert all to one type")
        return array

    def _observe(self, numbers: Any) -> None:
        import numpy

        finite = numbers[numpy.isfinite(numbers)] if numbers.dtype.kind == "f" else numbers
        self.present += finite.size
        if finite.size:
            self.low, self.high = min(self.low, float(finite.min())), max(self.high, float(finite.max()))


def _card(found: Mapping[str, ArrayColumn], bounds: Mapping[str, Any], widened: Sequence[str]) -> str:
    """Describes the arrays, and the numbers with public or ``widened`` bounds. The programs propose the other columns."""
    lines = ["from_records = true"] * any((column.shape or name in widened) and name not in bounds for name, column in found.items())
    for name, column in found.items():
        key, limits = f"columns.{json.dumps(name, ensure_ascii=False)}", f"min = {column.min!r}, max = {column.max!r}"
        if column.shape:
            lines.append(f"{key}.array = {{ shape = {list(column.shape)}, {limits} }}")
        elif name in bounds or name in widened:
            lines.append(f"{key}.number = {{ {limits} }}")
        if markers := sorted({repr(float(value)) for value in column.fill_values if math.isfinite(value)}):
            lines.append(f"{key}.missing = {json.dumps(markers)}")
    return "\n".join([*lines, ""])


def _is_dataset(data: Any) -> bool:
    return any(base.__name__ in ("Dataset", "IterableDataset") for base in type(data).__mro__) and not isinstance(data, Mapping)


def _columns(data: Any) -> dict[str, Any]:
    """The columns of a table as arrays, tensors or lists, without copying them."""
    import numpy

    if isinstance(data, (str, os.PathLike)):
        data = _load(Path(data).expanduser())
    if getattr(data, "ndim", 0) > 2:
        data = {"x": data}
    if not isinstance(data, Mapping):
        return {column.name: column.values for column in columns_of(data)}
    columns = {}
    for name, values in data.items():
        if getattr(values, "ndim", 1) > 1 and not hasattr(values, "detach"):
            values = numpy.asanyarray(values)
        is_plain = hasattr(values, "detach") or (library_of(values) == "numpy" and values.ndim > 1)
        columns[name_of(name)] = values if is_plain else column_of(name_of(name), values).values
    return columns


def _load(path: Path) -> Mapping[str, Any]:
    import numpy

    try:
        loaded = numpy.load(path, mmap_mode="r", allow_pickle=False)
        if isinstance(loaded, numpy.ndarray):
            return {"x": loaded}
        with loaded:
            return dict(loaded)
    except ValueError:
        raise ValueError(f"{path} is damaged, or holds pickled objects, which are never loaded: save arrays of numbers") from None


def _table_batches(columns: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    lengths = {name: len(values) for name, values in columns.items()}
    if len(set(lengths.values())) > 1:
        raise ValueError(f"the first dimension of every column must count the records, but the lengths are {lengths}")
    step = _records_per_batch(columns)
    # The type of single values is inferred from the whole column.
    columns = {name: _to_arrow(name, each) if _first_array(each) is None else each for name, each in columns.items()}
    for start in range(0, max(lengths.values(), default=0), step):
        yield {name: values[start : start + step] for name, values in columns.items()}


def _dataset_batches(dataset: Any, names: Sequence[str] | None) -> Iterator[dict[str, Any]]:
    is_stream = any(base.__name__ == "IterableDataset" for base in type(dataset).__mro__)
    items = dataset if is_stream else (dataset[at] for at in range(len(dataset)))
    records, step = (_named(item, names) for item in items), 0
    for first in records:
        if not step:
            keys, step = first.keys(), _records_per_batch({name: [cell] for name, cell in first.items()})
        batch = [first, *itertools.islice(records, step - 1)]
        if any(record.keys() != keys for record in batch):
            raise ValueError(f"every record of the dataset must have the entries of the first, {[*keys]}")
        yield {name: [record[name] for record in batch] for name in keys}


def _named(item: Any, names: Sequence[str] | None) -> dict[str, Any]:
    """A dataset's record by column. Its arrays are copied, because a dataset may reuse them for the next record."""
    return {name: _to_numpy(cell).copy() if _is_array(cell) else cell for name, cell in name_cells(item, names).items()}


def name_cells(item: Any, names: Sequence[str] | None) -> dict[str, Any]:
    """Returns the parts of a dataset's record by column."""
    item = item._asdict() if hasattr(item, "_asdict") else item
    if not isinstance(item, Mapping):
        cells = item if isinstance(item, (tuple, list)) else [item]
        names = names or ("x", "y")[: len(cells)]
        if len(names) != len(cells):
            raise ValueError(f"a record has {len(cells)} parts: name them with `columns`, or return a dictionary")
        item = dict(zip(names, cells))
    return {name_of(name): cell for name, cell in item.items()}


def _records_per_batch(columns: Mapping[str, Any]) -> int:
    examples = map(_first_array, columns.values())
    elements = sum(example.size for example in examples if example is not None)
    if elements > MAX_ELEMENTS:
        raise ValueError(f"a record has {elements:,} elements, but may have {MAX_ELEMENTS:,}: crop, resample or tile its arrays")
    return max(1, ELEMENTS_PER_BATCH // (elements + len(columns) or 1))


def _first_array(values: Any) -> Any:
    """A column's first record if it is an array, and otherwise ``None``."""
    first = next((cell for cell in values if not is_missing(cell)), None)
    return _to_numpy(first) if _is_array(first) else None


def _is_array(cell: Any) -> bool:
    if isinstance(cell, (list, tuple)):
        return not any(isinstance(item, (str, Mapping)) for item in cell[:1])
    return bool(getattr(cell, "ndim", hasattr(cell, "__array_interface__")))


def _to_arrow(name: str, values: Any, kind: Any = None) -> Any:
    """A column of single values as an Arrow array, of the type ``kind`` if that is given."""
    import pyarrow

    if hasattr(values, "ndim"):
        values = _to_numpy(values)
    elif isinstance(values, list):
        cells = (cell.item() if hasattr(cell, "detach") or type(cell).__name__ == "ndarray" else cell for cell in values)
        values = [None if is_missing(cell) else cell for cell in cells]
    try:
        array = values if isinstance(values, pyarrow.Array) else pyarrow.array(values, from_pandas=True)
        return array.cast(kind or (pyarrow.float64() if pyarrow.types.is_null(array.type) else array.type))
    except pyarrow.ArrowException:
        raise ValueError(f"column {name!r} mixes types of values: convert it to one type") from None


def _to_numpy(values: Any) -> Any:
    """An array, tensor, picture or nested list as a NumPy array in this machine's byte order."""
    import numpy

    if hasattr(values, "detach"):
        tensor = values.detach().cpu()
        return (tensor.float() if str(tensor.dtype) == "torch.bfloat16" else tensor).numpy()
    if isinstance(values, (list, tuple)) or (getattr(values, "dtype", None) == "object" and _is_array(values[0])):
        try:
            return numpy.array(list(values), dtype="float64")
        except (TypeError, ValueError):
            raise ValueError("a list in a cell must be a rectangular array of numbers: pad it with NaN") from None
    array = numpy.asanyarray(values)
    return array.astype(array.dtype.newbyteorder("="), copy=False)
