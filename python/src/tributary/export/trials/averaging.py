"""Refuses a metric that is no mean over records, such as F1, because an evaluation averages each record's own value."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.utils import _pytree as pytree

from .. import check
from ..objective import RECORDS, Objective, Score
from ..refusals import ExportError
from ..state import unchanged
from ..substitutes import FixedDraws
from . import coupling

#: The number of made-up batches. In a single small one, a ratio often equals the mean by chance.
TRIALS = 12

NO_MEAN = (
    "the metric {name!r} of a batch is not the mean of its records' values, and a job can only average over records. F1, recall, "
    "AUC, a sum and a root of a mean are such metrics. Pass their parts as metrics, such as the true positives or the squared error, or "
    "compute the metric from the trained module's outputs"
)


def check_metrics_are_means(objective: Objective, metrics: Mapping[str, Score], alone: Sequence[coupling.Pass]) -> None:
    """Compares each metric of a batch with that of its records. ``alone`` are the evaluations of ``Objective.made_up``'s records."""
    if not metrics:
        return
    try:
        with unchanged(objective.module):
            draws = FixedDraws(RECORDS, alone[0].draws.sizes)
            batch = coupling.run(objective, lambda *_: torch.zeros(()), objective.made_up(), draws).output
    except Exception:  # noqa: BLE001
        # A module that takes one record at a time has no batches.
        return
    trials = [_vary_outputs(batch, [each.output for each in alone], seed) for seed in range(TRIALS)]
    whole = []
    for name, metric in metrics.items():
        results = (_score(objective, metric, outputs, seed) for seed, outputs in enumerate(trials))
        scored = [result for result in results if result and all(map(math.isfinite, result))]
        whole += [name] * (not all(_is_close(together, total / RECORDS) for together, total in scored))
    if whole:
        error = ExportError(NO_MEAN.format(name=whole[0]))
        error.whole_metrics = tuple(whole)
        raise error


def _vary_outputs(batch: Any, singles: Sequence[Any], seed: int) -> list[Any]:
    """Returns the outputs of the batch and of each record, with the same random numbers in place of the module's.

    An untrained module often predicts one class for all records. The trials alternate between logits and probabilities.
    """
    generator = torch.Generator().manual_seed(seed)
    leaves, structures = zip(*(pytree.tree_flatten(output) for output in (batch, *singles)))
    for at, (together, *own) in enumerate(zip(*leaves)):
        if _holds_rows(together, own):
            uniform = torch.rand(RECORDS, own[0].numel(), generator=generator)
            numbers = uniform if seed % 2 else uniform.logit(1e-3)
            for of_output, part in zip(leaves, (numbers, *numbers)):
                of_output[at] = part.reshape(of_output[at].shape)
    return [pytree.tree_unflatten(*each) for each in zip(leaves, structures)]


def _holds_rows(together: Any, own: Sequence[Any]) -> bool:
    """Whether a batch's tensor consists of its records' tensors of floats, in their order."""
    if not all(isinstance(each, Tensor) and each.is_floating_point() and each.numel() for each in (together, *own)):
        return False
    return check.difference(together.reshape(-1), torch.cat([each.reshape(-1) for each in own])) <= 10 * check.ROUNDING


def _score(objective: Objective, metric: Score, outputs: Sequence[Any], seed: int) -> tuple[float, float] | None:
    """Returns the metric of a made-up batch, and the sum over its records; or ``None`` if the metric rejects these numbers."""
    records = objective.made_up(seed)
    inputs = [records, *([value[row : row + 1] for value in records] for row in range(RECORDS))]
    values = []
    for output, columns in zip(outputs, inputs):
        try:
            with torch.no_grad(), FixedDraws(len(columns[0])):
                values.append(float(objective.score(metric, output, columns)))
        except Exception:  # noqa: BLE001
            return None
    return values[0], sum(values[1:])


def _is_close(left: float, right: float) -> bool:
    return math.isclose(left, right, rel_tol=10 * check.ROUNDING, abs_tol=check.ROUNDING)
