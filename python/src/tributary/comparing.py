"""Compares versions of a model on one agency's records."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._messages import warn
from ._models.verbs import ModelVerbs
from ._program import call
from ._progress import without_progress
from ._scenario import AnyPath
from .model import load_model

if TYPE_CHECKING:
    from ._models.tables import Table


def compare(versions: Sequence[ModelVerbs | AnyPath], test: Table, **more: Any) -> dict[str, Any]:
    """Compares versions of a model with the first of them, on this machine and without privacy budget.

    The result's ``scores`` has a line for each ``metric`` and ``version``, with the ``score``, its ``difference`` from the first
    version's, the 95 % ``interval`` of that difference, and a ``verdict``. ``pandas.DataFrame(result["scores"])`` shows them.

    Args:
        versions: At least two models, or their folders. They may read different columns.
        test: The records to score, on which no version may have trained.
        more: Other options of ``tributary model compare``, such as ``accuracy=0.9`` for the thresholds of review.

    Raises:
        ValueError: If there are fewer than two versions.
        SimulationError: If the versions predict different things.
    """
    if isinstance(versions, str) or not isinstance(versions, Sequence) or len(versions) < 2:
        raise ValueError("versions must be a list of at least two models; model.compare() compares one with training alone")
    models = [one if isinstance(one, ModelVerbs) else load_model(one) for one in versions]
    with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
        table = models[0]._to_file(test, Path(folder), more)
        options = {**more, "test": table, "format": "json", "progress": None}
        output = call("model compare", [model._stored.file() for model in models], None, options, without_progress())
    warn(output.warnings)
    return dict(json.loads(output.text))
