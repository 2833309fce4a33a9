"""Writes a table, split among agencies, as R, pandas, Excel and Stata write it."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import numpy
import pandas

from .sample import is_number

FORMATS = ("R", "pandas", "Excel", "Stata")
#: Each agency gets consecutive rows, up to this share of the table. So a sorted table gives agencies that lack values.
AGENCIES = {"north": 0.5, "south": 0.8, "west": 1.0}
#: In a Stata file, a text column with at most this many values becomes codes with value labels.
MAX_LABELS = 30
#: Reads each file with the given column types, and replaces it with the output of ``write.csv``.
R_SCRIPT = """
words <- commandArgs(TRUE)
types <- c("character", strsplit(words[1], ",")[[1]])
for (path in words[-1]) {
  table <- read.csv(path, colClasses = types, na.strings = "", row.names = 1, check.names = FALSE)
  write.csv(table, path)
}
"""


def has_r() -> bool:
    """Whether R itself writes its files. Otherwise they are imitated."""
    return shutil.which("Rscript") is not None


def as_stored(frame: pandas.DataFrame, file_format: str) -> pandas.DataFrame:
    """The table as a format can hold it. Stata has strict names and no booleans, and stores categories as codes."""
    if file_format == "Excel":
        # A workbook does not store a row without any value.
        return frame.dropna(how="all")
    if file_format != "Stata":
        return frame
    columns = {}
    for at, (name, cells) in enumerate(frame.items()):
        if cells.dtype == "boolean":
            cells = cells.astype("float64")
        elif not is_number(cells) and 0 < cells.nunique() <= MAX_LABELS:
            # The codes follow the first appearance of each value, so they are rarely in alphabetical order.
            cells = cells.astype(pandas.CategoricalDtype(cells.dropna().unique().tolist()))
        columns[f"v{at}_" + re.sub("[^A-Za-z0-9]", "_", str(name))[:24]] = cells
    return pandas.DataFrame(columns)


def write(frame: pandas.DataFrame, file_format: str, folder: Path) -> list[Path]:
    """Writes ``folder/AGENCY/t.EXTENSION`` for each agency, and returns these files."""
    extension = {"Excel": "xlsx", "Stata": "dta"}.get(file_format, "csv")
    paths, start = [], 0
    for agency, share in AGENCIES.items():
        end = round(share * len(frame))
        part, path = frame.iloc[start:end], folder / agency / f"t.{extension}"
        path.parent.mkdir(parents=True)
        if file_format == "Excel":
            part.to_excel(path, index=False, engine="xlsxwriter")
        elif file_format == "Stata":
            # Stata has no infinity, and its missing text is the empty one.
            texts = {name: "" for name, cells in part.items() if cells.dtype == object}
            part.replace([numpy.inf, -numpy.inf], numpy.nan).fillna(texts).to_stata(path, write_index=False, version=118)
        elif file_format == "R" and not has_r():
            path.write_text(imitate_write_csv(part), encoding="utf-8")
        else:
            part.to_csv(path)
        paths.append(path)
        start = end
    if file_format == "R" and has_r():
        _rewrite_with_r(frame, paths)
    return paths


def imitate_write_csv(frame: pandas.DataFrame) -> str:
    """The text that R's ``write.csv`` gives: row names, quoted strings, ``NA``, ``TRUE`` and 15 significant digits."""
    columns = [[_quoted(label) for label in ["", *frame.index]]]
    columns += [[_quoted(name), *map(_r_cell, cells.tolist())] for name, cells in frame.items()]
    return "".join(",".join(row) + "\n" for row in zip(*columns))


def _rewrite_with_r(frame: pandas.DataFrame, paths: Sequence[Path]) -> None:
    types = [{"i": "numeric", "u": "numeric", "f": "numeric", "b": "logical"}.get(kind.kind, "character") for kind in frame.dtypes]
    subprocess.run(["Rscript", "--vanilla", "--default-packages=utils", "-e", R_SCRIPT, ",".join(types), *paths], check=True)


def _r_cell(cell: object) -> str:
    if isinstance(cell, str):
        return _quoted(cell)
    if isinstance(cell, bool):
        return str(cell).upper()
    if not isinstance(cell, (int, float)) or numpy.isnan(cell):
        return "NA"
    # R chooses the shorter notation, so 100000 becomes 1e+05.
    rounded = float(f"{cell:.15g}")
    notations = numpy.format_float_positional(rounded, trim="-"), numpy.format_float_scientific(rounded, trim="-")
    return min(notations, key=len).replace("inf", "Inf")


def _quoted(text: object) -> str:
    return '"' + str(text).replace('"', '""') + '"'
