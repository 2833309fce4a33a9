"""The predictions of a trained module that has no exported network."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from .._arrays import _columns, _dataset_batches, _is_dataset, _table_batches

if TYPE_CHECKING:
    from numpy.typing import NDArray
    from torch import Tensor, nn


@dataclass(frozen=True)
class ModuleInputs:
    """How a run passed its columns to a module. Unlike the run's loss, this can be pickled."""

    #: One record of each input, in a batch of one.
    examples: Mapping[str, Tensor]
    #: The inputs that ``forward`` receives by name.
    keywords: tuple[str, ...]
    #: Whether it receives all of them as one matrix instead.
    are_stacked: bool
    prediction: str | int | None
    #: What replaces a missing element of each input that the module does not test for NaN itself.
    replacements: Mapping[str, float]

    def predict(self, module: nn.Module, table: Any) -> NDArray[Any]:
        """Returns the module's prediction for each record of a table in memory or a NumPy file."""
        import numpy
        import torch

        from ..export.objective import prediction_of

        if hasattr(table, "ndim") and not hasattr(table, "columns"):
            table = dict(zip(self.examples, table.T if self.are_stacked else [table]))
        outputs = []
        for batch in _dataset_batches(table, None) if _is_dataset(table) else _table_batches(_columns(table)):
            if absent := [name for name in self.examples if name not in batch]:
                raise ValueError(f"the module reads the column {absent[0]!r}, and the table has only {[*batch]}")
            inputs = {name: self._to_tensor(name, batch[name]) for name in self.examples}
            named = {name: inputs.pop(name) for name in self.keywords if name in inputs}
            with torch.no_grad():
                output = module(torch.stack([*inputs.values()], 1)) if self.are_stacked else module(*inputs.values(), **named)
            outputs.append(prediction_of(output, self.prediction).float().numpy())
        return numpy.concatenate(outputs)

    def _to_tensor(self, name: str, values: Any) -> Tensor:
        import numpy
        import torch

        example = self.examples[name]
        tensor = torch.from_numpy(numpy.array(values.tolist() if hasattr(values, "to_pylist") else values, "float32"))
        if tensor[0].numel() != example.numel():
            raise ValueError(f"a record of {name!r} has the shape {[*tensor.shape[1:]]}, and the module was trained on {[*example.shape[1:]]}")
        if name in self.replacements:
            tensor = tensor.where(~tensor.isnan(), self.replacements[name])
        return tensor.reshape(-1, *example.shape[1:]).to(example.dtype)
