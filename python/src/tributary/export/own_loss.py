"""Exports a module together with its loss and metrics, as one graph over a record's columns."""

from __future__ import annotations

import math
import pickle
import random
import warnings
from collections.abc import Mapping, Sequence
from typing import Any

import numpy
import torch
from torch import Tensor, nn
from torch.utils import _pytree as pytree

from . import check, coupling
from .base import Base
from .exporter import check_module, parts_of
from .gaps import MaskedSteps
from .interpreter import values
from .network import Network
from .objective import (
    RECORDS,
    Objective,
    Score,
    default_loss,
    mean_of,
    propose_bounds,
    tensors_of,
)
from .refusals import ExportError, Place
from .steps import Value
from .trace import Program

#: A metric's function and its bounds.
Metric = tuple[Score, float, float]
#: What a job may hold (``proto/job/src/family/graph/loss.rs``).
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
    module, count, examples = objective.module, objective.input_count, list(objective.columns.values())
    target = examples[count if count < len(examples) else 0]
    loss = loss or default_loss(float(target.min()), float(target.max()))
    _check_options(objective, loss, bounds, metrics, missing)
    check_module(module)
    records = objective.made_up()
    each = [[value[row : row + 1] for value in records] for row in range(RECORDS)]
    states = _states_of_other_generators()
    check.try_once(module, each[0][:count], any_output=True)
    alone = [coupling.run(objective, loss, record) for record in each]
    if states != _states_of_other_generators():
        warnings.warn(
            "the module or its loss draws random numbers with Python or NumPy. The job repeats one such draw for every record "
            "and round: use torch.rand and torch.where instead",
            stacklevel=3,
        )
    coupling.check_records_are_separate(objective, loss, alone)

    to = MaskedSteps([tuple(value.shape) for value in each[0]], [])
    program = Program(module, tuple(each[0][:count]), marks_detach=True)
    inputs = [
        value if number in program.handles_gaps else to.fill(value, to.map("isnan", value), missing.get(name, 0.0))
        for number, (name, value) in enumerate(zip(objective.columns, to.inputs[:count]))
    ]
    outputs = [to.value(output) for output in program.add_steps(to, inputs, base.names if base else {})]
    to.kept.add(outputs[0])
    scores = [loss, *(metric[0] for metric in metrics.values())]
    results = [_add_score(to, objective, score, outputs, alone[0].output, each[0]) for score in scores]
    steps, numbers = to.finish(outputs[0], *results)

    entries: list[dict[str, Any]] = [
        {"shape": list(value.shape), "column": name, **({"target": True} if value.number >= count else {})}
        for name, value in zip(objective.columns, to.inputs)
    ]
    unread = [name for name, value in zip(objective.columns, to.inputs) if value.number not in numbers]
    if unread:
        raise ExportError(f"neither forward() nor the loss uses the column {unread[0]!r}: leave it out")
    low, high = bounds or propose_bounds(objective, loss, [result.output for result in alone])
    section: dict[str, Any] = {"value": numbers[results[0].number], "prediction": numbers[outputs[0].number]}
    section.update(min=float(low), max=float(high))
    if metrics:
        section["metrics"] = [
            {"name": name, "value": numbers[result.number], "min": float(metric[1]), "max": float(metric[2])}
            for (name, metric), result in zip(metrics.items(), results[1:])
        ]
    tensors, base_section = parts_of(module, steps, base)
    network = Network(entries, steps, tensors, microbatch=microbatch, base=base_section, loss=section)
    _compare(objective, network, scores, each[0], alone[0])
    return network


def _states_of_other_generators() -> bytes:
    """The states of Python's and NumPy's global random generators, whose draws a trace records as constants."""
    return pickle.dumps((random.getstate(), numpy.random.get_state()))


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
    to: MaskedSteps, objective: Objective, score: Score, outputs: list[Value], output: Any, record: Sequence[Tensor]
) -> Value:
    """Adds the steps of a loss or metric, which skip missing targets unless the function looks for them itself."""
    compared = objective.compared(score)
    example = [*tensors_of(output), *(record[position] for position in compared)]
    program = Program(_Scoring(score, output), tuple(value.detach().clone() for value in example), True, len(outputs))
    targets = [to.inputs[position] for position in compared]
    masked = [target for at, target in enumerate(targets, len(outputs)) if at in program.uses - program.handles_gaps]
    to.masks = {}
    to.masks = {target: to.map("isnan", target) for target in masked}
    prediction = to.mask_like(outputs[0], masked[0]) if len(masked) == len(targets) == 1 else outputs[0]
    (result,) = program.add_steps(to, [prediction, *outputs[1:], *targets], {}, objective.module)
    return to.without_gaps(to.value(result))


def _compare(
    objective: Objective, network: Network, scores: Sequence[Score], record: Sequence[Tensor], own: coupling.Pass
) -> None:
    """Refuses a graph whose prediction, loss, metrics or gradient differ from PyTorch's."""
    module, section = objective.module, network.loss or {}
    trained = {name: parameter for name, parameter in module.named_parameters() if parameter.requires_grad}
    loss_steps = network.steps[: section["value"] - len(network.inputs) + 1]
    if not own.draws and any(step["op"] == "random" for step in loss_steps):
        raise ExportError(
            "forward() draws random numbers only in training, so an evaluation would measure another loss: random masks "
            "must be drawn in both modes"
        )
    for name, gradient in zip(trained, own.gradients):
        if gradient is None:
            raise ExportError(f"the loss has no gradient for the parameter {name}: remove detach() and no_grad(), or drop it")
    with torch.enable_grad():
        found = values(network, check.held(module), [value.float() for value in record])
        gradients = torch.autograd.grad(found[section["value"]], list(trained.values()), materialize_grads=True)
    expected = own.flat_gradient()
    scale = expected.nan_to_num(0.0, 0.0, 0.0).abs().max().clamp(min=1e-6)
    pairs = {
        "the output": (tensors_of(own.output)[0], found[section["prediction"]]),
        "the loss": (own.loss, found[section["value"]]),
        "the gradient": (expected / scale, torch.cat([gradient.reshape(-1) for gradient in gradients]) / scale),
    }
    for metric, score in zip(section.get("metrics", []), scores[1:]):
        pairs[f"the metric {metric['name']}"] = (coupling.run(objective, score, record).loss, found[metric["value"]])
    for what, (left, right) in pairs.items():
        apart = check.difference(left.reshape(-1), right.reshape(-1))
        if apart > 10 * check.ROUNDING and bool(left.isfinite().all()):
            raise Place().error(
                f"{what} differs from the exported graph's in evaluation mode (by {apart:.2g}): let forward() do the same "
                "in training and in evaluation, except for dropout. If it already does, "
                "please report this as a bug in Tributary"
            )


def _check_options(
    objective: Objective,
    loss: Score,
    bounds: tuple[float, float] | None,
    metrics: Mapping[str, Metric],
    missing: Mapping[str, float],
) -> None:
    if not callable(loss):
        raise TypeError(f"loss must be a function, such as torch.nn.functional.mse_loss, and not {loss!r}")
    if isinstance(loss, type):
        raise TypeError(f"loss is a class: pass {loss.__name__}()")
    if isinstance(loss, nn.Module) and any(parameter.requires_grad for parameter in loss.parameters()):
        raise ExportError("the loss has parameters of its own: put them into the module, and return them from forward()")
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
