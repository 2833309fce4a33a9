"""Turns records into the tensors that a module and its loss receive, and finds the records that they cannot use."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import numpy
import torch
from torch import Tensor

from ..._messages import warn
from ..layout import Records
from .local import LocalModule

if TYPE_CHECKING:
    from numpy.typing import NDArray

#: PyTorch's words for a class, an index or a probability that a function does not accept.
OUT_OF_RANGE = re.compile(r"out of (bounds|range)|class values must|between 0 and 1", re.IGNORECASE)


class Batch:
    """The inputs and then the targets of some records, with each record's position among those of the call."""

    def __init__(self, columns: Sequence[Tensor], positions: NDArray[Any]) -> None:
        self.columns, self.positions = columns, positions

    def __len__(self) -> int:
        return len(self.positions)

    def select(self, chosen: Any) -> Batch:
        """Returns the records that a slice, a mask or an array of indices selects."""
        return Batch([column[chosen] for column in self.columns], self.positions[chosen])

    def split(self, size: int) -> list[Batch]:
        return [self] if len(self) <= size else [self.select(slice(at, at + size)) for at in range(0, len(self), size)]

    def mark(self, has_problem: Callable[[Batch], bool]) -> NDArray[Any]:
        """Returns which records have a problem on their own. A batch must have it if one of its records has."""
        if not has_problem(self):
            return numpy.zeros(len(self), bool)
        if len(self) == 1:
            return numpy.ones(1, bool)
        return numpy.concatenate([half.mark(has_problem) for half in self.split((len(self) + 1) // 2)])


class BatchReader:
    """Reads batches of one call's records. Records without any target are left out, as at a node."""

    def __init__(self, local: LocalModule, records: Records) -> None:
        self._local, self._records = local, records
        #: The records whose integer targets are partly missing, which no tensor of integers can express.
        self.unreadable: set[int] = set()

    def read(self, positions: NDArray[Any]) -> Batch:
        local, records, objective = self._local, self._records, self._local.objective
        if records.columns is not None:
            arrays = {name: records.columns[name][positions] for name in objective.columns}
        else:
            assert local.datasets is not None and records.rows is not None
            arrays = local.datasets.read(records.rows[positions].tolist(), objective.columns)
        if any(numpy.isnan(array).any() for array in arrays.values()):
            arrays, positions = self._without_gaps(arrays, positions)
        pairs = ((arrays[name], example) for name, example in objective.columns.items())
        return Batch([torch.from_numpy(array).reshape(-1, *like.shape[1:]).to(local.device, like.dtype) for array, like in pairs], positions)

    def _without_gaps(self, arrays: Mapping[str, NDArray[Any]], positions: NDArray[Any]) -> tuple[dict[str, NDArray[Any]], NDArray[Any]]:
        local, objective, filled = self._local, self._local.objective, dict(arrays)
        has_target, is_readable = numpy.zeros(len(positions), bool), numpy.ones(len(positions), bool)
        for at, (name, example) in enumerate(objective.columns.items()):
            gaps = numpy.isnan(arrays[name]).reshape(len(positions), -1)
            if at >= objective.input_count:
                has_target |= ~gaps.all(1)
                is_readable &= example.is_floating_point() | ~gaps.any(1)
            elif gaps.any() and not (example.is_floating_point() and local.handles_gaps(name)):
                filled[name] = numpy.where(numpy.isnan(arrays[name]), numpy.float32(local.replacements.get(name, 0)), arrays[name])
        has_target |= objective.input_count == len(objective.columns)
        self.unreadable.update(positions[has_target & ~is_readable].tolist())
        kept = has_target & is_readable
        return {name: array[kept] for name, array in filled.items()}, positions[kept]


def is_record_error(error: Exception) -> bool:
    """Whether an error may be due to a single record's values."""
    return isinstance(error, (IndexError, RuntimeError)) and bool(OUT_OF_RANGE.search(str(error)))


def has_failed(prediction: Tensor) -> NDArray[Any]:
    """Returns which records have no usable output. Minus infinity is an ordinary logit of an impossible class."""
    rows = prediction.detach().reshape(len(prediction), -1).float()
    failed: NDArray[Any] = ((rows.isnan() | rows.isposinf()).any(1) | ~rows.isfinite().any(1)).cpu().numpy()
    return failed


def warn_of_single_read() -> None:
    warn(["the simulation has changed or left out some of the dataset's records, so each is read once, and its random transforms stay fixed"])
