"""Inputs that ``tributary convert`` makes readable first: files of SAS, Stata and SPSS, and folders of documents."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

from ._cards import card_path
from ._messages import Event, Message, warn
from ._private import private_folder
from ._program import Output, SimulationError, call
from ._progress import without_progress

STATISTICAL_SUFFIXES = (".sas7bdat", ".xpt", ".dta", ".sav", ".zsav", ".por")


def readable_file(file: Path, target: Path, encoding: str | None = None, pattern: str | None = None) -> Path:
    """Returns ``file`` or, for SAS, Stata and SPSS, a converted copy at ``target`` with the suffix ``.parquet``.

    For a folder whose ``pattern`` matches documents such as PDF files, it returns a folder of their texts.

    Raises:
        SimulationError: If the file is damaged, or the libraries for its format are not installed.
    """
    if file.is_dir():
        return _readable_folder(file, target.with_suffix(".converted") / file.resolve().name, pattern)
    if not file.name.lower().removesuffix(".gz").removesuffix(".zip").endswith(STATISTICAL_SUFFIXES):
        return file
    converted = target.with_suffix(".parquet")
    private_folder(converted.parent)
    # The copy gets the card that lies beside the file, and never that of a table which was written here earlier.
    card_path(converted).unlink(missing_ok=True)
    if card_path(file).is_file():
        shutil.copyfile(card_path(file), card_path(converted))
    options = {"python": sys.executable or None, "encoding": encoding, "replace": True, "progress": None}

    def describe(event: Event) -> str:
        text: str = event["text"].replace(str(card_path(converted)), str(card_path(file)))
        # The options of `convert` have no equivalent in Python.
        return f"{text}. To give these options, first run `tributary convert`" if event.get("options") else text

    output = Output()
    try:
        call("convert", file, converted, options, without_progress(), output)
    except SimulationError as error:
        problem = output.last("error")
        raise SimulationError(describe(problem) if problem else str(error), error.code, error.folder, error.error_code) from None
    warn(Message.of(event, describe(event)) for event in output.all("warning"))
    return converted


def _readable_folder(folder: Path, texts: Path, pattern: str | None) -> Path:
    options = {"python": sys.executable or None, "working_copy": True, "replace": True, "progress": None}
    shown, output = without_progress(), Output()
    try:
        call("convert", folder, texts, {**options, "pattern": pattern}, shown, output)
    finally:
        warn(Message.of(event, event["text"]) for event in output.all("warning"))
    if not output.text:
        return folder
    shown.say(output.text.rstrip())
    return texts
