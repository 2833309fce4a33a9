"""Data that are already divided into training and test sets, or among agencies.

The partitions are joined into one table with each record's agency beside it. No library is imported for the sake of
recognising its objects.
"""

from __future__ import annotations

import itertools
import re
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from .._arrays import _columns, _dataset_batches, _is_dataset
from .._frames import library_of
from .._progress import Display

#: The most characters of a partition's key that its agency's name keeps.
MAX_NAME_LENGTH = 32
#: What messages call the label of a dataset that has `class_to_idx`.
FOLDER_LABEL = "the label"


@dataclass(frozen=True)
class Pooled:
    """The records of all partitions, in their order."""

    table: Any
    #: The target's values, if the partitions were pairs of inputs and targets.
    target: Any
    #: The name of each partition's agency.
    agencies: list[str]
    #: The agency of each record.
    sites: list[str]
    #: The partitions as they were given, by key or position.
    parts: Mapping[Any, Any]


def split_test(table: Any, test: Any) -> tuple[Any, Any]:
    """Returns the training and the test data, which a ``DatasetDict`` of Hugging Face holds together."""
    if not (isinstance(table, Mapping) and "train" in table and all(map(_is_partition, table.values()))):
        return table, test
    if test is None and "test" not in table and len(table) > 1:
        raise ValueError(f'the data have the splits {[*table]}: pass the split "train" as the table, and another as test=')
    if unused := [name for name in table if name != "train" and (name != "test" or test is not None)]:
        if not hasattr(table, "column_names"):
            raise ValueError(f'"train" names the training data, so {unused} would not be used: remove those, or rename "train" if it is an agency')
        if test is None:
            Display().say(f"The splits {unused} are not used.")
    return table["train"], table.get("test") if test is None else test


def is_pair(data: Any) -> bool:
    """Whether the data are a tuple of inputs and their targets."""
    return isinstance(data, tuple) and len(data) == 2 and (getattr(data[0], "ndim", 0) >= 2 or _is_frame(data[0]))


def pool(data: Any, target: Any, test: Any, for_network: bool) -> Pooled | None:
    """Joins partitioned data, and checks that the ``test`` set numbers classes as they do. Returns ``None`` for one table."""
    partitions, tests = _find_partitions(data), _find_partitions(test)
    tables_by_name = {f"partition {name}": table for name, table in partitions.items()} if partitions else {"the table": data}
    tables_by_name.update({f"the test set of {name}": table for name, table in tests.items()} if tests else {"the test set": test})
    _check_class_names(tables_by_name)
    if partitions is None and tests is not None:
        raise TypeError("test has a set for each agency, so the training data must be partitioned alike: pass a list or dictionary of them")
    if partitions is None:
        return None
    if len(partitions) < 3:
        raise ValueError(f"the data have {len(partitions)} partitions, but a federation needs at least 3 agencies")
    return _pool(partitions, _name_agencies(list(partitions)), target, for_network)


def pool_tests(test: Any, training: Pooled, target: Any, for_network: bool) -> Pooled | None:
    """Joins the test sets of the agencies that have one. Returns ``None`` for a common test set."""
    tests, agencies = _find_partitions(test), dict(zip(training.parts, training.agencies))
    if tests is None:
        return None
    if not isinstance(test, Mapping):
        if len(tests) != len(agencies):
            raise ValueError(f"test has {len(tests)} sets for {len(agencies)} agencies: give one for each, or a dictionary by agency")
        tests = dict(zip(agencies, tests.values()))
    if unknown := [key for key in tests if key not in agencies]:
        raise ValueError(f"test has a set for {unknown[0]!r}, which is none of the partitions {[*agencies]}")
    return _pool(tests, [agencies[key] for key in tests], None if is_pair(next(iter(tests.values()))) else target, for_network)


