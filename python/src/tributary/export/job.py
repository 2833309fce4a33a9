"""Writes a job file with another network. Knows TOML as far as it takes to find a section; no PyTorch."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Iterator, Union

from .network import Network

if TYPE_CHECKING:
    import os

#: What may hide a bracket or the end of a line, and these themselves.
TOKEN = re.compile(
    r'"""(?:[^\\]|\\.)*?"{3,5}' + r"|'''.*?'{3,5}" + r'|"(?:[^"\\\n]|\\.)*"' + r"|'[^'\n]*'|#[^\n]*|[\[\]{}\n]",
    re.DOTALL,
)
#: The beginning of a table, or of one in a list of tables.
HEADER = re.compile(r"\s*\[")
#: ``[model]``, ``[model.image]``, ``[[model.steps]]``.
MODEL_HEADER = re.compile(r"""\s*\[\[?\s*(["']?)model\1\s*[\].]""")
#: ``model = { .. }`` and ``model.family = ..`` before the first table.
MODEL_KEY = re.compile(r"""\s*(["']?)model\1\s*[=.]""")


def write_job(path: Union[str, os.PathLike[str]], base: Union[str, os.PathLike[str]], model: Network) -> None:
    """Writes a copy of the job file ``base`` to ``path``, with its model replaced by ``model``, and the tensor file beside it.

    All other sections stay as they are, with their comments. ``tributary check-config`` and every agency check that
    the network fits the job's data.
    """
    if not isinstance(model, Network):
        raise TypeError(f"model must be what tributary.export(module, example) returns, and not a {type(model).__name__}")
    text = Path(base).read_text(encoding="utf-8")
    Path(path).write_text(_with_model(text, model.to_toml(Path(path).parent)), encoding="utf-8")


def _with_model(text: str, section: str) -> str:
    """A job's text with another section ``[model]``."""
    kept: list[str] = []
    place = None
    for table in _tables(text):
        if MODEL_HEADER.match(table[0]):
            if place is None:
                place = len(kept)
            kept += _after_section(table)
        elif HEADER.match(table[0]):
            kept += table
        else:
            kept += [statement for statement in table if not MODEL_KEY.match(statement)]
    if place is None:
        before = "".join(kept).rstrip("\n")
        return f"{before}\n\n{section}" if before else section
    before, after = "".join(kept[:place]), "".join(kept[place:])
    return before + section + ("\n" + after.lstrip("\n") if after.strip() else "")


def _tables(text: str) -> Iterator[list[str]]:
    """The statements before the first table, then those of each table with its header."""
    table: list[str] = []
    for statement in _statements(text):
        if HEADER.match(statement) and table:
            yield table
            table = []
        table.append(statement)
    if table:
        yield table


def _statements(text: str) -> Iterator[str]:
    """Headers, keys with their values, comments and blank lines, each with the end of its line."""
    start = depth = 0
    for token in TOKEN.finditer(text):
        found = token.group()
        if found in ("[", "{"):
            depth += 1
        elif found in ("]", "}"):
            depth -= 1
        elif found == "\n" and depth == 0:
            yield text[start : token.end()]
            start = token.end()
    if start < len(text):
        yield text[start:] + "\n"


def _after_section(table: list[str]) -> list[str]:
    """Comments at the end of a section that a blank line keeps apart from it: they speak of what follows."""
    last = max(at for at, statement in enumerate(table) if statement.strip() and not statement.lstrip().startswith("#"))
    tail = table[last + 1 :]
    blank = next((at for at, statement in enumerate(tail) if not statement.strip()), len(tail))
    return tail[blank:]
