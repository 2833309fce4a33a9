"""Keeps a record from affecting other records' results or whether a call succeeds. A sum's sensitivity rests on both.

Some models change themselves in a forward pass: dynamic rotary positions remember the longest text, and BigBird switches
its attention type permanently after a short text. So ``ModelState`` is restored after every batch.
"""

from __future__ import annotations

import itertools
import operator
import re
from collections.abc import Callable, Sequence
from typing import Any, Protocol, TypeVar

import torch

from .adapted_model import AdaptedModel
from .attention import selecting_kernels
from .protocol import Refusal
from .shapes import Batch, Example, Shapes

#: How PyTorch and the GPU's libraries report a failed allocation, when they do not raise ``torch.OutOfMemoryError``. On a MIG
#: slice, it is a failed assertion about NVML in ``CUDACachingAllocator.cpp``. Expandable segments report the driver's error.
ALLOCATOR_ERROR = re.compile(
    r"allocator|allocate memory|out.?of.?memory|alloc(ation)?.failed|memory.?allocation|bad_alloc|mallocasync|nvml_success"
    r"|cuda driver error",
    re.IGNORECASE,
)

Record = tuple[torch.Tensor, float]
Result = TypeVar("Result")


def is_allocator_error(error: Exception) -> bool:
    """Whether memory could not be allocated, on the device or on the host."""
    return isinstance(error, (torch.OutOfMemoryError, MemoryError)) or ALLOCATOR_ERROR.search(str(error)) is not None


class Task(Protocol):
    """What a model learns."""

    model: AdaptedModel
    #: The shapes in which every record is computed alone.
    shapes: Shapes
    #: The number of logits that a batch holds for each token.
    stored_logits: int

    def read(self, row: torch.Tensor, label: float) -> Example | None:
        """A record as the model reads it; ``None`` if the row or the label is not valid."""

    def gradients(self, batch: Batch) -> Sequence[torch.Tensor]:
        """Each example's flat gradient, on the device."""

    def scores(self, batch: Batch) -> Sequence[torch.Tensor]:
        """Each example's losses or probabilities, in main memory."""

    def made_up_example(self, lengths: tuple[int, ...]) -> Example:
        """The example of these lengths that takes the most memory."""

    def made_up_records(self) -> list[Record]:
        """A short record, those that take the most memory, and last two that may be too short for the model."""


class ModelState:
    """The attributes, submodules, buffers and configurations of a model, as they were when this snapshot was taken."""

    def __init__(self, model: torch.nn.Module) -> None:
        configs = {id(module.config): module.config for module in model.modules() if hasattr(module, "config")}
        owners = [vars(owner) for owner in (*model.modules(), *configs.values())]
        inner = [value for owner in owners for value in owner.values() if isinstance(value, (dict, list, set))]
        self._containers: list[Any] = [*owners, *inner]
        self._copies = [container.copy() for container in self._containers]
        self._filled = [c.values() if isinstance(c, dict) else c for c in self._containers if c]
        self._values = list(itertools.chain.from_iterable(self._filled))
        self._buffers = [(buffer, buffer.clone()) for buffer in model.buffers()]
        self._versions = [buffer._version for buffer, _ in self._buffers]

    def restore(self) -> None:
        """Undoes every change since the snapshot. If nothing has changed, this takes about a millisecond."""
        values = itertools.chain.from_iterable(self._filled)
        if sum(map(len, self._containers)) != len(self._values) or not all(map(operator.is_, values, self._values)):
            for container, copy in zip(self._containers, self._copies):
                container.clear()
                (container.extend if isinstance(container, list) else container.update)(copy)
        for place, (buffer, copy) in enumerate(self._buffers):
            if buffer._version != self._versions[place]:
                self._versions[place] = buffer.detach().copy_(copy)._version


class IsolatedTask:
    """Computes each record from the same model state. If the model fails on a record, the call still continues."""

    def __init__(self, task: Task) -> None:
        self.task, self._state = task, ModelState(task.model.base)

    def gradient(self, row: torch.Tensor, label: float) -> torch.Tensor | None:
        """The gradient of a record on its own, without restoring the model; ``None`` if the record is not valid."""
        example = self.task.read(row, label)
        return None if example is None else self.task.gradients(Batch.alone(example))[0]

    def compute(self, function: Callable[..., Result], *arguments: Any) -> Result | None:
        """A function's result, or ``None`` if the model fails. Raising would reveal that a record exists."""
        try:
            return self.restoring(function, *arguments)
        except Exception as error:  # noqa: BLE001 (a model can fail with any type)
            # Whether memory suffices can depend on other records, so this must not count as the record's own failure.
            if is_allocator_error(error):
                raise MemoryError from None
        # This check raises if the device has failed. Without it, all later records would silently count as zero.
        with torch.enable_grad():
            self.restoring(self.gradient, *self.task.made_up_records()[0])
        return None

    def restoring(self, function: Callable[..., Result], *arguments: Any) -> Result:
        """Calls a function, and then restores the model's state."""
        try:
            return function(*arguments)
        finally:
            self._state.restore()

    def select_kernels(self) -> None:
        """Chooses each attention layer's kernel from a synthetic record."""
        with selecting_kernels():
            self._finite_gradient(self.task.made_up_records()[0])

    def check_independence(self, report_progress: Callable[[], None]) -> None:
        """Refuses a model whose gradients still depend on earlier records or on chance."""
        model, records = self.task.model, self.task.made_up_records()
        # With adapters at zero, half of the gradient would be zero whatever the model does.
        model.values.copy_(0.01 * torch.randn(len(model.values), generator=torch.Generator().manual_seed(0)))
        expected = self._finite_gradient(records[0])
        for place, record in enumerate(records[1:], 1):
            if place < len(records) - 2:
                self._finite_gradient(record)
            else:
                self.compute(self.gradient, *record)
            if not torch.equal(self._finite_gradient(records[0]), expected):
                raise Refusal(
                    "with this base model and device, a record's gradient may depend on other records, since the same "
                    "record gives two different gradients. That would break the privacy bound: choose another base "
                    "model or device"
                )
            report_progress()

    def _finite_gradient(self, record: Sequence[Any]) -> torch.Tensor:
        gradient = self.restoring(self.gradient, *record)
        if gradient is None or not bool(gradient.isfinite().all()):
            raise Refusal('the gradient of a synthetic record is not finite: try precision = "full"')
        return gradient
