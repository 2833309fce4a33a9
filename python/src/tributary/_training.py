"""The steps that ``fit``, ``tune``, the estimators and local jobs share: drafting a job, and showing what was decided."""

from __future__ import annotations

import csv
import json
import os
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from ._frames import cell_text, columns_of
from ._messages import Message, as_argument, warn
from ._program import Output, call
from ._progress import Display, without_progress
from ._settings import as_options

CLASS_WEIGHTS = "data.label.class_weights"
#: The estimators' warning for a simulated model that is trained with differential privacy.
SIMULATED_NOISE = (
    "This is a simulation: its noise is derived from a seed and protects nobody. The model shows the accuracy to "
    "expect at this epsilon, and is as sensitive as the table."
)


def draft(
    table: Path,
    folder: Path,
    epsilon: float | None,
    options: Mapping[str, Any],
    settings: Mapping[str, Any],
    output: Output | None = None,
) -> list[dict[str, Any]]:
    """Lets ``tributary new`` write ``job.toml`` and ``scenario.toml`` into a folder, and returns its decisions."""
    fixed = {"epsilon": "none" if epsilon is None else epsilon, "replace": True, "progress": None}
    # The command's messages are not shown, because the decisions and the run repeat them.
    call("new", table, folder, {**options, **fixed, **as_options(settings)}, without_progress(notes=False), output)
    return read_decisions(folder)


def codes_file(codes: Any, folder: Path) -> Path | None:
    """The file of a public list of codes: the one that the caller names, or one in ``folder`` for a table or titles by code."""
    if codes is None:
        return None
    if isinstance(codes, (str, os.PathLike)):
        return Path(codes).expanduser().absolute()
    if isinstance(codes, Mapping) and all(isinstance(title, str) for title in codes.values()):
        codes = {"code": list(codes), "title": list(codes.values())}
    columns, path = columns_of(codes, with_index=False), folder / "codes.csv"
    folder.mkdir(parents=True, exist_ok=True)
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerows([[column.name for column in columns], *zip(*(map(cell_text, column.values) for column in columns))])
    return path


def read_decisions(folder: Path) -> list[dict[str, Any]]:
    """The decisions that ``tributary new`` has written into a folder."""
    decisions: list[dict[str, Any]] = json.loads((folder / "decisions.json").read_text(encoding="utf-8"))
    return decisions


def show_decisions(decisions: Sequence[Mapping[str, Any]], verbose: bool = False) -> tuple[dict[str, Any], ...]:
    """Prints decisions, issues as warnings those that may make the model wrong, and returns all with Python's arguments.

    The decision about privacy is left to the summary that follows the training.
    """
    spelled = tuple({**each, "option": each["option"] and as_argument(each["option"])} for each in decisions)
    # Of several decisions with one reason, only the first has a summary, which names the others' columns.
    summaries = [each.pop("summary", each["text"]) for each in spelled]
    texts = [each["text"] for each in spelled]
    for decision, shown in zip(spelled, texts if verbose else summaries):
        if shown is None:
            continue
        text = shown + (f" [{decision['option']}]" if decision["option"] else "")
        if decision["warning"]:
            warn([Message.of({"code": decision["topic"]}, text)])
        elif decision["topic"] != "privacy":
            Display().say(text)
    return spelled


def balanced_weights(labels: Iterable[Any]) -> dict[str, float]:
    """Class weights that are inversely proportional to how often each label occurs."""
    counts = Counter(text for text in (cell_text(label).strip() for label in labels) if text)
    return {text: sum(counts.values()) / (len(counts) * count) for text, count in counts.items()}
