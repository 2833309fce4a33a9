"""Writes TOML: what scenarios and jobs need of it."""

from __future__ import annotations

import json
import os
import re
from typing import Any, Mapping

#: Keys without quotation marks; a dot leads into a section.
BARE = re.compile(r"[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*")


def dumps(table: Mapping[str, Any], section: str = "") -> str:
    """A table as text. What is ``None`` is left out.

    An object with a method ``to_dict`` stands for that dictionary; arrays and numbers of numpy for lists and numbers.
    """
    lines, sections = [], []
    for key, value in _present(table):
        if isinstance(value, Mapping):
            name = f"{section}{key}"
            sections.append(f"\n[{name}]\n{dumps(value, name + '.')}")
        else:
            lines.append(f"{key} = {_value(value, spread=True)}\n")
    return "".join(lines + sections)


def _present(table: Mapping[str, Any]) -> list[tuple[str, Any]]:
    unnamed = next((name for name in table if not isinstance(name, str)), None)
    if unnamed is not None:
        # As the rows of a data frame are.
        raise TypeError(
            f"a setting's key must be a string, not {unnamed!r}: a data frame is allowed only as `partition.table` or "
            "`partition.test`"
        )
    plain = ((name, _plain(value)) for name, value in table.items())
    return [(name if BARE.fullmatch(name) else _text(name), value) for name, value in plain if value is not None]


def _plain(value: Any) -> Any:
    for method in ("to_dict", "tolist"):
        if hasattr(value, method):
            return getattr(value, method)()
    return os.fspath(value) if isinstance(value, os.PathLike) else value


def _value(value: Any, spread: bool = False) -> str:
    value = _plain(value)
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (int, float)):
        return repr(value)
    if isinstance(value, str):
        return _text(value)
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{key} = {_value(inner)}" for key, inner in _present(value)) + " }"
    if isinstance(value, (list, tuple)):
        entries = [_value(entry) for entry in value]
        if spread and any(entry.startswith("{") for entry in entries):
            return "[\n" + "".join(f"  {entry},\n" for entry in entries) + "]"
        return "[" + ", ".join(entries) + "]"
    if hasattr(value, "forward"):
        name = type(value).__name__
        raise TypeError(f"a job's model must be what tributary.export(module, example) returns, and not the module {name}")
    raise TypeError(f"a scenario may contain strings, numbers, lists and dictionaries, not {value!r}")


def _text(text: str) -> str:
    # JSON escapes as TOML does, but for this one character.
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")
