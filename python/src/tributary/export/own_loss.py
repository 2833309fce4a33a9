"""Exports a module together with its loss and metrics, as one graph over a record's columns."""

from __future__ import annotations

import math
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import torch
from torch import Tensor, nn
from torch.utils import _pytree as pytree

from . import check
from .base import Base
from .exporter import check_module, parts_of
from .gaps import MaskedSteps
from .network import Network
from .objective import (
    RECORDS,
    Objective,
    Score,
    mean_of,
    propose_bounds,
    tensors_of,
)
from .refusals import ExportError
from .state import unchanged
from .steps import Value
from .substitutes import FixedDraws
from .trace import Program, training
from .trials import coupling
from .trials.averaging import MeanTrials
from .trials.rehearsal import check_repeatable, rehearse

#: A metric's function and its bounds.
Metric = tuple[Score, float, float]
#: What a job may hold (``proto/job-spec/src/family/graph/loss.rs``).
MAX_METRICS = 8


def exported_with_loss(
    objective: Objective,
    loss: Score | None,
    bounds: tuple[float, float] | None,
    metrics: Mapping[str, Metric],
    missing: Mapping[str, float],
    microbatch: int,
    base: Base | None,
) -> Network:
    """Returns the network of a module and its loss, after checking it against PyTorch."""
    module = objective.module
    check_module(module)
    objective, loss = objective.with_loss(loss)
    _check_options(objective, loss, bounds, metrics, missing)
    records = objective.made_up()
    each = [[value[row : row + 1] for value in records] for row in range(RECORDS)]
    check.try_once(objective, each[0], any_output=True)
    check_repeatable(objective, loss, each[0])
    with unchanged(module):
        trained = coupling.run(objective, loss, each[0], is_training=True)
    with unchanged(module):
        alone = [coupling.run(objective, loss, record) for record in each]
    batches = coupling.compare_with_batch(objective, loss)
    ignored = _ignored_classes(objective, each, alone)
    means = MeanTrials(objective, alone, ignored.values())
    means.check_metrics({name: metric[0] for name, metric in metrics.items()})
    difference = batches.difference or (coupling.POOLED if means.has_masked_mean(loss) else None)

    to, scores = MaskedSteps([tuple(value.shape) for value in each[0]], []), [loss, *(metric[0] for metric in metrics.values())]
    # Nodes switch dropout off themselves, so the steps of training usually serve for evaluation too.
    are_separate = _modes_differ(objective, trained, alone[0])
    with training(module, not are_separate):
        outputs = _add_module(to, objective, each[0], missing, base)
        results = [_add_score(to, objective, loss, outputs, alone[0].output, each[0], {})]
        results += [_add_score(to, objective, score, outputs, alone[0].output, each[0], ignored) for score in scores[1:]]
    minimised = results[0]
    if are_separate:
        with training(module, True):
            own_outputs = _add_module(to, objective, each[0], missing, base)
            minimised = _add_score(to, objective, loss, own_outputs, trained.output, each[0], {})
    steps, numbers = to.finish(outputs[0], *results, minimised)

    unread = [name for name, value in zip(objective.columns, to.inputs) if value.number not in numbers]
    if unread:
        raise ExportError(f"neither forward() nor the loss uses the column {unread[0]!r}: leave it out")
    low, high = bounds or propose_bounds(objective, loss, [result.output for result in alone])
    section: dict[str, Any] = {"value": numbers[results[0].number], "prediction": numbers[outputs[0].number]}
    section.update(min=float(low), max=float(high))
    if minimised != results[0]:
        section["training"] = numbers[minimised.number]
    if metrics:
        section["metrics"] = [
            {"name": name, "value": numbers[result.number], "min": float(metric[1]), "max": float(metric[2])}
            for (name, metric), result in zip(metrics.items(), results[1:])
        ]
    tensors, base_section = parts_of(module, steps, base)
    network = Network(list_inputs(objective), steps, tensors, microbatch=microbatch, base=base_section, loss=section)
    rehearse(objective, network, scores, records)
    ignored_labels = {name: ignored[at] for at, name in enumerate(objective.columns) if at in ignored}
    return replace(network, difference=difference, takes_batches=batches.are_accepted, ignored_labels=ignored_labels)


class PooledLossWarning(UserWarning):
    """A loss divides sums over its batch, which a job's network cannot do."""


def warn_of_pooling(network: Network) -> None:
    if network.difference == coupling.POOLED:
        problem = (
            "the loss of a batch is not the mean of its records' losses, as when it divides sums over the whole batch. A job "
            "computes the loss of each record on its own; reduce over each record's dimensions first to get the same in PyTorch"
        )
        warnings.warn(problem, PooledLossWarning, stacklevel=3)


def list_inputs(objective: Objective) -> list[dict[str, Any]]:
    """Returns the job's entries for the columns."""
    columns = enumerate(objective.columns.items())
    return [{"shape": list(value.shape), "column": name, **({"target": True} if at >= objective.input_count else {})} for at, (name, value) in columns]


def _modes_differ(objective: Objective, trained: coupling.Pass, evaluated: coupling.Pass) -> bool:
    """Whether training and evaluation differ in more than dropout."""
    left, right = ([each.loss, *objective.outputs(each.output)] for each in (trained, evaluated))
    if (trained.draws.calls, trained.draws.sizes, len(left)) != (evaluated.draws.calls, evaluated.draws.sizes, len(right)):
        return True
    return any(check.difference(*pair) > check.ROUNDING for pair in zip(left, right) if pair[0].numel())


