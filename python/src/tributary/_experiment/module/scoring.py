"""The loss and the metrics of a module on a whole test set, as plain PyTorch computes them."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy
import torch
from torch import Tensor
from torch.utils import _pytree as pytree

from ..._messages import warn
from .batches import Batch, BatchReader, has_failed, is_record_error
from .local import LocalModule

if TYPE_CHECKING:
    from numpy.typing import NDArray

MISSING_TARGETS = (
    "some test records lack a part of their targets, for which PyTorch has no loss: mask the NaN values in your loss, or remove those records"
)


@dataclass(frozen=True)
class Scores:
    """The loss, each metric, and the loss on each part."""

    values: list[float]
    #: The number of records without a usable output. They count in the metrics, but have no loss.
    failed: int = 0


def score(local: LocalModule, reader: BatchReader, count: int, metrics: Sequence[str], parts: Sequence[NDArray[Any]]) -> Scores:
    """Scores the module with its current weights on ``count`` records. Each of the ``parts`` lists positions."""
    test = reader.read(numpy.arange(count))
    if reader.unreadable:
        raise ValueError(MISSING_TARGETS)
    if not len(test):
        return Scores([math.nan] * (1 + len(metrics) + len(parts)))
    output = _forward(local, test)
    is_failed = has_failed(local.objective.outputs(output)[0].reshape(len(test), -1))
    usable = test.select(~is_failed) if is_failed.any() else test
    try:
        loss = _loss(local, usable, output if usable is test else None)
    except Exception as error:
        if not is_record_error(error):
            raise
        is_stray = usable.mark(lambda batch: _is_refused(local, batch))
        warn([f"the test loss omits {is_stray.sum()} records that the loss refuses: {error}"])
        usable = usable.select(~is_stray)
        loss = _loss(local, usable)
    if math.isnan(loss) and any(column.isnan().any() for column in usable.columns[local.objective.input_count :]):
        raise ValueError(MISSING_TARGETS)
    masks = (numpy.isin(test.positions, numpy.intersect1d(part, usable.positions)) for part in parts)
    part_losses = [_loss(local, test.select(mask), _select(output, mask)) for mask in masks]
    # Metrics of other libraries need their tensors on the processor.
    output, columns = pytree.tree_map_only(Tensor, Tensor.cpu, (output, list(test.columns)))
    values = [_metric(local, name, output, columns) for name in metrics]
    return Scores([loss, *values, *part_losses], int(is_failed.sum()))


def _forward(local: LocalModule, batch: Batch) -> Any:
    """Returns the output for all records, which are computed a few at a time if their outputs can be joined."""
    chunks, outputs = batch.split(local.records_per_pass), []
    for chunk in chunks:
        outputs.append(local.objective.call(chunk.columns))
        tensors = (leaf for leaf in pytree.tree_leaves(outputs[-1]) if isinstance(leaf, Tensor))
        # A loss that `forward` returns can be averaged only if it is a mean over records.
        if len(chunks) > 1 and not all(each.shape[:1] == (len(chunk),) if each.dim() else local.has_separate_records for each in tensors):
            return local.objective.call(batch.columns)

    def join(*leaves: Any) -> Any:
        if not isinstance(leaves[0], Tensor):
            return leaves[0]
        return torch.cat(leaves) if leaves[0].dim() else sum(leaf * len(chunk) for leaf, chunk in zip(leaves, chunks)) / len(batch)

    return outputs[0] if len(outputs) == 1 else pytree.tree_map(join, *outputs)


def _select(output: Any, mask: NDArray[Any]) -> Any:
    """Returns some records' part of an output, or ``None`` if not all of its tensors have a row for each record."""
    has_rows = all(leaf.shape[:1] == mask.shape for leaf in pytree.tree_leaves(output) if isinstance(leaf, Tensor))
    return pytree.tree_map_only(Tensor, lambda tensor: tensor[mask], output) if has_rows else None


def _loss(local: LocalModule, batch: Batch, output: Any = None) -> float:
    if not len(batch):
        return math.nan
    return float(local.compute(local.loss, _forward(local, batch) if output is None else output, batch.columns))


def _is_refused(local: LocalModule, batch: Batch) -> bool:
    try:
        _loss(local, batch)
    except Exception as error:
        if not is_record_error(error):
            raise
        return True
    return False


def _metric(local: LocalModule, name: str, output: Any, columns: Sequence[Tensor]) -> float:
    try:
        return float(local.compute(local.metrics[name], output, columns))
    except ValueError as error:
        # The test records of a small agency may all have one class, which must not cost the whole run.
        warn([f"the metric {name!r} is left out where it has failed: {error}"])
        return math.nan
