"""The accuracy of a module whose target is a class label, as a metric that a job's graph can compute."""

from __future__ import annotations

import functools
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional

from ..export.objective import Objective, Score, prediction_of
from ..export.state import unchanged

#: The default ``ignore_index`` of PyTorch's losses.
IGNORED_CLASS = -100


def find_accuracy(objective: Objective, loss: Any, low: float, high: float) -> Score | None:
    """Returns the accuracy, if the objective's only target is a class label that lies between ``low`` and ``high``.

    ``loss`` is the user's own, or ``None``. It tells whether a single output is a logit or a probability.
    """
    *_, target = objective.columns.values()
    if len(objective.columns) != objective.input_count + 1 or target.numel() != 1:
        return None
    with unchanged(objective.module), torch.no_grad():
        objective.module.eval()
        outputs = prediction_of(objective.call(list(objective.columns.values())), objective.prediction).numel()
    if outputs > 1:
        is_class = not target.is_floating_point() and high >= 1
        ignored = getattr(loss, "ignore_index", IGNORED_CLASS)
        return functools.partial(_class_accuracy, ignored=ignored) if is_class and (outputs > high or ignored == high) else None
    if (low, high) != (0, 1):
        return None
    if isinstance(loss, nn.BCELoss) or loss is functional.binary_cross_entropy:
        return functools.partial(_binary_accuracy, threshold=0.5)
    has_logit = isinstance(loss, nn.BCEWithLogitsLoss) or loss is functional.binary_cross_entropy_with_logits
    if has_logit or (loss is None and not target.is_floating_point()):
        return functools.partial(_binary_accuracy, threshold=0.0)
    return None


def as_one_number(metric: Score) -> Score:
    """Returns the accuracy of ``find_accuracy`` as a mean without the ignored records, and any other metric as it is."""
    is_accuracy = isinstance(metric, functools.partial) and metric.func in (_class_accuracy, _binary_accuracy)
    return (lambda output, target: metric(output.cpu(), target).nanmean()) if is_accuracy else metric


def _class_accuracy(output: Tensor, target: Tensor, *, ignored: int) -> Tensor:
    """Like ``output.argmax(1) == target``, for which a graph has no step. Of equal scores, the first class wins."""
    scores, label = output.reshape(output.shape[0], -1), target.reshape(-1).float()
    count = scores.shape[1]
    is_best = (scores >= scores.amax(1, keepdim=True)).float()
    first_best = count - (is_best * (count - torch.arange(count, dtype=torch.float32))).amax(1)
    is_correct = (first_best == label).float()
    # NaN leaves a record out of the mean. Without the test for NaN, the export would turn an ignored record's result into 0.
    return is_correct * (label != ignored).float() / ((1 - label.isnan().float()) * (label != ignored).float())


def _binary_accuracy(output: Tensor, target: Tensor, *, threshold: float) -> Tensor:
    return ((output.reshape(-1) > threshold).float() == (target.reshape(-1).float() > 0.5).float()).float()
