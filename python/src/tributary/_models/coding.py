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
from . import prediction, scores, targets
from .files import ModelFiles

if TYPE_CHECKING:
    import pandas
    from numpy.typing import NDArray

    from .tables import Table

#: The end of an added column's name, which says what it holds.
KIND = re.compile(r"(?:^|\.)(code|confidence|probability|review)(?:_\d+)?$")


def code(
    files: ModelFiles,
    table: Table,
    classes: NDArray[Any] | None,
    review_below: float | Mapping[str, float] | None,
    options: Mapping[str, Any],
) -> pandas.DataFrame:
    """The added columns for each row of a table. A single label's codes are elements of ``classes``."""
    try:
        import pandas
    except ImportError:
        raise ImportError("code() returns a data frame: run pip install pandas") from None

    by_target = [f"{name}={value}" for name, value in review_below.items()] if isinstance(review_below, Mapping) else review_below
    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        out = Path(folder, "codes.csv")
        output = prediction.run(files, table, out, {**options, "code": True, "review_below": by_target}, prediction.WithoutSummary())
        with out.open(encoding="utf-8", errors="replace", newline="") as lines:
            reader = csv.reader(lines)
            names = next(reader)[: -_count_outputs(files.description)]
            rows = [[_unescape(cell) for cell in row[: len(names)]] for row in reader]
    warn(output.warnings)
    labels = {} if classes is None else dict(zip(scores.labels(files.description) or [], classes.tolist()))
    columns = {}
    for at, name in enumerate(map(_unescape, names)):
        kind = KIND.search(name) if name != options.get("id") else None
        columns[name] = _convert([row[at] for row in rows], kind[1] if kind else "text", labels)
    frame = pandas.DataFrame(columns)
    if isinstance(table, (pandas.DataFrame, pandas.Series)) and len(table) == len(frame):
        frame.index = table.index
    frame.attrs["notes"] = [spell(event) for event in output.all("note") if event.get("code") == prediction.SUMMARY]
    return frame


def _count_outputs(description: Mapping[str, Any]) -> int:
    """The number of probabilities with which each row ends."""
    labels = targets.targets_of(description) or [description["data"]["label"]]
    return sum(len(label.get("classes") or label.get("codes") or [label]) for label in labels)


def _unescape(cell: str) -> str:
    """Removes the apostrophe that keeps a spreadsheet from running a cell as a formula."""
    return cell[1:] if cell.startswith(("'=", "'+", "'-", "'@")) else cell


def _convert(cells: list[str], kind: str, labels: Mapping[str, Any]) -> pandas.Series:
    """A column in its own type. An empty cell becomes ``None`` or NaN."""
    import pandas

    if kind in ("confidence", "probability"):
        return pandas.Series([float(cell or "nan") for cell in cells], dtype="float32")
    if kind == "review":
        return pandas.Series([cell == "yes" for cell in cells], dtype=bool)
    known = labels if kind == "code" else {}
    return pandas.Series([known.get(cell, cell) if cell else None for cell in cells], dtype=object)
