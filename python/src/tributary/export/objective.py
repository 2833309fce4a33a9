"""A module with its loss: binds columns to their arguments, and runs both on made-up records."""

from __future__ import annotations

import contextlib
import functools
import inspect
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Callable

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.utils import _pytree as pytree

from .refusals import ExportError, unsupported
from .state import unchanged

#: A loss or a metric, called with the module's output and the targets.
Score = Callable[..., Tensor]
#: The number of made-up records.
RECORDS = 3


@dataclass(frozen=True)
class Objective:
    """A module, and one record in a batch of one: the columns that ``forward`` reads, and then the targets."""

    module: nn.Module
    columns: dict[str, Tensor]
    input_count: int
    #: The last inputs and any targets, which ``forward`` receives by name.
    keywords: tuple[str, ...] = ()
    #: The name or position of the output that is the prediction, if the user chose it.
    prediction: str | int | None = None

    @classmethod
    def positional(cls, module: nn.Module, record: Sequence[Tensor]) -> Objective:
        """Passes all tensors in order."""
        return cls(module, {str(at): value for at, value in enumerate(record)}, len(record))

    @classmethod
    def bind(
        cls, module: nn.Module, example: Mapping[str, Any], target: str | Sequence[str] | None, prediction: str | int | None = None
    ) -> Objective:
        """Binds columns to the arguments of ``forward`` that have their names, and the others to its first arguments."""
        targets = [target] if isinstance(target, str) else list(target or ())
        for name in targets:
            if name not in example:
                raise ExportError(f"the target {name!r} is not a column of the example: choose from {list(example)}")
        inputs = [name for name in example if name not in targets]
        if not inputs:
            raise ExportError("every column is a target: to reconstruct the inputs, leave `target` out")
        arguments = list(inspect.signature(module.forward).parameters)
        named, others = [name for name in arguments if name in inputs], [name for name in inputs if name not in arguments]
        inputs = [*others, *named]
        # Hooks see only positional arguments, so these are preferred.
        in_place = len(others) + sum(name == argument for name, argument in zip(named, arguments[len(others) :]))
        for count in (in_place, len(others), 0, *[1] * (len(inputs) == 1)):
            if _accepts(module.forward, count, inputs[count:]):
                columns = {name: _record(name, example[name]) for name in [*inputs, *targets]}
                return cls(module, columns, len(inputs), tuple(inputs[count:]), prediction)
        raise ExportError(
            f"the columns {inputs} do not match the arguments of forward(), {arguments}: name the columns after "
            "its arguments, and list all others in `target`"
        )

    def with_own_loss(self) -> Objective | None:
        """Also passes the targets, if ``forward`` has arguments of their names and then returns an entry ``loss``."""
        targets = list(self.columns)[self.input_count :]
        if not set(targets) <= inspect.signature(self.module.forward).parameters.keys():
            return None
        passing = replace(self, keywords=(*self.keywords, *targets))
        with unchanged(self.module), torch.no_grad():
            self.module.eval()
            return passing if "loss" in _entries(passing.call([value[:1] for value in self.made_up()])) else None

    def arguments(self, records: Sequence[Tensor]) -> tuple[tuple[Tensor, ...], dict[str, Tensor]]:
        """Returns the positional and the named arguments of ``forward``, which it may change in place."""
        given = {name: value.detach().clone() for name, value in zip(self.columns, records)}
        positional = tuple(given[name] for name in list(given)[: self.input_count] if name not in self.keywords)
        return positional, {name: given[name] for name in self.keywords}

    def call(self, records: Sequence[Tensor]) -> Any:
        """Returns the module's output."""
        args, kwargs = self.arguments(records)
        return self.module(*args, **kwargs)

    def outputs(self, output: Any) -> list[Tensor]:
        """Returns the prediction, followed by all tensors of a module's output."""
        return [prediction_of(output, self.prediction), *tensors_of(output)]

    def compared(self, score: Score) -> range:
        """Returns the positions of the columns that a loss or metric receives after the module's output."""
        if score is returned_loss:
            return range(0)
        wanted = range(self.input_count, len(self.columns)) or range(self.input_count)
        if _accepts(score, 1 + len(wanted)):
            return wanted
        if len(self.columns) == self.input_count:
            # A self-supervised loss may need only the first inputs, or none.
            for count in reversed(wanted):
                if _accepts(score, 1 + count):
                    return range(count)
        names = ", ".join(list(self.columns)[position] for position in wanted)
        raise ExportError(f"the loss and the metrics must accept the arguments (output, {names})")

    def score(self, score: Score, output: Any, records: Sequence[Tensor]) -> Tensor:
        """Returns a loss or metric as one number."""
        return self.scored(score, output, records)[1]

    def scored(
        self, score: Score, output: Any, records: Sequence[Tensor], positions: range | None = None, reduce: Callable[[Any], Tensor] | None = None
    ) -> tuple[Any, Tensor]:
        """Returns what a loss or metric takes, which is the whole output or else the prediction, and its result.

        ``positions`` is the result of ``compared``, and ``reduce`` replaces ``mean_of``.
        """
        compared = [records[position].clone() for position in (self.compared(score) if positions is None else positions)]
        reduce = reduce or mean_of
        try:
            return output, reduce(score(output, *compared))
        except (TypeError, AttributeError):
            prediction = prediction_of(output, self.prediction)
            with contextlib.suppress(TypeError, AttributeError):
                return prediction, reduce(score(prediction, *compared))
            raise

    def with_loss(self, loss: Score | None) -> tuple[Objective, Score]:
        """Chooses the loss if the user has given none: the one that ``forward`` returns, or else one that suits the target."""
        if loss is None and (passing := self.with_own_loss()):
            return passing, returned_loss
        examples = list(self.columns.values())
        target = examples[self.input_count if self.input_count < len(examples) else 0]
        return self, loss or default_loss(float(target.min()), float(target.max()))

    def made_up(self, seed: int = 1) -> list[Tensor]:
        """Returns records within the example's range, or between 0 and 1 where the example is constant."""
        generator, records = torch.Generator().manual_seed(seed), []
        for value in self.columns.values():
            shape, numbers = (RECORDS, *value.shape[1:]), value[value.isfinite()]
            if value.is_floating_point():
                low, high = (numbers.min().item(), numbers.max().item()) if len(numbers) else (0.0, 0.0)
                if low == high:
                    low, high = (0.0, 1.0) if 0 <= low <= 1 else (low / 2, low)
                records.append(low + (high - low) * torch.rand(shape, generator=generator))
            else:
                choices = torch.cat([numbers, torch.tensor([0, 1]).to(value.dtype)]).unique()
                records.append(choices[torch.randint(len(choices), shape, generator=generator)])
        return records


