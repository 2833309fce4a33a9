"""Reads a file of SAS, Stata or SPSS with pyreadstat and writes its raw values to standard output as JSON lines.

The programs embed this script and pass a JSON request as its argument. The first line of the output describes the variables.
Then each chunk of rows is one line for each variable, and the last line is ``null``. The script interprets nothing: labels,
dates and types are applied by the caller, so that they cannot depend on which rows share a chunk.
"""

from __future__ import annotations

import importlib
import json
import math
import os
import re
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, BinaryIO

#: Exit code for a Python without pyreadstat.
NO_LIBRARY = 3
#: Exit code for text that is not in the expected encoding.
WRONG_ENCODING = 4
#: Exit code for a version of pyreadstat that is too old.
OLD_LIBRARY = 5
#: Cells in one chunk of the output.
CELLS_PER_CHUNK = 1_000_000
#: In a format without random access, pyreadstat scans all earlier rows to reach a row. Each call therefore reads at least
#: 1/16 as many rows as it skips, so that all calls together scan the file at most 17 times, whatever its size.
MAX_SKIPPED_PER_READ = 16
#: The record length of a SAS transport file.
RECORD_BYTES = 80


def emit(value: object) -> None:
    """Writes one line."""
    sys.stdout.write(json.dumps(value, separators=(",", ":"), allow_nan=False) + "\n")


def finite(values: Iterable[Any]) -> list[Any]:
    """The values with ``None`` for NaN and infinity, which JSON does not have."""
    return [None if isinstance(value, float) and not math.isfinite(value) else value for value in values]


def label_pairs(labels: dict[Any, str]) -> list[tuple[Any, str]]:
    """Value labels as pairs, because the keys of a JSON object cannot be numbers."""
    return [(code, label) for code, label in zip(finite(labels), labels.values()) if code is not None]


def describe(metadata: Any, counts: dict[str, Counter[float]]) -> list[dict[str, Any]]:
    """The description of each variable. In a range of missing-value codes, an unbounded end is ``None``."""
    return [
        {
            "name": name,
            "about": metadata.column_names_to_labels.get(name) or "",
            "storage": metadata.readstat_variable_types[name],
            "width": metadata.variable_storage_width.get(name) or 0,
            "format": metadata.original_variable_types.get(name) or "",
            "labels": label_pairs(metadata.variable_value_labels.get(name, {})),
            "counts": list(counts.get(name, {}).items()),
            "missing": [finite((each["lo"], each["hi"])) for each in metadata.missing_ranges.get(name, [])],
        }
        for name in metadata.column_names
    ]


class TransportRows:
    """A SAS transport file that appears to lack its first rows. pyreadstat would parse each row that it skips."""

    def __init__(self, file: BinaryIO, skipped_bytes: int) -> None:
        self.file, self.skipped_bytes = file, skipped_bytes
        for record in iter(lambda: file.read(RECORD_BYTES), b""):
            if record.startswith(b"HEADER RECORD*******OBS"):
                break
        self.rows_start = file.tell()
        file.seek(0)

    def read(self, size: int) -> bytes:
        """Reads the next bytes. pyreadstat reads the header and the rows in separate calls."""
        if self.file.tell() == self.rows_start:
            self.file.seek(self.skipped_bytes, os.SEEK_CUR)
        return self.file.read(size)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Moves within the header, or to the end."""
        return self.file.seek(offset, whence)

    def tell(self) -> int:
        """The position in the whole file."""
        return self.file.tell()


class Source:
    """The file to convert."""

    def __init__(self, library: Any, function: str, path: str, options: dict[str, Any]) -> None:
        self.read, self.function, self.path = getattr(library, function), function, path
        self.options = {**options, "disable_datetime_conversion": True}
        # Only with user_missing does the description of an SPSS file list the codes that are declared missing.
        user_missing = {"user_missing": True} if function == "read_sav" else {}
        _, self.metadata = self.read(path, metadataonly=True, **self.options, **user_missing)

    def chunks(self, names: list[str]) -> Iterator[list[list[Any]]]:
        """The cells of these variables, column by column, in chunks of rows."""
        step, offset = max(1, CELLS_PER_CHUNK // max(1, len(names))), 0
        has_random_access = self.function in ("read_dta", "read_xport")
        while self.metadata.number_rows is None or offset < self.metadata.number_rows:
            limit = step if has_random_access else max(step, offset // MAX_SKIPPED_PER_READ)
            columns = self.read_rows(names, offset, limit)
            rows = max(map(len, columns.values()), default=0)
            for start in range(0, rows, step):
                yield [finite(columns[name][start : start + step]) for name in names]
            del columns
            offset += rows
            if rows < limit:
                break

    def read_rows(self, names: list[str], offset: int, limit: int) -> Any:
        """At most ``limit`` rows, as a dictionary of lists."""
        options = {**self.options, "row_limit": limit, "usecols": None if names == self.metadata.column_names else names}
        if self.function != "read_xport" or offset == 0:
            return self.read(self.path, row_offset=offset, **options)[0]
        with open(self.path, "rb") as file:
            return self.read(TransportRows(file, offset * sum(self.metadata.variable_storage_width.values())), **options)[0]


def count_values(source: Source, formats: dict[str, Any]) -> dict[str, Counter[float]]:
    """Counts the values of each numeric variable that has labels, or that has a format if there is a SAS catalog.

    Counting stops for a variable once it has far more distinct values than any variable has labels.
    """
    metadata = source.metadata
    names = [
        name
        for name in metadata.column_names
        if metadata.readstat_variable_types[name] != "string"
        and (name in metadata.variable_value_labels or (formats and metadata.original_variable_types.get(name)))
    ]
    enough = 100 + 2 * max(map(len, [*metadata.value_labels.values(), *formats.values()]), default=0)
    counts: dict[str, Counter[float]] = {name: Counter() for name in names}
    for chunk in source.chunks(names) if names else []:
        for counter, values in zip(counts.values(), chunk):
            for value, cells in Counter(values).items():
                if value is not None and (value in counter or len(counter) < enough):
                    counter[value] += cells
    return counts


def stream(library: Any, request: dict[str, Any]) -> None:
    """Writes the description and all chunks."""
    options = {"output_format": "dict", **({"encoding": request["encoding"]} if request["encoding"] else {})}
    source = Source(library, request["function"], request["path"], options)
    catalog = library.read_sas7bcat(request["catalog"], **options)[1].value_labels if request["catalog"] else {}
    formats = {name: label_pairs(labels) for name, labels in catalog.items()}
    variables = describe(source.metadata, count_values(source, formats) if request["counts"] else {})
    emit({"variables": variables, "rows": source.metadata.number_rows, "catalog": formats})
    for chunk in source.chunks(source.metadata.column_names):
        for values in chunk:
            emit(values)
    emit(None)


def version(text: str) -> list[int]:
    """The numbers in a version."""
    return [int(number) for number in re.findall(r"\d+", text)]


def main() -> int:
    """Runs the request, and reports a failure in one line on standard error."""
    try:
        library = importlib.import_module("pyreadstat")
    except ImportError:
        return NO_LIBRARY
    request = json.loads(sys.argv[1])
    if version(library.__version__) < version(request["min_version"]):
        return OLD_LIBRARY
    try:
        stream(library, request)
    except UnicodeError:
        return WRONG_ENCODING
    except (library.ReadstatError, library.PyreadstatError) as error:
        print(error, file=sys.stderr)
        return WRONG_ENCODING if "encoding" in str(error) or "character set" in str(error) else 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
