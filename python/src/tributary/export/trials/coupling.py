"""Refuses a loss that couples records, because a job computes and clips the gradient of each record on its own."""

from __future__ import annotations

import math
import warnings
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode

from .. import check, refusals
from ..objective import RECORDS, Objective, Score
from ..refusals import Place
from ..state import unchanged
from ..substitutes import FixedDraws
from ..trace import training

#: Functions that relate the records of a batch to each other, if they reduce over them.
STATISTICS = ("var", "std", "cov", "corrcoef", "median", "matmul", "mm", "einsum", "logsumexp", "max", "min", "amax")
#: The least cosine between a batch's gradient and the sum of its records' gradients, for a loss that only pools sums.
MIN_COSINE = 0.5
SUMMED = "PyTorch sums the loss over a batch, and a node takes the mean"
WEIGHTED = "PyTorch divides a weighted loss by the weights of a batch's labels, and a node by the harmonic mean of the class weights"
POOLED = "PyTorch computes this loss over a whole batch, and a node for each record alone"


class Call(NamedTuple):
    """A differentiable intermediate result."""

    name: str
    elements: int
    #: The sum of the absolute values for each position of the first dimension.
    sums: Tensor
    place: Place


@dataclass(frozen=True)
class Pass:
    """The result of running a module and its loss on some records, with fixed random numbers."""

    output: Any
    loss: Tensor
    gradients: Sequence[Tensor | None]
    draws: FixedDraws

    def flat_gradient(self) -> Tensor:
        parts = [gradient.reshape(-1) for gradient in self.gradients if gradient is not None]
        return torch.cat(parts) if parts else torch.zeros(1)


@dataclass(frozen=True)
class Batches:
    """What PyTorch does with several records at once."""

    are_accepted: bool = True
    #: How its loss then differs from the mean of the records' losses.
    difference: str | None = None


def run(
    objective: Objective, loss: Score, records: Sequence[Tensor], draws: FixedDraws | None = None, is_training: bool = False
) -> Pass:
    """Runs the module and a loss, with gradients in training. Several records need ``draws`` with the sizes of a pass over one."""
    module, draws = objective.module, draws or FixedDraws()
    with training(module, is_training), torch.enable_grad():
        with draws:
            output = objective.call(records)
            value = objective.score(loss, output, records)
        trained = [parameter for parameter in module.parameters() if parameter.requires_grad]
        gradients = torch.autograd.grad(value, trained, allow_unused=True) if is_training and value.requires_grad else [None] * len(trained)
    return Pass(output, value.detach(), [None if each is None else each.to_dense() for each in gradients], draws)


def compare_with_batch(objective: Objective, loss: Score) -> Batches:
    """Compares a training batch with its records alone, and refuses a loss that does more than pool their sums."""
    # A layer that starts at zero gives all records the same output, which hides a coupling until it has been trained.
    zeros = [each.data for each in objective.module.parameters() if each.requires_grad and each.dim() > 1 and not each.any()]
    generator = torch.Generator().manual_seed(1)
    try:
        for weights in zeros:
            weights.copy_(torch.randn(weights.shape, generator=generator) / math.sqrt(math.prod(weights.shape[1:]) or 1))
        return _compare(objective, loss)
    finally:
        for weights in zeros:
            weights.zero_()


def _compare(objective: Objective, loss: Score) -> Batches:
    records = objective.made_up()
    singles = [[value[row : row + 1] for value in records] for row in range(RECORDS)]

    def first_pass(records: Sequence[Tensor], sizes: list[int] | None = None) -> Pass:
        with unchanged(objective.module), warnings.catch_warnings():
            warnings.simplefilter("ignore")
            return run(objective, loss, records, FixedDraws(len(records[0]), sizes), is_training=True)

    def calls(records: Sequence[Tensor]) -> list[Call]:
        module, draws = objective.module, FixedDraws(len(records[0]), alone[0].draws.sizes)
        with unchanged(module), training(module, True), torch.enable_grad(), draws, _Watch(module) as watch:
            objective.score(loss, objective.call(records), records)
        return list(watch.calls)

    alone = [first_pass(record) for record in singles]
    try:
        batch = first_pass(records, alone[0].draws.sizes)
    except Exception:  # noqa: BLE001
        # Code that takes one record at a time cannot couple any.
        return Batches(are_accepted=False)
    losses, gradient = sum(each.loss for each in alone), torch.stack([each.flat_gradient() for each in alone]).sum(0)
    together = batch.flat_gradient()
    scale = together.abs().max().clamp(min=1e-30)
    for divisor in (RECORDS, 1):
        has_same_loss = check.difference(batch.loss, torch.as_tensor(losses / divisor)) <= check.ROUNDING
        if has_same_loss and check.difference(together / scale, gradient / divisor / scale) <= 10 * check.ROUNDING:
            return Batches(difference=WEIGHTED if batch.draws.has_class_weights else SUMMED if divisor == 1 else None)
    reason, place = _first_coupling(calls(records), [calls(record) for record in singles])
    if not reason and not (together.shape == gradient.shape and torch.cosine_similarity(together, gradient, 0) > MIN_COSINE):
        reason = "a record alone does not have the gradient that it has in a batch"
    if reason:
        raise place.error(
            f"the loss couples the records of a batch: {reason}. Each record's gradient is clipped on its own, so a loss "
            "cannot compare records, as contrastive, ranking and Cox losses do. Reduce only over a record's own "
            "dimensions, and give the output and the target the same shape"
        )
    return Batches(difference=POOLED)


def _first_coupling(batch: list[Call], alone: Sequence[list[Call]]) -> tuple[str, Place]:
    """Returns the first intermediate result that shows a coupling, or no reason."""
    for (name, elements, sums, place), *singles in zip(batch, *alone):
        if any(single.name != name for single in singles):
            break
        own = singles[0]
        if elements > RECORDS * own.elements:
            return f"{name} gives a value for each pair of records", place
        if elements == RECORDS * own.elements:
            separate = torch.cat([single.sums for single in singles])
            # Unless the records are along the first dimension, only the totals correspond.
            pair = (separate, sums) if len(sums) == len(separate) == RECORDS else (separate.sum(), sums.sum())
            if check.difference(*pair) > check.ROUNDING:
                return f"a record's result of {name} depends on the other records", place
        elif name in STATISTICS and check.difference(own.sums, sums) > check.ROUNDING:
            return f"{name} is taken over the records", place
    return "", Place()


class _Watch(TorchFunctionMode):  # type: ignore[misc]
    """Records the calls of a pass."""

    def __init__(self, module: torch.nn.Module) -> None:
        super().__init__()
        self.calls: list[Call] = []
        self._module = module

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        made = func(*args, **(kwargs or {}))
        first = made[0] if isinstance(made, tuple) and made else made
        if isinstance(first, Tensor) and first.requires_grad and first.numel():
            name = getattr(func, "__name__", "a call").strip("_")
            sums = first.detach().abs().reshape(len(first) if first.dim() else 1, -1).sum(1)
            self.calls.append(Call(name, first.numel(), sums, refusals.of_call(self._module)))
        return made
