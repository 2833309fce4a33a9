"""Names the outputs of a model with several targets, and turns their probabilities into each target's answer."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from . import scores

if TYPE_CHECKING:
    import pandas
    from numpy.typing import NDArray


def targets_of(description: Mapping[str, Any]) -> list[dict[str, Any]]:
    """A model's targets, or none if it has a single label."""
    return list(description.get("data", {}).get("label", {}).get("targets", []))


def probabilities(description: Mapping[str, Any], rows: NDArray[Any]) -> pandas.DataFrame:
    """The outputs by name: a yes-or-no target's column, or ``COLUMN=VALUE`` for a class or a code."""
    try:
        import pandas
    except ImportError:
        raise ImportError("the predictions of several targets are a data frame: run pip install pandas") from None

    return pandas.DataFrame(rows, columns=[name for target in targets_of(description) for name in _output_names(target)])


def answers(description: Mapping[str, Any], outputs: pandas.DataFrame) -> pandas.DataFrame:
    """A column for each target: its most probable label, or the list of the codes whose probability is at least one half."""
    import numpy
    import pandas

    columns: dict[str, Any] = {}
    for target in targets_of(description):
        own = outputs[_output_names(target)].to_numpy()
        labels = scores.labels({"data": {"label": target}})
        if labels is None:
            codes = numpy.array(target["codes"])
            columns[target["column"]] = [None if numpy.isnan(row).any() else codes[row >= 0.5].tolist() for row in own]
        else:
            both = own if "classes" in target else numpy.hstack([1 - own, own])
            columns[target["column"]] = scores.most_probable(numpy.array(labels), both)
    return pandas.DataFrame(columns)


def _output_names(target: Mapping[str, Any]) -> list[str]:
    values = target.get("classes") or target.get("codes")
    return [f"{target['column']}={value}" for value in values] if values else [target["column"]]
