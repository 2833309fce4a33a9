"""Runs ``tributary predict --code``, and reads the chosen codes, suggestions and flags as a data frame.

The program decides every code and flag, so that Python and a nightly batch cannot disagree.
"""

from __future__ import annotations

import csv
import re
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._messages import spell, warn
from . import prediction, targets
from .files import ModelFiles
from .frames import import_pandas
from .labels import label_texts, list_targets

if TYPE_CHECKING:
    from .labels import Labels
    from .tables import Table

#: The end of an added column's name, which says what it holds.
KIND = re.compile(r"(?:^|\.)(code|confidence|probability|review)(_\d+)?$")
#: The start of all added names, if one of them would be that of another column.
DISTINCT_PREFIX = "predicted."


def code(
    files: ModelFiles,
    table: Table,
    labels: Labels,
    review_below: float | Mapping[str, float] | None,
    options: Mapping[str, Any],
) -> tuple[dict[str, Any], list[str]]:
    """The added columns for the rows of a table, with codes from ``labels``, and the notes that account for the rows."""
    by_target = [f"{name}={value}" for name, value in review_below.items()] if isinstance(review_below, Mapping) else review_below
    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        out = Path(folder, "codes.csv")
        output = prediction.run(files, table, out, {**options, "code": True, "review_below": by_target}, prediction.WithoutSummary())
        with out.open(encoding="utf-8", errors="replace", newline="") as lines:
            reader = csv.reader(lines)
            names = next(reader)[: -_count_outputs(files.description)]
            rows = [[_unescape(cell) for cell in row[: len(names)]] for row in reader]
    warn(output.warnings)
    columns = {}
    for at, name in enumerate(map(_unescape, names)):
        kind = KIND.search(name) if name != options.get("id") else None
        known = _find_codes(files.description, labels, kind) if kind and kind[1] == "code" else {}
        columns[name] = _convert([row[at] for row in rows], kind[1] if kind else "text", known)
    return columns, [spell(event) for event in output.all("note") if event.get("code") == prediction.SUMMARY]


def _count_outputs(description: Mapping[str, Any]) -> int:
    """The number of probabilities with which each row ends."""
    return sum(len(targets.output_names(target)) for target in list_targets(description))


def _find_codes(description: Mapping[str, Any], labels: Labels, kind: re.Match[str]) -> dict[str, Any]:
    """The label for each text in a column of codes, whose name ``KIND`` has matched."""
    by_name = {target["column"]: target for target in list_targets(description)}
    start = kind.string[: kind.start()] if targets.targets_of(description) else next(iter(by_name))
    target = by_name.get(start) or by_name[start.removeprefix(DISTINCT_PREFIX)]
    # The chosen codes of a list are one text, even if there is only one.
    if "codes" in target and not kind[2]:
        return {}
    return dict(zip(label_texts(target), labels[target["column"]].tolist()))


def _unescape(cell: str) -> str:
    """Removes the apostrophe that keeps a spreadsheet from running a cell as a formula."""
    return cell[1:] if cell.startswith(("'=", "'+", "'-", "'@")) else cell


def _convert(cells: list[str], kind: str, known: Mapping[str, Any]) -> Any:
    """A column in its own type. An empty cell becomes ``None`` or NaN."""
    pandas = import_pandas()
    if kind in ("confidence", "probability"):
        return pandas.Series([float(cell or "nan") for cell in cells], dtype="float32")
    if kind == "review":
        return pandas.Series([cell == "yes" for cell in cells], dtype=bool)
    return pandas.Series([known.get(cell, cell) if cell else None for cell in cells], dtype=object)
