"""Changes single settings in the job and scenario that ``tributary new`` has written, and keeps their comments."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from ._toml import _value
from .export.job import HEADER, _tables

#: Top-level scenario keys that apply to a simulation on one data table. All other keys are written to ``job.toml``.
SCENARIO_KEYS = ("seed", "partition", "tables", "participation", "faults", "attacks", "defence", "defense")
#: Keyword arguments that stand for one setting each.
SHORTCUTS = {
    "depth": "model.depth",
    "hidden": "model.hidden",
    "intervals": "model.intervals",
    "trees_per_round": "model.trees_per_round",
    "learning_rate": "training.learning_rate",
    "clip_norm": "privacy.clip_norm",
    "delta": "privacy.delta",
    "sampling_rate": "privacy.sampling_rate",
    "max_records_per_person": "data.max_records_per_person",
    "test_share": "partition.test_share",
}
#: Settings whose values are maps keyed by the user's class labels or column names, which may contain dots.
MAPS = ("data.label.class_weights", "tables.columns")


def take_shortcuts(arguments: dict[str, Any]) -> dict[str, Any]:
    """Removes the shortcuts from keyword arguments, and returns the settings that they stand for."""
    settings = {key: arguments.pop(name, None) for name, key in SHORTCUTS.items()}
    return {key: value for key, value in settings.items() if value is not None}


def with_rounds(settings: Mapping[str, Any], run_options: Mapping[str, Any]) -> dict[str, Any]:
    """Adds the run's option ``rounds`` to the settings, so that the job file is the job that runs."""
    rounds = run_options.get("rounds")
    return {**settings} if rounds is None else {**settings, "training.rounds": rounds}


def flatten(settings: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Nested dictionaries as pairs of a dotted key and a value."""
    for name, value in settings.items():
        key = f"{prefix}{name}"
        if not re.fullmatch(r"[\w-]+(\.[\w-]+)*", key, re.ASCII):
            raise ValueError(f"{key!r} is not the name of a setting, such as 'training.rounds'")
        if isinstance(value, Mapping) and value and key not in MAPS:
            yield from flatten(value, f"{key}.")
        else:
            yield key, value


def apply(folder: Path, settings: Mapping[str, Any]) -> None:
    """Sets dotted keys in ``job.toml`` and ``scenario.toml``. ``None`` removes a key or section.

    The Rust program validates the changed settings when it reads the files.
    """
    for key, value in settings.items():
        path = folder / ("scenario.toml" if key.partition(".")[0] in SCENARIO_KEYS else "job.toml")
        path.write_text(with_setting(path.read_text(encoding="utf-8"), key, value), encoding="utf-8")


def has_setting(text: str, key: str) -> bool:
    """Whether a TOML text that ``tributary new`` has written sets a dotted key, or a key within it."""
    return any(
        _is_within(f"{_section(table)}.{_key(statement)}".strip("."), key) for table in _tables(text) for statement in table
    )


def with_setting(text: str, key: str, value: Any) -> str:
    """A TOML text with one setting changed. Knows the forms that ``tributary new`` writes, and not all of TOML."""
    tables = [table for table in _tables(text) if not _is_within(_section(table), key)]
    # The innermost section that encloses the key; the first table is the top level.
    table = max((table for table in tables if _is_within(key, _section(table))), key=lambda table: len(_section(table)))
    rest = key[len(_section(table)) :].lstrip(".")
    table[:] = [statement for statement in table if not _is_within(_key(statement) or "?", rest)]
    outer = next((at for at, statement in enumerate(table) if rest.startswith(_key(statement) + ".")), None)
    if outer is not None:
        table[outer] = _with_inline(table[outer], rest[len(_key(table[outer])) + 1 :], value)
    elif value is not None and not _section(table) and "." in rest:
        section, _, name = rest.partition(".")
        tables.append([f"\n[{section}]\n{name} = {_toml(value)}\n"])
    elif value is not None:
        last = max((at for at, statement in enumerate(table) if _key(statement) or HEADER.match(statement)), default=-1)
        table.insert(last + 1, f"{rest} = {_toml(value)}\n")
    return "".join(statement for table in tables for statement in table)


def _with_inline(statement: str, key: str, value: Any) -> str:
    """A statement ``name = { ... }`` with one key of the inline table changed."""
    start, end = statement.find("{"), statement.rfind("}")
    if not re.fullmatch(r"[^=]*=\s*", statement[: max(start, 0)]):
        raise ValueError(f"the setting {_key(statement)!r} is not a TOML table, so it has no key {key!r}")
    entries = [entry for entry in _entries(statement[start + 1 : end]) if not _is_within(_key(entry), key)]
    if value is not None:
        entries.append(f"{key} = {_toml(value)}")
    return f"{statement[:start]}{{ {', '.join(entries)} }}{statement[end + 1 :]}"


def _entries(body: str) -> Iterator[str]:
    """The ``key = value`` parts between the braces of an inline table."""
    start = depth = 0
    for token in re.finditer(r""""(?:[^"\\]|\\.)*"|'[^']*'|[\[\]{},]|\Z""", body):
        found = token.group()
        depth += (found in ("[", "{")) - (found in ("]", "}"))
        if found in (",", "") and depth == 0:
            yield from filter(None, [body[start : token.start()].strip()])
            start = token.end()


def _toml(value: Any) -> str:
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{_value(str(name))} = {_toml(inner)}" for name, inner in value.items()) + " }"
    return _value(value)


def _section(table: list[str]) -> str:
    header = re.match(r"\s*\[+([^\]]*)\]", table[0])
    return header.group(1).strip() if header else ""


def _key(statement: str) -> str:
    key = re.match(r"\s*([\w.-]+)\s*=", statement)
    return key.group(1) if key else ""


def _is_within(key: str, outer: str) -> bool:
    return not outer or key == outer or key.startswith(outer + ".")
