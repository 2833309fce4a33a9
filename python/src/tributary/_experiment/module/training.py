"""Local steps and gradients of a module. A bad record costs only itself."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy
import torch
from torch import Tensor
from torch.nn.modules.batchnorm import _BatchNorm

from ...export.state import unchanged
from .batches import Batch, BatchReader, has_failed, is_record_error
from .local import LocalModule

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Arrays = dict[str, NDArray[Any]]


@dataclass(frozen=True)
class Descent:
    """The settings of one local training."""

    #: The positions of each step's records.
    batches: Sequence[NDArray[Any]]
    is_adam: bool
    learning_rate: float
    momentum: float
    #: FedProx's mu.
    proximal: float
    #: What SCAFFOLD adds to each gradient, by tensor; or nothing.
    shift: Mapping[str, NDArray[Any]]


class Training:
    """One call's work on one agency's records."""

    def __init__(self, local: LocalModule, model: Arrays, reader: BatchReader) -> None:
        self._local, self._model, self._reader = local, model, reader
        self._skipped: set[int] = set()
        self._used: set[int] = set()

    @property
    def skipped(self) -> int:
        """The number of records that some step has left out."""
        return len(self._skipped | self._reader.unreadable)

    def descend(self, descent: Descent) -> Arrays | None:
        """Returns the trained tensors, or ``None`` if the training has diverged."""
        return self._attempt(lambda is_careful: self._take_steps(descent, is_careful))

    def differentiate(self, count: int) -> Arrays | None:
        """Takes all ``count`` records as one batch. Returns each parameter's gradient, and each buffer's old minus its new value."""

        def work(is_careful: bool) -> Arrays:
            for positions in self._join_singles([numpy.arange(count)]):
                self._backward(self._reader.read(positions), is_careful)
            tensors = self._local.list_tensors()
            gradients = {name: torch.zeros_like(own) if own.grad is None else own.grad.to_dense() for name, own in self._parameters().items()}
            return {name: _to_array(gradients[name], old) if name in gradients else old - _to_array(tensors[name], old) for name, old in self._model.items()}

        return self._attempt(work)

    def _attempt(self, work: Callable[[bool], Arrays]) -> Arrays | None:
        """Looks for bad records only after plain PyTorch has failed, because the search slows every step."""
        for is_careful in (False, True):
            try:
                with self._local.holding(self._model, is_training=True):
                    result = work(is_careful)
            except Exception as error:
                if is_careful or not is_record_error(error):
                    raise
                continue
            # If most records fail, the model is at fault.
            if all(numpy.isfinite(array).all() for array in result.values()) and not (is_careful and 2 * len(self._skipped) > len(self._used)):
                return result
        return None

    def _parameters(self) -> dict[str, Tensor]:
        return {name: parameter for name, parameter in self._local.module.named_parameters() if name in self._model}

    def _take_steps(self, descent: Descent, is_careful: bool) -> Arrays:
        parameters = self._parameters()
        optimiser = _make_optimiser([*parameters.values()], descent)
        starts = {name: parameter.detach().clone() for name, parameter in parameters.items() if descent.proximal}
        shifts = {name: torch.tensor(descent.shift[name]).reshape(own.shape).to(own) for name, own in parameters.items() if descent.shift}
        for positions in self._join_singles(descent.batches):
            optimiser.zero_grad()
            if not self._backward(self._reader.read(positions), is_careful):
                continue
            for name in starts or shifts:
                parameter = parameters[name]
                term = shifts[name] if shifts else descent.proximal * (parameter.detach() - starts[name])
                parameter.grad = term.clone() if parameter.grad is None else term + parameter.grad
            optimiser.step()
        tensors = self._local.list_tensors()
        return {name: _to_array(tensors[name], old) for name, old in self._model.items()}

    def _join_singles(self, batches: Sequence[NDArray[Any]]) -> Sequence[NDArray[Any]]:
        """Adds a last batch of one record to the batch before it, if batch normalisation needs two."""
        if all(len(batch) > 1 for batch in batches) or not self._needs_pairs():
            return [batch for batch in batches if len(batch)]
        joined: list[NDArray[Any]] = []
        for batch in batches:
            if len(batch) > 1:
                joined.append(batch)
            elif joined:
                joined[-1] = numpy.concatenate([joined[-1], batch])
            else:
                self._skipped.update(batch.tolist())
        if len(self._skipped) > 1:
            raise ValueError("the module's batch normalisation needs at least two records in a batch: raise batch_size")
        return joined

    def _needs_pairs(self) -> bool:
        local = self._local
        if not any(isinstance(part, _BatchNorm) and part.training for part in local.module.modules()):
            return False
        try:
            with unchanged(local.module), torch.no_grad():
                local.objective.call([column.to(local.device) for column in local.objective.columns.values()])
        except ValueError:
            return True
        return False

    def _backward(self, batch: Batch, is_careful: bool) -> bool:
        """Computes the gradient of a batch. Returns whether any record was usable."""
        if not len(batch):
            return False
        if not is_careful:
            self._accumulate(batch)
            return True
        self._used.update(batch.positions.tolist())
        if self._try(batch):
            return True
        # A loss over a batch may be undefined for a single good record, so gradients are the last resort.
        for has_problem in (self._has_bad_values, self._has_bad_gradient):
            is_bad = self._mark(batch, has_problem)
            self._skipped.update(batch.positions[is_bad].tolist())
            batch = batch.select(~is_bad)
            if len(batch) == 0 or (len(batch) == 1 and self._needs_pairs()):
                break
            if is_bad.any() and self._try(batch):
                return True
        self._skipped.update(batch.positions.tolist())
        return False

    def _accumulate(self, batch: Batch) -> None:
        local = self._local
        for part in batch.split(local.records_per_pass) if local.has_separate_records else [batch]:
            loss = local.compute(local.loss, local.objective.call(part.columns), part.columns)
            (loss if part is batch else loss * (len(part) / len(batch))).backward()

    def _try(self, batch: Batch) -> bool:
        """Computes the gradient. If it or a running statistic is not finite, the module stays as it was."""
        module = self._local.module
        buffers = {name: buffer.clone() for name, buffer in module.named_buffers() if name in self._model}
        module.zero_grad()
        try:
            self._accumulate(batch)
            tensors = self._local.list_tensors()
            results = [*(each.grad.to_dense() for each in module.parameters() if each.grad is not None), *(tensors[name] for name in buffers)]
            if all(result.isfinite().all() for result in results):
                return True
        except Exception as error:
            if not is_record_error(error):
                raise
        module.zero_grad()
        self._local.load(module, buffers)
        return False

    def _mark(self, batch: Batch, has_problem: Callable[[Batch], bool]) -> NDArray[Any]:
        """Tests in evaluation mode, in which a bad record does not spoil the others' outputs."""
        module = self._local.module
        try:
            module.eval()
            return batch.mark(has_problem)
        finally:
            module.train()
            module.zero_grad()

    def _has_bad_values(self, batch: Batch) -> bool:
        local = self._local
        try:
            with torch.no_grad():
                output = local.objective.call(batch.columns)
                loss = local.compute(local.loss, output, batch.columns)
        except Exception as error:
            if not is_record_error(error):
                raise
            return True
        has_gaps = not loss.isfinite() and not all(column.isfinite().all() for column in batch.columns)
        return has_gaps or bool(has_failed(local.objective.outputs(output)[0]).any())

    def _has_bad_gradient(self, batch: Batch) -> bool:
        return not self._try(batch)


class _PlainSteps:
    """SGD without momentum. PyTorch's optimiser takes as long for its hooks as a small model does for its gradient."""

    def __init__(self, parameters: Sequence[Tensor], learning_rate: float) -> None:
        self._parameters, self._learning_rate = parameters, learning_rate

    def zero_grad(self) -> None:
        for parameter in self._parameters:
            parameter.grad = None

    def step(self) -> None:
        for parameter in self._parameters:
            if parameter.grad is not None:
                parameter.data.add_(parameter.grad, alpha=-self._learning_rate)


def _make_optimiser(parameters: list[Tensor], descent: Descent) -> torch.optim.Optimizer | _PlainSteps:
    if descent.is_adam:
        return torch.optim.Adam(parameters, descent.learning_rate, fused=True)
    if descent.momentum:
        return torch.optim.SGD(parameters, descent.learning_rate, descent.momentum)
    return _PlainSteps(parameters, descent.learning_rate)


def _to_array(tensor: Tensor, like: NDArray[Any]) -> NDArray[Any]:
    array: NDArray[Any] = tensor.detach().to("cpu", torch.float32, copy=True).numpy().reshape(like.shape)
    return array
