"""Finds metrics and losses that are no mean over records, such as F1, because a job averages each record's own value."""

from __future__ import annotations

import functools
import math
from collections.abc import Collection, Mapping, Sequence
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
from .thresholds import approach, find_thresholds, place_targets

#: The number of made-up batches. In a single small one, a ratio often equals the mean by chance.
TRIALS = 18
#: The trials take turns with logits, probabilities and outputs near the targets.
KINDS_OF_OUTPUT = 3

NO_MEAN = (
    "the metric {name!r} of a batch is not the mean of its records' values, and a job can only average over records. F1, recall, "
    "AUC, a sum and a root of a mean are such metrics. Pass their parts as metrics, such as the true positives or the squared error, or "
    "compute the metric from the trained module's outputs"
)


class MeanTrials:
    """Compares a function's value for a batch with its values for the records, on made-up outputs and targets."""

    def __init__(self, objective: Objective, alone: Sequence[coupling.Pass], ignored: Collection[int]) -> None:
        """``alone`` are the evaluations of ``Objective.made_up``'s records. A job skips the ``ignored`` classes itself."""
        self._objective, self._alone, self._ignored = objective, alone, ignored

    def check_metrics(self, metrics: Mapping[str, Score]) -> None:
        whole = [name for name, metric in metrics.items() if not (self._is_mean(metric) and self._is_mean_at_thresholds(metric))]
        if whole:
            error = ExportError(NO_MEAN.format(name=whole[0]))
            error.whole_metrics = tuple(whole)
            raise error

    def has_masked_mean(self, loss: Score) -> bool:
        """Whether a loss stops being a mean over records once some targets meet one of its conditions."""
        return not self._is_mean_at_thresholds(loss) and self._is_mean(loss)

    def _is_mean(self, score: Score) -> bool:
        return all(self._holds(score, self._objective.made_up(seed), seed) for seed in range(TRIALS))

    def _is_mean_at_thresholds(self, score: Score) -> bool:
        thresholds = find_thresholds(self._objective, score, self._batch) if self._batch is not None else []
        return all(
            self._holds(score, records, seed)
            for threshold in thresholds
            if threshold not in self._ignored
            for seed in range(KINDS_OF_OUTPUT)
            for records in place_targets(self._objective, self._objective.made_up(seed), threshold)
        )

    @functools.cached_property
    def _batch(self) -> Any:
        """The output for all made-up records, or ``None`` if the module takes one record at a time."""
        objective = self._objective
        try:
            with unchanged(objective.module):
                draws = FixedDraws(RECORDS, self._alone[0].draws.sizes)
                return coupling.run(objective, lambda *_: torch.zeros(()), objective.made_up(), draws).output
        except Exception:  # noqa: BLE001
            return None

    def _holds(self, score: Score, records: Sequence[Tensor], seed: int) -> bool:
        """Whether one trial is consistent with a mean. It says nothing if the function rejects its numbers."""
        if self._batch is None:
            return True
        inputs = [records, *([value[row : row + 1] for value in records] for row in range(RECORDS))]
        values = []
        for output, columns in zip(self._vary_outputs(records[-1], seed), inputs):
            try:
                with torch.no_grad(), FixedDraws(len(columns[0])):
                    values.append(float(self._objective.score(score, output, columns)))
            except Exception:  # noqa: BLE001
                return True
        return not all(map(math.isfinite, values)) or _is_close(values[0], sum(values[1:]) / RECORDS)

    def _vary_outputs(self, target: Tensor, seed: int) -> list[Any]:
        """Returns the outputs of the batch and of each record, with the same random numbers in place of the module's.

        An untrained module often predicts one class for all records, or numbers far from the targets.
        """
        generator = torch.Generator().manual_seed(seed)
        leaves, structures = zip(*(pytree.tree_flatten(output) for output in (self._batch, *(each.output for each in self._alone))))
        for at, (together, *own) in enumerate(zip(*leaves)):
            if _holds_rows(together, own):
                uniform = torch.rand(RECORDS, own[0].numel(), generator=generator)
                numbers = (uniform.logit(1e-3), uniform, approach(uniform.logit(1e-3), target))[seed % KINDS_OF_OUTPUT]
                for of_output, part in zip(leaves, (numbers, *numbers)):
                    of_output[at] = part.reshape(of_output[at].shape)
        return [pytree.tree_unflatten(*each) for each in zip(leaves, structures)]


def _holds_rows(together: Any, own: Sequence[Any]) -> bool:
    """Whether a batch's tensor consists of its records' tensors of floats, in their order."""
    if not all(isinstance(each, Tensor) and each.is_floating_point() and each.numel() for each in (together, *own)):
        return False
    return check.difference(together.reshape(-1), torch.cat([each.reshape(-1) for each in own])) <= 10 * check.ROUNDING


def _is_close(left: float, right: float) -> bool:
    return math.isclose(left, right, rel_tol=10 * check.ROUNDING, abs_tol=check.ROUNDING)
