"""Compares models on the texts that ``tune`` accepts."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._texts import texts_file
from .federation import _command
from .federation._evaluation import comparison_frame, finished_models, model_name

if TYPE_CHECKING:
    import pandas


def evaluate(
    texts: Any, models: Any, *, epsilon: float | None = 1.0, progress: bool = True, **options: Any
) -> pandas.DataFrame:
    """Scores models on the same records in a simulated federation, and returns one row for each model.

    The result is that of ``Federation.evaluate``. If a model was trained on these texts, all models are scored on the
    records that its job held out.

    Args:
        texts: A table file, a folder of documents or pictures, a data frame, or a list of dictionaries or of texts.
        models: A list of language models on the Hugging Face hub, folders, and results of ``tune``.
        epsilon: The simulated epsilon of all evaluations together. ``None`` gives exact results.
        progress: Whether to show the notes on which records and columns are read. Warnings are always shown.
        options: Those of ``tributary evaluate``, such as ``site``, ``target``, ``prompt``, ``person`` and ``holdout``.

    Raises:
        FederationError: If a model cannot be evaluated on the texts.
    """
    models = finished_models(models)
    fixed = {"model": [model_name(model) for model in models], "epsilon": "none" if epsilon is None else epsilon}
    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        source = {"data": texts_file(texts, Path(folder), options.get("pattern")), "json": True}
        output = _command.run("evaluate", {**options, **fixed, **source}, echo=progress)
    return comparison_frame(output.json(), models)
