"""Files of SAS, Stata and SPSS as inputs of ``fit`` and ``predict``: ``simulate convert`` turns them into Parquet first."""

from __future__ import annotations

import sys
from pathlib import Path

from ._messages import warn
from ._program import call
from ._progress import Display

STATISTICAL_SUFFIXES = (".sas7bdat", ".xpt", ".dta", ".sav", ".zsav", ".por")


def readable_file(file: Path, target: Path, encoding: str | None = None) -> Path:
    """Returns ``file`` or, for SAS, Stata and SPSS, a converted copy at ``target`` with the suffix ``.parquet``.

    Raises:
        SimulationError: If the file is damaged, or pyreadstat is not installed.
    """
    if not file.name.lower().removesuffix(".gz").removesuffix(".zip").endswith(STATISTICAL_SUFFIXES):
        return file
    converted = target.with_suffix(".parquet")
    converted.parent.mkdir(parents=True, exist_ok=True)
    shown = Display()
    shown.warnings = []
    options = {"python": sys.executable or None, "encoding": encoding, "replace": True, "progress": None}
    call("convert", file, converted, options, shown)
    warn(text.replace("convert with --", "first run `simulate convert` with --") for text in shown.warnings)
    return converted
