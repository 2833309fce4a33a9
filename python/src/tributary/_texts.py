"""Turns the texts that ``tune`` and ``adapt`` accept into a file that the programs read."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from . import _scenario
from ._frames import is_missing
from ._private import private_file


def texts_file(texts: Any, folder: Path, pattern: str | None = None) -> Path:
    """The file or folder with the texts. Rows in memory are written as JSON lines, which can hold lists of messages."""
    if isinstance(texts, (str, os.PathLike)):
        return _scenario.table_file(texts, folder / "texts.csv", pattern=pattern)
    if pattern is not None:
        raise TypeError("pattern describes a folder, and these texts are in memory: leave it out")
    path = private_file(folder / "texts.jsonl")
    with path.open("w", encoding="utf-8") as file:
        file.writelines(json.dumps(row, default=to_plain) + "\n" for row in to_rows(texts))
    return path


def to_rows(texts: Any) -> Iterable[Mapping[str, Any]]:
    """The rows of a data frame, or of a list of dictionaries, texts or conversations."""
    if hasattr(texts, "to_pylist"):
        texts = texts.to_pylist()
    elif hasattr(texts, "to_dicts"):
        texts = texts.to_dicts()
    elif hasattr(texts, "to_dict") and hasattr(texts, "iloc") and hasattr(texts, "columns"):
        texts = texts.to_dict("records")
    elif isinstance(texts, Mapping):
        texts = [dict(zip(texts, values)) for values in zip(*texts.values())]
    for row in texts:
        if isinstance(row, Mapping):
            yield {str(name): None if _is_absent(value) else value for name, value in row.items()}
        else:
            yield {"text": row} if isinstance(row, str) or _is_absent(row) else {"messages": row}


def _is_absent(value: Any) -> bool:
    return not hasattr(value, "__len__") and is_missing(value)


def to_plain(value: Any) -> Any:
    """A set, or a value of numpy or pandas, as one that JSON has."""
    if isinstance(value, (set, frozenset)):
        return sorted(value, key=str)
    if _is_absent(value):
        return None
    return value.tolist() if hasattr(value, "tolist") else str(value)
