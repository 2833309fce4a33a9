"""The labels and scores that scikit-learn's ``predict`` and ``score`` methods return, for a trained model."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from itertools import compress
from typing import TYPE_CHECKING, Any

from .._frames import cell_text, column_of, columns_of, has_names, is_missing
from .._messages import warn
from .files import ModelFiles
from .prediction import predict, true_labels
from .tables import NUMBER, column_rules

if TYPE_CHECKING:
    from numpy.typing import NDArray

#: The spellings of false and true that the programs accept, in the form of ``to_spelling``.
BOOLEANS: dict[float | str, bool] = {0: False, "false": False, "f": False, "no": False, "n": False}
BOOLEANS.update({1: True, "true": True, "t": True, "yes": True, "y": True})


def labels(description: Mapping[str, Any]) -> list[str] | None:
    """A classifier's labels in the order of its outputs, or ``None`` for any other model."""
    label = description.get("data", {}).get("label", {})
    if "classes" in label:
        return list(label["classes"])
    return [label.get("negative", f"not {label['positive']}"), label["positive"]] if "positive" in label else None


def most_probable(classes: NDArray[Any], probabilities: NDArray[Any]) -> NDArray[Any]:
    """The label of each row of ``probabilities``. A row of NaN, whose text or vector is unusable, gets ``None``."""
    import numpy

    best: NDArray[Any] = classes[probabilities.argmax(axis=1)]
    is_unanswered = numpy.isnan(probabilities).any(axis=1)
    if is_unanswered.any():
        best = best.astype(object)
        best[is_unanswered] = None
    return best


def score(files: ModelFiles, table: Any, y: Any, classes: NDArray[Any] | None, options: dict[str, Any]) -> float:
    """The accuracy of a model that has ``classes``, and otherwise its R squared. ``options`` are those of ``predict``."""
    import numpy

    label = files.description["data"].get("label")
    if not label:
        raise ValueError("this model predicts no label, so it has no accuracy or R squared: use evaluate()")
    if "targets" in label:
        raise ValueError("this model has several targets, so it has no single accuracy: compare() scores each task")
    if "duration" in label:
        raise ValueError("accuracy ignores censoring: evaluate() gives the concordance of a time-to-event model")
    answers = predict(files, table, options)
    answers = answers[:, 0] if answers.shape[1] == 1 else answers
    is_from_file = y is None and isinstance(table, (str, os.PathLike))
    truth = targets(table, true_labels(files, table, options) if is_from_file else y, label["column"], len(answers))
    if not is_from_file:
        truth = decode_targets(files, truth, options)
    is_answered = ~numpy.asarray(numpy.isnan(answers.reshape(len(answers), -1)).any(axis=1))
    if not is_answered.any():
        raise ValueError("no row has a usable text or vector, so there is nothing to score")
    if not is_answered.all():
        warn([f"the score leaves out {(~is_answered).sum()} of {len(truth)} rows, which have no prediction"])
        truth, answers = list(compress(truth, is_answered)), answers[is_answered]
    if classes is None:
        return r_squared(truth, answers)
    best = answers.argmax(axis=1) if answers.ndim == 2 else (answers > 0.5).astype(int)
    if "positive" in label and "negative" not in label:
        truth = [classes.item(int(_find_label(value, [label["positive"]]) is not None)) for value in truth]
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


def decode_targets(files: ModelFiles, truth: Sequence[Any], options: Mapping[str, Any]) -> list[Any]:
    """Replaces the codes among the true values, as the program reads them. Raises if it reads one as missing."""
    name = files.description["data"]["label"]["column"]
    known = set() if name in column_rules(files.description) else set(labels(files.description) or ())
    texts = [text for text in dict.fromkeys(map(cell_text, truth)) if text not in known]
    rules = {key: options.get(key) for key in ("missing", "card")}
    plain = {"delimiter": ",", "decimal": ".", "lines_above": 0}
    decoded = {}
    for text, read in zip(texts, true_labels(files, {name: texts}, {**rules, **plain}) if texts else []):
        if not read:
            raise ValueError(f"{name!r} has missing values, written as {text}: leave out the rows without a target")
        if read != text:
            decoded[text] = read
    return [decoded.get(cell_text(value), value) for value in truth]


def to_spelling(label: Any) -> float | str:
    """A label in the form in which the programs compare it: as a number, or without regard to case and blanks."""
    text = " ".join(cell_text(label).split()).casefold()
    return float(text) if NUMBER.fullmatch(text) else text


def _find_label(value: Any, known: Sequence[Any]) -> Any:
    """The one label of which ``value`` is a spelling, or ``None``. Labels that are all booleans match any word for them."""
    spelling = to_spelling(value)
    found = [label for label in known if to_spelling(label) == spelling]
    meanings = [BOOLEANS.get(to_spelling(label)) for label in known]
    if not found and meanings in ([True], [False, True], [True, False]):
        found = [label for label, meaning in zip(known, meanings) if meaning == BOOLEANS.get(spelling)]
    return found[0] if len(found) == 1 else None


def accuracy(truth: Sequence[Any], predicted: NDArray[Any], classes: NDArray[Any]) -> float:
    """The share of correct labels. A model from a file has texts as labels, so ``1`` also matches ``"1"``."""
    known = classes.tolist()
    by_text = {cell_text(label): label for label in known}
    others = {text: _find_label(text, known) for text in {cell_text(value).strip() for value in truth} - set(by_text)}
    by_text.update({text: label for text, label in others.items() if label is not None})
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
