"""A module with its loss and metrics, and what a simulation lets it do."""

from __future__ import annotations

import copy
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

import torch
from torch import Tensor, nn

from ..._models.module_outputs import ModuleInputs
from ...export.modules import fixed_norms, to_stored_type
from ...export.network import Network
from ...export.objective import Objective, Score
from ...export.state import unchanged
from ..datasets import Datasets

#: The records in one pass through the module, where that does not change the result.
RECORDS_PER_PASS = 256


@dataclass
class LocalModule:
    """The caller's module. It has other weights only while a call is answered."""

    objective: Objective
    loss: Score
    network: Network
    #: The metrics that the network does not compute.
    metrics: Mapping[str, Score]
    #: What replaces a missing element of each input.
    replacements: Mapping[str, float]
    #: The datasets from which training records are read anew.
    datasets: Datasets | None = None
    device: str = "cpu"
    records_per_pass: int = RECORDS_PER_PASS
    #: Why the module trains in place of the network, if it does.
    training_reason: str | None = None
    #: Whether it computes the test scores.
    scores: bool = False
    _handles_gaps: dict[str, bool] = field(default_factory=dict)

    @property
    def module(self) -> nn.Module:
        return self.objective.module

    @property
    def start(self) -> tuple[str | None, str | None]:
        """The hashes by which a job names the module's starting weights."""
        carried, python = self.network.tensor_file, self.network.python or {}
        return carried["file"]["sha256"] if carried else None, python.get("frozen_sha256")

    @property
    def has_separate_records(self) -> bool:
        """Whether the loss of a batch is the mean of its records' losses."""
        return self.network.python is None and self.network.difference is None

    def has_buffers_of(self, other: LocalModule) -> bool:
        pairs = zip(self.module.buffers(), other.module.buffers())
        return all(left.shape == right.shape and torch.equal(left.nan_to_num(), right.nan_to_num()) for left, right in pairs)

    def list_tensors(self) -> dict[str, Tensor]:
        """Returns the parameters and buffers by name. A module may replace a buffer in each call."""
        return {**dict(self.module.named_parameters()), **dict(self.module.named_buffers())}

    @contextmanager
    def holding(self, model: Mapping[str, Any], is_training: bool) -> Iterator[None]:
        """Gives the module the weights in ``model``, and restores it afterwards.

        It is no copy, because a loss may refer to it, as a penalty on its weights does.
        """
        module = self.module
        gradients = {parameter: parameter.grad for parameter in module.parameters()}
        # A network keeps the running statistics of pretrained layers, so its module must keep them too.
        with unchanged(module), fixed_norms(module, self.network.python is None), torch.set_grad_enabled(is_training):
            try:
                module.zero_grad()
                self.load(module, model)
                module.to(self.device).train(is_training)
                yield
            finally:
                module.zero_grad()
                module.cpu()
                for parameter, gradient in gradients.items():
                    parameter.grad = gradient

    @staticmethod
    def load(module: nn.Module, model: Mapping[str, Any]) -> None:
        """Copies arrays into the module's tensors of the same names."""
        tensors = {**dict(module.named_parameters()), **dict(module.named_buffers())}
        for name, values in model.items():
            tensors[name].data.copy_(to_stored_type(name, torch.as_tensor(values), tensors[name]).reshape(tensors[name].shape))

    def compute(self, score: Score, output: Any, columns: Sequence[Tensor]) -> Tensor:
        """Returns the loss or a metric of an output as one number."""
        function = self._loss_on_device if score is self.loss else score
        return self.objective.scored(function, output, columns, self._compared[id(score)], _to_number)[1]

    def handles_gaps(self, name: str) -> bool:
        """Whether ``forward`` gives finite results although an input is missing, so that it needs no replacement."""
        if name not in self._handles_gaps:
            columns = dict(zip(self.objective.columns, (each.to(self.device) for each in self.objective.made_up())))
            with unchanged(self.module), torch.no_grad():
                self.module.eval()
                output = self.objective.call([*{**columns, name: torch.full_like(columns[name], torch.nan)}.values()])
            self._handles_gaps[name] = bool(self.objective.outputs(output)[0].isfinite().all())
        return self._handles_gaps[name]

    def describe_inputs(self) -> ModuleInputs:
        """Returns what a trained copy of the module needs to predict."""
        objective = self.objective
        examples = dict(list(objective.columns.items())[: objective.input_count])
        on_processor = replace(self, device="cpu")
        filled = [name for name, each in examples.items() if not (each.is_floating_point() and on_processor.handles_gaps(name))]
        replacements = {name: self.replacements.get(name, 0.0) for name in filled}
        return ModuleInputs(examples, objective.keywords, hasattr(self.module, "stacks_columns"), objective.prediction, replacements)

    @cached_property
    def _compared(self) -> dict[int, range]:
        """Reading a function's signature takes longer than a small model's step."""
        return {id(score): self.objective.compared(score) for score in (self.loss, *self.metrics.values())}

    @cached_property
    def _loss_on_device(self) -> Score:
        has_tensors = isinstance(self.loss, nn.Module) and self.device != "cpu"
        return copy.deepcopy(self.loss).to(self.device) if has_tensors else self.loss  # type: ignore[attr-defined]


def _to_number(score: Any) -> Tensor:
    """A metric may also return a number of Python or NumPy."""
    tensor = torch.as_tensor(score).float()
    return tensor.mean() if tensor.dim() else tensor
