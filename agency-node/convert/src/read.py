"""Reads a file of SAS, Stata or SPSS with pyreadstat and writes its raw values to standard output as JSON lines.

The programs embed this script and pass a JSON request as its argument. The first line of the output describes the variables.
Then each chunk of rows is one line for each variable, and the last line is ``null``. The script interprets nothing: labels,
dates and types are applied by the caller, so that they cannot depend on which rows share a chunk.
"""

from __future__ import annotations

import importlib
import json
import math
import sys
from collections.abc import Iterable
from typing import Any

#: Exit code for a Python without pyreadstat.
NO_LIBRARY = 3
#: Exit code for text that is not in the expected encoding.
WRONG_ENCODING = 4
#: Cells in one chunk. This bounds the memory. Smaller chunks cost time: in most formats pyreadstat has to scan all
#: earlier rows to reach a chunk.
CELLS_PER_CHUNK = 1_000_000


def emit(value: object) -> None:
    """Writes one line."""
    sys.stdout.write(json.dumps(value, separators=(",", ":"), allow_nan=False) + "\n")


def finite(values: Iterable[Any]) -> list[Any]:
    """The values with ``None`` for NaN and infinity, which JSON does not have."""
    return [None if isinstance(value, float) and not math.isfinite(value) else value for value in values]


def label_pairs(labels: dict[Any, str]) -> list[tuple[Any, str]]:
    """Value labels as pairs, because the keys of a JSON object cannot be numbers."""
    return [(code, label) for code, label in zip(finite(labels), labels.values()) if code is not None]


def describe(metadata: Any) -> list[dict[str, Any]]:
    """The description of each variable. In a range of missing-value codes, an unbounded end is ``None``."""
    return [
        {
            "name": name,
            "storage": metadata.readstat_variable_types[name],
            "width": metadata.variable_storage_width.get(name) or 0,
            "format": metadata.original_variable_types.get(name) or "",
            "labels": label_pairs(metadata.variable_value_labels.get(name, {})),
            "missing": [finite((each["lo"], each["hi"])) for each in metadata.missing_ranges.get(name, [])],
        }
        for name in metadata.column_names
    ]


def stream(library: Any, request: dict[str, Any]) -> None:
    """Writes the description and all chunks."""
    read, path = getattr(library, request["function"]), request["path"]
    common = {"output_format": "dict", **({"encoding": request["encoding"]} if request["encoding"] else {})}
    raw = {**common, "disable_datetime_conversion": True}
    # Only with user_missing does the description of an SPSS file list the codes that are declared missing.
    _, metadata = read(path, metadataonly=True, **raw, **({"user_missing": True} if read is library.read_sav else {}))
    catalog = library.read_sas7bcat(request["catalog"], **common)[1].value_labels if request["catalog"] else {}
    formats = {name: label_pairs(labels) for name, labels in catalog.items()}
    emit({"variables": describe(metadata), "rows": metadata.number_rows, "catalog": formats})
    step, offset = max(1, CELLS_PER_CHUNK // max(1, len(metadata.column_names))), 0
    while metadata.number_rows is None or offset < metadata.number_rows:
        columns, _ = read(path, row_offset=offset, row_limit=step, **raw)
        rows = max(map(len, columns.values()), default=0)
        for name in metadata.column_names:
            values = columns.pop(name)
            emit(finite(values.tolist() if hasattr(values, "tolist") else values))
        offset += rows
        if rows < step:
            break
    emit(None)


def main() -> int:
    """Runs the request, and reports a failure in one line on standard error."""
    try:
        library = importlib.import_module("pyreadstat")
    except ImportError:
        return NO_LIBRARY
    try:
        stream(library, json.loads(sys.argv[1]))
    except UnicodeError:
        return WRONG_ENCODING
    except (library.ReadstatError, library.PyreadstatError) as error:
        print(error, file=sys.stderr)
        return WRONG_ENCODING if "encoding" in str(error) or "character set" in str(error) else 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