def _ignored_classes(objective: Objective, records: Sequence[Sequence[Tensor]], passes: Sequence[coupling.Pass]) -> dict[int, int]:
    """Returns the class that the loss ignores in a target column, by the column's position."""
    ignored, targets = {}, range(objective.input_count, len(objective.columns))
    for calls in zip(*(each.draws.ignored for each in passes)):
        classes, index = torch.cat([given.reshape(-1) for given, _ in calls]), calls[0][1]
        for at in targets:
            column = torch.cat([record[at].reshape(-1) for record in records])
            # A language model's loss receives its labels shifted.
            if torch.equal(classes.long(), column.long()) or (index < 0 and len(targets) == 1 and column.dtype == torch.int64):
                ignored[at] = index
    return ignored


def _add_module(
    to: MaskedSteps, objective: Objective, record: Sequence[Tensor], missing: Mapping[str, float], base: Base | None
) -> list[Value]:
    """Adds the steps of the module in its current mode, and returns the values of ``Objective.outputs``."""
    program, count = Program(objective, record, marks_detach=True), objective.input_count
    to.masks = {}
    gaps = {value: to.map("isnan", value) for value in to.inputs if value.number in program.uses - program.handles_gaps}
    inputs = [
        to.fill(value, gaps[value], missing.get(name, 0.0)) if value in gaps else value
        for name, value in zip(objective.columns, to.inputs[:count])
    ]
    to.masks = {target: gaps[target] for target in to.inputs[count:] if target in gaps}
    made = program.add_steps(to, [*inputs, *to.inputs[count:]], base.names if base else {})
    outputs = [to.without_gaps(to.value(output)) for output in made]
    to.kept.add(outputs[0])
    return outputs


class _Scoring(nn.Module):  # type: ignore[misc]
    """A loss or metric as a module of the tensors in an output like ``output``, followed by the compared columns."""

    def __init__(self, score: Score, output: Any) -> None:
        super().__init__()
        self.loss = score
        leaves, self._structure = pytree.tree_flatten(output)
        self._others = {at: leaf for at, leaf in enumerate(leaves) if not isinstance(leaf, Tensor)}

    def forward(self, *tensors: Tensor) -> Tensor:
        rest = iter(tensors)
        leaves = [self._others[at] if at in self._others else next(rest) for at in range(self._structure.num_leaves)]
        return mean_of(self.loss(pytree.tree_unflatten(leaves, self._structure), *rest))


def _add_score(
    to: MaskedSteps,
    objective: Objective,
    score: Score,
    outputs: list[Value],
    output: Any,
    record: Sequence[Tensor],
    ignored: Mapping[int, int],
) -> Value:
    """Adds the steps of a loss or metric, which skip missing and ``ignored`` targets unless the function looks for gaps itself."""
    compared, (prediction, *outputs) = objective.compared(score), outputs
    if not isinstance(output, Tensor):
        with FixedDraws():
            output, _ = objective.scored(score, output, record)
        outputs = [prediction] if isinstance(output, Tensor) else outputs
    example = [*tensors_of(output), *(record[position] for position in compared)]
    program = Program(Objective.positional(_Scoring(score, output), example), example, True, len(outputs))
    targets = [to.inputs[position] for position in compared]
    masked = [target for at, target in enumerate(targets, len(outputs)) if at in program.uses - program.handles_gaps]
    to.masks = {}
    masks = {target: to.map("isnan", target) for target in masked}
    for target in masked:
        if target.number in ignored:
            masks[target] = to.combine("maximum", masks[target], to.combine("eq", target, ignored[target.number]))
    to.masks = masks
    if len(masked) == len(targets) == 1:
        outputs[outputs.index(prediction)] = to.mask_like(prediction, masked[0])
    result, _ = program.add_steps(to, [*outputs, *targets], {}, objective.module)
    return to.without_gaps(to.value(result))


def _check_options(
    objective: Objective,
    loss: Score,
    bounds: tuple[float, float] | None,
    metrics: Mapping[str, Metric],
    missing: Mapping[str, float],
) -> None:
    check_loss(loss)
    if len(metrics) > MAX_METRICS:
        raise ExportError(f"there are {len(metrics)} metrics: a job allows at most {MAX_METRICS}")
    for name, metric in metrics.items():
        if not (isinstance(metric, (tuple, list)) and len(metric) == 3 and callable(metric[0]) and _are_bounds(metric[1:])):
            raise ExportError(f"the metric {name!r} needs bounds: give (function, lowest value, highest value)")
    if bounds is not None and not _are_bounds(bounds):
        raise ExportError(f"loss_bounds must be a finite lowest and highest loss of a record, and not {bounds!r}")
    for name, number in missing.items():
        if name not in objective.columns or not math.isfinite(number):
            raise ExportError(f"`missing` must map columns to finite numbers, and not {name!r} to {number!r}")


def _are_bounds(bounds: Sequence[Any]) -> bool:
    return len(bounds) == 2 and bool(-math.inf < bounds[0] < bounds[1] < math.inf)


def check_loss(loss: Score) -> None:
    """Refuses a loss that is no function, or that would have to be trained."""
    if not callable(loss):
        raise TypeError(f"loss must be a function, such as torch.nn.functional.mse_loss, and not {loss!r}")
    if isinstance(loss, type):
        raise TypeError(f"loss is a class: pass {loss.__name__}()")
    if isinstance(loss, nn.Module) and any(parameter.requires_grad for parameter in loss.parameters()):
        raise ExportError("the loss has parameters of its own: put them into the module, and return them from forward()")
