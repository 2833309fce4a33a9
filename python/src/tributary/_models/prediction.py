"""Runs ``tributary predict`` for a model's outputs, its inputs, or a table's own labels."""

from __future__ import annotations

import csv
import os
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._messages import Event, warn
from .._program import Output, call
from .._progress import Display, without_progress
from .files import ModelFiles
from .tables import to_file

if TYPE_CHECKING:
    import numpy
    from numpy.typing import NDArray

    from .tables import Table


#: The code of the notes that name the model and account for the rows.
SUMMARY = "predicted"


class WithoutSummary(Display):
    """Shows a command's notes, except those that every prediction has. The caller issues the warnings."""

    def take(self, event: Event) -> None:
        if event["event"] != "warning" and event.get("code") != SUMMARY:
            super().take(event)


def predict(files: ModelFiles, table: Table, options: Mapping[str, Any], quiet: bool = False) -> NDArray[numpy.float32]:
    """An array with a row for each row of the table. The program's warnings become Python's, unless ``quiet`` is set."""
    import numpy

    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        out = Path(folder, "rows.npy")
        output = run(files, table, out, options, WithoutSummary())
        rows: NDArray[numpy.float32] = numpy.load(out, allow_pickle=False)
    warn([] if quiet else output.warnings)
    return rows


def export_booster(
    files: ModelFiles, table: Table, options: Mapping[str, Any], quiet: bool = False
) -> tuple[bytes, NDArray[numpy.float32]]:
    """Boosted trees in XGBoost's format, and the table as their inputs."""
    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        file = Path(folder, "xgboost.json")
        rows = predict(files, table, {"xgboost": file, **options}, quiet)
        return file.read_bytes(), rows


def true_labels(files: ModelFiles, table: Table, options: Mapping[str, Any]) -> list[str]:
    """The table's own label in each row that ``predict`` returns, or an empty text if it is missing."""
    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        out = Path(folder, "labels.csv")
        run(files, table, out, {"labels": True, **options}, without_progress(notes=False))
        with out.open(encoding="utf-8", newline="") as lines:
            return [label for _, label in csv.reader(lines)][1:]


def run(files: ModelFiles, table: Table, out: Path, options: Mapping[str, Any], shown: Display) -> Output:
    """Runs the command, with temporary files beside ``out``."""
    # The result for a table in memory has a row for each of its rows, even for one that looks like a total.
    every_row = {} if isinstance(table, (str, os.PathLike)) else {"skip_rows": "none"}
    if every_row and options.get("mapping") is not None:
        raise ValueError("a mapping describes an agency's file, and not a table in memory: pass that file's path, or omit mapping")
    return call("predict", to_file(files, table, out.parent, options), out, {"model": files.file(), **every_row, **options}, shown)