def _pool(partitions: Mapping[Any, Any], agencies: list[str], target: Any, for_network: bool) -> Pooled:
    tables, targets = list(partitions.values()), None
    if any(map(is_pair, tables)):
        if target is not None or not all(map(is_pair, tables)):
            raise ValueError("with partitions that are pairs (inputs, targets), all must be such pairs, and target is left out")
        for name, (inputs, values) in partitions.items():
            if len(inputs) != len(values):
                raise ValueError(f"partition {name} has {len(inputs)} inputs and {len(values)} targets")
        tables, targets = [inputs for inputs, _ in tables], _join([values for _, values in tables])
    tables = [_in_memory(table, for_network) for table in tables]
    sizes = [len(next(iter(table.values()), ())) if isinstance(table, Mapping) else len(table) for table in tables]
    for name, table, size in zip(partitions, tables, sizes):
        if not size:
            raise ValueError(f"partition {name} has no records: leave it out")
        if _column_names(table) != _column_names(tables[0]):
            own, first = sorted(_column_names(table)), sorted(_column_names(tables[0]))
            raise ValueError(f"partition {name} has the columns {own}, but the first has {first}: give all the same columns")
        if isinstance(table, Mapping) and any(len(values) != size for values in table.values()):
            raise ValueError(f"the columns of partition {name} differ in length")
    if targets is None and target is None and _is_dataset(next(iter(partitions.values()))) and [*tables[0]] == ["x", "y"]:
        # As for one dataset of PyTorch, a pair holds an input and a target.
        targets = "y"
    sites = [agency for agency, size in zip(agencies, sizes) for _ in range(size)]
    return Pooled(_join(tables), target if targets is None else targets, agencies, sites, partitions)


def _check_class_names(tables: Mapping[str, Any]) -> None:
    """Refuses datasets in which one number stands for different classes, because only the numbers are read."""
    known: dict[tuple[str, int], tuple[str, str]] = {}
    for place, table in tables.items():
        for column, number, name in _list_classes(table) if _is_dataset(table) else ():
            first_name, first_place = known.setdefault((column, number), (name, place))
            if name != first_name:
                remedy = "by giving all the same class_to_idx" if column == FOLDER_LABEL else "with Dataset.align_labels_with_mapping"
                raise ValueError(
                    f"class {number} of {column} is {first_name!r} in {first_place}, but {name!r} in {place}: number the "
                    f"classes alike, for example {remedy}"
                )


def _list_classes(dataset: Any) -> Iterator[tuple[str, int, str]]:
    """Yields the column, number and name of each class that a dataset of Hugging Face or torchvision names."""
    features = getattr(dataset, "features", None)
    for column, feature in features.items() if isinstance(features, Mapping) else ():
        yield from ((repr(column), number, name) for number, name in enumerate(getattr(feature, "names", None) or ()))
    numbers = getattr(dataset, "class_to_idx", None)
    # A `target_transform` may have made the numbers agree.
    if isinstance(numbers, Mapping) and getattr(dataset, "target_transform", None) is None:
        names: dict[int, list[str]] = {}
        for name, number in numbers.items():
            names.setdefault(number, []).append(str(name))
        yield from ((FOLDER_LABEL, number, " or ".join(sorted(merged))) for number, merged in names.items())
    # These two classes of PyTorch pass on the labels of the datasets that they wrap.
    kind = type(dataset).__name__
    for inner in [dataset.dataset] if kind == "Subset" else dataset.datasets if kind == "ConcatDataset" else ():
        yield from _list_classes(inner)


