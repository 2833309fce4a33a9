"""Compares pretrained and trained models on the same records, through the command ``tributary evaluate``."""

from __future__ import annotations

import itertools
import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from ._tables import TEXT, frame
from .jobs import Job
from .trained import TrainedModel

if TYPE_CHECKING:
    import pandas

#: The suffix of a metric's column for each part of its interval.
SUFFIXES = {"value": "", "low": "_low", "high": "_high"}


def finished_models(models: Any) -> list[Any]:
    """The models as a list, with each job replaced by its model once it is done."""
    listed = list(models) if isinstance(models, Sequence) and not isinstance(models, str) else [models]
    if not listed:
        raise ValueError("models is empty: list at least one model")
    return [model.wait() if isinstance(model, Job) else model for model in listed]


def model_name(model: Any) -> str:
    """The name by which the command finds a model: a job's identifier, a folder, or a name on the hub."""
    if isinstance(model, (str, os.PathLike)):
        return os.path.expanduser(os.fsdecode(model))
    raise TypeError(
        f"a model must be a name on the Hugging Face hub, a folder, a job or a trained model, not {type(model).__name__}"
    )


def comparison_frame(data: Mapping[str, Any], models: Sequence[Any]) -> pandas.DataFrame:
    """One row for each model. ``attrs`` has the ``epsilon`` and the ``warnings``."""
    columns = {"model": TEXT, "records": "float64"}
    rows = []
    for model, result in zip(models, data["models"]):
        row = {"model": model.job if isinstance(model, TrainedModel) else result["model"], "records": result["records"]}
        for metric in result["metrics"]:
            intervals = {metric["name"]: metric["interval"], f"{metric['name']}_difference": metric["difference"]}
            for (name, interval), (part, suffix) in itertools.product(intervals.items(), SUFFIXES.items()):
                columns[name + suffix] = "float64"
                row[name + suffix] = interval[part] if interval else None
        rows.append(row)
    table = frame(rows, columns)
    table.attrs.update(epsilon=data["epsilon"], warnings=data["warnings"])
    return table
