"""The scores that scikit-learn's ``score`` methods return, for a trained model."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from ._frames import cell_text, column_of, columns_of, has_names, is_missing
from ._messages import warn

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from .model import Model


def labels(model: Model) -> list[str] | None:
    """A classifier's labels in the order of its outputs, or ``None`` for a model that predicts a number."""
    label = model.description["data"]["label"]
    if "classes" in label:
        return list(label["classes"])
    return [label["negative"], label["positive"]] if "positive" in label else None


def score(model: Model, table: Any, y: Any, classes: NDArray[Any] | None, options: dict[str, Any]) -> float:
    """The accuracy of a model that has ``classes``, and otherwise its R squared. ``options`` are those of ``predict``."""
    label = model.description["data"]["label"]
    if "duration" in label:
        raise ValueError("accuracy ignores censoring: the report has the concordance of a time-to-event model")
    answers = model.predict(table, **options)
    if y is None and isinstance(table, (str, os.PathLike)):
        y = model._cells(table, label["column"], options)
    truth = targets(table, y, label["column"], len(answers))
    reject_markers(truth, missing_markers(model, label["column"], options.get("missing")), label["column"])
    if classes is None:
        return r_squared(truth, answers)
    best = answers.argmax(axis=1) if answers.ndim == 2 else (answers > 0.5).astype(int)
    return accuracy(truth, classes[best], classes)


def targets(table: Any, y: Any, name: str, rows: int) -> list[Any]:
    """The true value of each row: ``y``, or else the table's column ``name``."""
    if y is not None:
        values = list(column_of(name, y).values)
    else:
        found = [column for column in columns_of(table) if column.name == name] if has_names(table) else []
        if not found:
            raise ValueError(f"pass the true values as y, or a table that has the column {name!r}")
        values = list(found[0].values)
    if len(values) != rows:
        raise ValueError(f"y has {len(values)} values, and the table has {rows} rows")
    if any(is_missing(value) or (isinstance(value, str) and not value.strip()) for value in values):
        raise ValueError(f"{name!r} has missing values: leave out the rows without a target")
    return values


def missing_markers(model: Model, column: str, given: Any) -> set[str]:
    """The cells that mean a missing value in a column: those with which the model was trained, and those ``given``."""
    summary = json.loads((model._copies or {}).get("summary.json", "{}"))
    tables = summary.get("tables") or {}
    on_card = (tables.get("card") or {}).get("columns", {}).get(column, {}).get("missing", [])
    more = [] if given is None else given if isinstance(given, (list, tuple, set)) else [given]
    return {cell_text(marker) for marker in [*tables.get("missing", []), *on_card, *more]}


def reject_markers(truth: Sequence[Any], markers: set[str], name: str) -> None:
    """Raises if a true value is a marker for a missing one, also where only the number is the same, as in ``-9.0``."""
    numbers = {_number(marker) for marker in markers} - {None}
    for value in dict.fromkeys(cell_text(value).strip() for value in truth):
        if value in markers or _number(value) in numbers:
            raise ValueError(f"{name!r} has missing values, written as {value}: leave out the rows without a target")


def _number(text: str) -> float | None:
    try:
        return float(text)
    except ValueError:
        return None


def accuracy(truth: Sequence[Any], predicted: NDArray[Any], classes: NDArray[Any]) -> float:
    """The share of correct labels. A model from a file has texts as labels, so ``1`` also matches ``"1"``."""
    known = classes.tolist()
    by_text = {cell_text(label): label for label in known}
    labels = [value if value in known else by_text.get(cell_text(value).strip(), value) for value in truth]
    unknown = sorted({cell_text(label) for label in labels if label not in known})
    if unknown:
        warn([f"the model's labels are {known}, so the rows with these labels count as wrong: {unknown[:5]}"])
    return sum(bool(label == answer) for label, answer in zip(labels, predicted.tolist())) / len(labels)


def r_squared(truth: Sequence[Any], predicted: NDArray[Any]) -> float:
    """One minus the squared error, as a share of the squared error of predicting the mean."""
    import numpy

    try:
        values = numpy.asarray(truth, dtype=numpy.float64)
    except ValueError as problem:
        raise ValueError(f"the targets are not plain numbers ({problem}): pass their values as y") from None
    if not numpy.isfinite(values).all():
        raise ValueError("some targets are missing or infinite: leave out their rows")
    total = float(((values - values.mean()) ** 2).sum())
    if total == 0:
        raise ValueError("R squared needs targets that differ")
    return 1 - float(((values - predicted) ** 2).sum()) / total