def _find_partitions(data: Any) -> dict[Any, Any] | None:
    """Returns each agency's data by its key or position."""
    if hasattr(data, "partitioners") and hasattr(data, "load_partition"):
        # A `FederatedDataset` of Flower Datasets.
        splits = data.partitioners
        if "train" not in splits and len(splits) > 1:
            raise ValueError(f"the dataset partitions the splits {[*splits]}: pass a list of the partitions to train on")
        split = "train" if "train" in splits else next(iter(splits))
        return {at: data.load_partition(at, split) for at in range(splits[split].num_partitions)}
    if hasattr(data, "num_partitions") and hasattr(data, "load_partition"):
        # One of its partitioners.
        return {at: data.load_partition(at) for at in range(data.num_partitions)}
    if not isinstance(data, (Mapping, list, tuple)) or not data:
        return None
    entries = data.values() if isinstance(data, Mapping) else data
    if any(base.__name__ == "DataLoader" for base in type(next(iter(entries))).__mro__):
        raise TypeError("a partition is a DataLoader, but the job forms its own batches: pass each loader's .dataset")
    if not all(map(_is_partition, entries)):
        return None
    return dict(data) if isinstance(data, Mapping) else dict(enumerate(data))


def _is_partition(data: Any) -> bool:
    """Whether an entry of a list or dictionary is a table, as against a row or a column."""
    if isinstance(data, Mapping):
        lengths = {len(each) if getattr(each, "ndim", isinstance(each, list)) else None for each in data.values()}
        # A record's arrays may be equally long by chance, but those of a table include one with a value for each record.
        return len(lengths) == 1 and None not in lengths and len(data) > 1
    return is_pair(data) or _is_dataset(data) or (_is_frame(data) and len(data.columns) > 1)


def _is_frame(data: Any) -> bool:
    return library_of(data) in ("pandas", "polars", "pyarrow") and hasattr(data, "columns")


def _in_memory(table: Any, for_network: bool) -> Any:
    """Returns a partition as an array, a frame or a dictionary of columns. A network's export needs one of the outer two."""
    if _is_dataset(table):
        batches = list(_dataset_batches(table, None))
        return {name: _join([batch[name] for batch in batches]) for name in (batches[0] if batches else ())}
    return _columns(table) if for_network and _is_frame(table) else table


def _column_names(table: Any) -> set[str]:
    names = table if isinstance(table, Mapping) else getattr(table, "column_names", None) or getattr(table, "columns", ())
    return set(map(str, names))


def _join(parts: Sequence[Any]) -> Any:
    """Concatenates tables or columns of one kind."""
    first, library = parts[0], library_of(parts[0])
    if isinstance(first, Mapping):
        return {name: _join([part[name] for part in parts]) for name in first}
    if any(library_of(part) != library for part in parts) and _is_frame(first):
        raise TypeError("the partitions are tables of different libraries: convert all to one")
    if library == "pandas":
        import pandas

        # An index with a name counts as a column.
        return pandas.concat(parts, ignore_index=None in first.index.names)
    if library == "polars":
        import polars

        return polars.concat(parts, how="diagonal_relaxed" if _is_frame(first) else "vertical")
    if library == "pyarrow" and _is_frame(first):
        import pyarrow

        return pyarrow.concat_tables(parts, promote_options="permissive")
    if all(hasattr(part, "ndim") for part in parts):
        import numpy

        arrays = [part.detach().cpu().numpy() if hasattr(part, "detach") else part for part in parts]
        return (numpy.ma if any(map(numpy.ma.is_masked, arrays)) else numpy).concatenate(arrays)
    return list(itertools.chain.from_iterable(parts))


def _name_agencies(keys: Sequence[Any]) -> list[str]:
    """Returns a valid name for each partition: its key in lower case if that is possible for all, and otherwise its position."""
    plain = ("".join(each for each in unicodedata.normalize("NFKD", str(key)) if not unicodedata.combining(each)) for key in keys)
    names = [re.sub(r"[\W_]+", "-", key.casefold()).strip("-")[:MAX_NAME_LENGTH].strip("-") for key in plain]
    if len(set(names)) == len(names) and all(name.isascii() and name[:1].isalpha() and name != "test" for name in names):
        return names
    digits = max(3, len(str(len(keys))))
    return [f"a{number:0{digits}}" for number in range(1, len(keys) + 1)]
