"""Names the outputs of a model with several targets, and turns their probabilities into each target's answer."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from . import scores

if TYPE_CHECKING:
    import pandas
    from numpy.typing import NDArray

    from .labels import Labels


def targets_of(description: Mapping[str, Any]) -> list[dict[str, Any]]:
    """A model's targets, or none if it has a single label."""
    return list(description.get("data", {}).get("label", {}).get("targets", []))


def output_names(target: Mapping[str, Any]) -> list[str]:
    """A yes-or-no target's column, or ``COLUMN=VALUE`` for each class or code."""
    values = target.get("classes") or target.get("codes")
    return [f"{target['column']}={value}" for value in values] if values else [target["column"]]


def answers(description: Mapping[str, Any], outputs: pandas.DataFrame, labels: Labels) -> dict[str, Any]:
    """A column for each target: its most probable label, or the list of the codes whose probability is at least one half."""
    import numpy

    columns: dict[str, Any] = {}
    for target in targets_of(description):
        name, own = target["column"], outputs[output_names(target)].to_numpy()
        if "codes" in target:
            lists = (None if numpy.isnan(row).any() else labels[name][row >= 0.5].tolist() for row in own)
            columns[name] = numpy.fromiter(lists, dtype=object, count=len(own))
        else:
            columns[name] = _choose_labels(labels[name], own if "classes" in target else numpy.hstack([1 - own, own]))
    return columns


def _choose_labels(classes: NDArray[Any], probabilities: NDArray[Any]) -> Any:
    """The most probable labels. If a row has none, booleans and integers get the nullable type of pandas, and floats NaN."""
    import pandas

    best = scores.most_probable(classes, probabilities)
    if best.dtype == classes.dtype or classes.dtype.kind not in "biuf":
        return best
    return best.astype(classes.dtype) if classes.dtype.kind == "f" else pandas.array(best, dtype=pandas.array(classes).dtype)
