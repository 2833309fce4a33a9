"""The table that ``fit`` is given, and the arguments that name its columns and labels."""

from __future__ import annotations

import numbers
import os
import re
from collections.abc import Hashable, Iterable, Mapping
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

from ._cards import write_with_card
from ._frames import (
    COLLECTIONS,
    Column,
    cell_text,
    column_of,
    columns_of,
    has_names,
    is_missing,
    library_of,
    name_of,
    unused_name,
)
from ._scenario import table_file, writes_itself

#: What every general rule of ``skip_rows`` has: its keyword, only conditions without a text, or a pattern.
GENERAL_RULE = re.compile(r"(^|,)\s*(totals|notes|headers|[^,&=]+=(\s*&[^,&=]+=)*)\s*(,|$)|\*")


class Given:
    """A file or a table in memory, with the columns that have a role: the target, the site and so on."""

    def __init__(self, table: Any, roles: Mapping[str, Any]) -> None:
        self._table = table
        is_opaque = isinstance(table, (str, os.PathLike)) or (writes_itself(table) and not hasattr(table, "to_pandas"))
        #: Empty for a file, which only the Rust program reads.
        self.columns = [] if is_opaque else columns_of(table)
        self._is_array = bool(self.columns) and not has_names(table)
        own = tuple(column.name for column in self.columns)
        first, *further = self._split_targets(roles.get("target"))
        #: The name of each role's column. Of several targets, it has the first.
        self.roles = {role: self._role(role, value) for role, value in {**roles, "target": first}.items() if value is not None}
        #: The names of all targets.
        self.targets = [] if first is None else [self.roles["target"], *(self._role("target", value) for value in further)]
        #: Two tuples of column names: those of the table as it was passed in, and the same without the targets.
        self.layouts = (own, tuple(name for name in own if name not in self.targets))
        #: The target's column, if the table is in memory and has it.
        self.labels = self._find(self.roles.get("target", ""))

    @cached_property
    def known_labels(self) -> dict[str, Any]:
        """For a table in memory, maps the text of each distinct target value to that value in its original type."""
        labels = (value for value in self.values_of(self.roles.get("target", "")) if isinstance(value, Hashable))
        return {cell_text(value): value for value in dict.fromkeys(labels) if not is_missing(value)}

    def values_of(self, name: str) -> Iterable[Any]:
        """The values of a column in their own types. A file has none, nor has a table without that column."""
        if self.columns:
            column = self._find(name)
            return () if column is None else column.values
        return self._table[name].dropna() if name in getattr(self._table, "columns", ()) else ()

    def label_text(self, label: Any) -> str | None:
        """A target value as it is written in the table's file: ``1`` becomes ``1.0`` in a column of floats."""
        if label is None:
            return None
        return next((text for text, value in self.known_labels.items() if value == label), cell_text(label)).strip()

    def column_options(self, choices: Mapping[str, Any], infers_kind: bool, lists: Iterable[str] = ()) -> dict[str, list[str]]:
        """The lists of columns in ``choices``, with the columns that are categorical by type, and ``strings``.

        A categorical target counts as classes if ``infers_kind`` is set, unless it may hold lists of codes or is among ``lists``.
        """
        options = {option: self._names(value) for option, value in choices.items()}
        decided = {name for option, names in options.items() if option != "keep" for name in names}
        decided.update(lists)
        decided.update(name for role, name in self.roles.items() if role != "target" or not infers_kind)
        # Text features stay unlisted: they become categories anyway, and keep the target-leak and identifier checks.
        for column in self.columns:
            is_open = column.is_category and column.name not in decided and not _may_hold_lists(column)
            if is_open and (column.name in self.targets or _has_digits(column)):
                options["category"].append(column.name)
        texts = (column for column in self._modelled() if column.is_category or column.holds_strings())
        return {**options, "strings": [column.name.strip() for column in texts]}

    def format_options(self, formats: Mapping[Any, str] | None) -> dict[str, str]:
        """The argument ``list_format``, by the columns' exact names."""
        return {self._name(column): text for column, text in check_list_format(formats).items()}

    def file(self, path: Path, encoding: str | None = None, skip_rows: str | None = None, pattern: str | None = None) -> Path:
        """The table's file: the one that the caller passed, or ``path`` after the table and its card have been written."""
        if not self.columns:
            return table_file(self._table, path, encoding, pattern)
        # A general rule would never skip a value that the card lists, such as "Total".
        lists_values = not GENERAL_RULE.search(skip_rows or "")
        return write_with_card(path, self.columns, (column for column in self._modelled() if column.is_category and lists_values))

    def _modelled(self) -> list[Column]:
        """The target and the possible features."""
        return [column for column in self.columns if column is self.labels or column.name not in self.roles.values()]

    def _split_targets(self, value: Any) -> list[Any]:
        """Each of several targets: the names in a list, or the columns of a frame. A list with a value for each row is one target."""
        if self.columns and len(getattr(value, "columns", ())) > 1 and library_of(value) in ("pandas", "polars"):
            return [value[name] for name in value.columns]
        if not isinstance(value, (list, tuple)) or self._is_name(value) or not all(isinstance(name, str) for name in value):
            return [value]
        are_labels = self.columns and (len(value) == len(self.columns[0].values) or not any(map(self._find, value)))
        return [value] if are_labels or not value else list(value)

    def _role(self, role: str, value: Any) -> str:
        """The name of a role's column. Values that are given in place of a name become a new column."""
        if self._is_name(value):
            return self._name(value)
        if not self.columns:
            raise TypeError(f"with a file, {role} must be a column name, not a {type(value).__name__}")
        name = getattr(value, "name", None)
        new = column_of(name if isinstance(name, str) and name.strip() else role, value)
        rows = len(self.columns[0].values)
        if len(new.values) != rows:
            raise ValueError(f"{role} has {len(new.values)} values, and the table has {rows} rows")
        same = self._find(new.name)
        if same is not None and same.texts() == new.texts():
            return same.name
        self.columns.append(replace(new, name=unused_name(new.name, self.columns)))
        return self.columns[-1].name

    def _names(self, value: Any) -> list[str]:
        return [] if value is None else [self._name(each) for each in ([value] if self._is_name(value) else value)]

    def _is_name(self, value: Any) -> bool:
        if isinstance(value, tuple):
            return self._find(name_of(value)) is not None
        return isinstance(value, (str, numbers.Number))

    def _name(self, value: Any) -> str:
        """A column's exact name, from a name that may differ in case and whitespace, or from an array column index."""
        if self._is_array and isinstance(value, numbers.Integral):
            own = len(self._table[0])
            if not -own <= int(value) < own:
                raise ValueError(f"the array has {own} columns, so the column index {value} is out of range")
            return f"x{int(value) % own}"
        found = self._find(name_of(value))
        return name_of(value) if found is None else found.name

    def _find(self, name: str) -> Column | None:
        """The column with this name, or else the only one that differs from it in case and blanks alone."""
        exact = [column for column in self.columns if column.name == name]
        alike = [column for column in self.columns if column.name.casefold().split() == name.casefold().split()]
        return exact[0] if exact else alike[0] if len(alike) == 1 else None


def check_list_format(formats: Any) -> Mapping[Any, str]:
    """The argument ``list_format``, which is empty if it was not given."""
    if formats is not None and not isinstance(formats, Mapping):
        raise TypeError('list_format must be a dictionary of formats by column, such as {"symptoms": "flags"}')
    return formats or {}


def _may_hold_lists(column: Column) -> bool:
    """Whether some value has a separator of codes or is a collection. The program then decides what the column holds."""
    return any(isinstance(value, COLLECTIONS) or (isinstance(value, str) and re.search("[;|]", value)) for value in set(column.values))


def _has_digits(column: Column) -> bool:
    """Whether some value has digits and no letters, and so could be taken for a number."""
    texts = map(cell_text, set(column.values))
    return any(any(map(str.isdigit, text)) and not any(map(str.isalpha, text)) for text in texts)