def tensors_of(output: Any) -> list[Tensor]:
    """Returns the tensors in a module's output."""
    return [leaf for leaf in pytree.tree_leaves(output) if isinstance(leaf, Tensor)]


def prediction_of(output: Any, chosen: str | int | None) -> Tensor:
    """Returns the ``chosen`` entry of an output, or else its ``logits``, or else its first tensor that is not named as a loss."""
    entries = _entries(output)
    if chosen is not None and entries:
        if chosen not in entries:
            raise ExportError(f"forward() returns no {chosen!r}: choose `prediction` from {list(entries)}")
        return entries[chosen]
    others = [value for name, value in entries.items() if "loss" not in str(name).split("_")]
    tensors = tensors_of([entries.get("logits"), others, output])
    if not tensors:
        raise ExportError(f"forward() returns a {type(output).__name__}: return a tensor, or a tuple or dictionary of tensors")
    return tensors[0]


def returned_loss(output: Any) -> Tensor:
    """The loss of a module that computes it itself."""
    return _entries(output)["loss"]


def _entries(output: Any) -> dict[Any, Tensor]:
    """Returns the first tensor of each part of an output, by the part's name or position."""
    if isinstance(output, (tuple, list)):
        output = dict(zip(getattr(output, "_fields", range(len(output))), output))
    parts = output.items() if isinstance(output, Mapping) else ()
    return {name: tensors[0] for name, part in parts if (tensors := tensors_of(part))}


def mean_of(score: Any) -> Tensor:
    """Reduces the result of a loss or metric to one number."""
    if not isinstance(score, Tensor):
        raise unsupported(f"a loss or metric returns a {type(score).__name__}: return a tensor, without .item()")
    # Even a conversion that changes nothing would cost the export another pass.
    floats = score if score.dtype == torch.float32 else score.float()
    return floats if floats.dim() == 0 else floats.mean()


def default_loss(low: float, high: float) -> Score:
    """Returns the squared error for numbers, and cross-entropy for classes. The target lies between ``low`` and ``high``."""
    return functools.partial(_default_loss, is_binary=low >= 0 and high <= 1)


def _default_loss(prediction: Tensor, target: Tensor, *, is_binary: bool) -> Tensor:
    if prediction.numel() == target.numel():
        are_classes = is_binary and not target.is_floating_point()
        loss = functional.binary_cross_entropy_with_logits if are_classes else functional.mse_loss
        return loss(prediction.reshape(target.shape), target.float())
    if not target.is_floating_point() and prediction.shape[:1] + prediction.shape[2:] == target.shape:
        return functional.cross_entropy(prediction, target.long())
    raise ExportError(
        f"the module returns the shape {list(prediction.shape[1:])} for a record whose target has the shape "
        f"{list(target.shape[1:])}: pass a `loss` that compares them. Classes must be integers"
    )


def propose_bounds(objective: Objective, loss: Score, outputs: Sequence[Any]) -> tuple[float, float]:
    """Returns bounds for a record's loss: twice the untrained module's, rounded up to a power of two.

    The lower bound is 0, unless the loss becomes negative when the ``outputs`` for the made-up records are optimised.
    """
    seen: list[list[float]] = []
    for row, output in enumerate(outputs):
        record = [value[row : row + 1] for value in objective.made_up()]
        output = pytree.tree_map_only(Tensor, lambda x: x.detach().clone().requires_grad_(x.requires_grad), output)
        free = [tensor for tensor in tensors_of(output) if tensor.requires_grad]
        # A module that computes its own loss has a single output, which could be lowered without limit.
        steps = 40 if objective.compared(loss) else 1
        seen.append([])
        for step in range(steps):
            try:
                value = objective.score(loss, output, record)
                gradients = torch.autograd.grad(value, free, allow_unused=True, materialize_grads=True)
            except (RuntimeError, ValueError):
                # The outputs have left the domain of the loss.
                break
            seen[-1].append(value.item())
            for tensor, gradient in zip(free, gradients):
                tensor.data -= 0.5 * 0.9**step * gradient.sign()
    first = [abs(values[0]) for values in seen if values and math.isfinite(values[0])]
    bound = 2.0 ** math.ceil(math.log2(2 * max(first, default=0) or 1))
    is_negative = any(value < -1e-4 * bound for values in seen for value in values)
    return (-max(bound, 4.0), max(bound, 4.0)) if is_negative else (0.0, bound)


def _accepts(function: Callable[..., Any], count: int, keywords: Sequence[str] = ()) -> bool:
    try:
        signature = inspect.signature(function.forward if isinstance(function, nn.Module) else function)
        signature.bind(*[None] * count, **dict.fromkeys(keywords))
    except TypeError:
        return False
    except ValueError:
        # Built-in functions have no signature.
        return True
    return True


def _record(name: str, value: Any) -> Tensor:
    """Converts one record's value to a batch of one, in the type that the module receives."""
    try:
        tensor = value.detach().cpu() if isinstance(value, Tensor) else torch.tensor(value)
    except (TypeError, ValueError, RuntimeError) as problem:
        raise ExportError(f"the example's column {name!r} is not a number or a numeric array: {problem}") from None
    if tensor.is_complex() or tensor.numel() == 0:
        raise ExportError(f"the example's column {name!r} is empty or complex: give real numbers")
    kind: torch.dtype | None = torch.float32 if tensor.is_floating_point() else torch.int64
    return tensor.to(torch.bool if tensor.dtype == torch.bool else kind)[None]
