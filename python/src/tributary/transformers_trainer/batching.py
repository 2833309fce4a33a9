"""Chooses the size of a model's batches, and computes a call's records in them by the rule of ``shapes``."""

from __future__ import annotations

import dataclasses
import itertools
import platform
import secrets
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Optional

import torch

from .architecture import block_of
from .isolation import IsolatedTask, Record, Task
from .shapes import Batch, Example, Shape, Shapes, is_separable

#: The most tokens in a batch, padding included.
MAX_TOKENS = 1024

#: The most records in a batch at a node. Wider batches have more gaps.
MAX_CPU_WIDTH, MAX_GPU_WIDTH = 8, 16

#: The most numbers that a batch holds as its linear layers' inputs and outputs, and again as its gradients.
MAX_CPU_VALUES, MAX_GPU_VALUES = 1 << 25, 1 << 28

#: Tokens times a block's weights in a batch on a node's processor. Their arithmetic takes about as long as the fixed cost
#: of a pass, so the gaps of a small sample cost little.
CPU_BLOCK_PRODUCTS = 1 << 25

#: The relative difference from single records that a simulation attributes to rounding.
TOLERANCE = 5e-3

#: Computes a result for each example of a batch.
Function = Callable[[Batch], Sequence[torch.Tensor]]

#: A row's index and result, which is ``None`` if the row is invalid or the model fails on it.
RowResult = tuple[int, Optional[torch.Tensor]]


class Batches:
    """A task in batches. Only a simulation ``packs`` them, since a record's rounding errors then depend on the others."""

    def __init__(self, isolated: IsolatedTask, packs: bool = False) -> None:
        self.isolated, self.task, self.packs = isolated, isolated.task, packs
        self.shapes = self.task.shapes

    def widen(self) -> None:
        """Lets records share batches if the model allows it."""
        model = self.task.model
        # A head alone reads cached outputs, whose bits must not depend on the batch in which they were first computed.
        if not model.adapters or not (self.packs or is_separable(model.base.config)):
            return
        # On ARM, one large value changes how GELU rounds the others in its SIMD register, which may span two records.
        if not (self.packs or model.device.is_gpu or platform.machine() == "x86_64"):
            return
        self.shapes = _sized(self.task, self.packs)
        if not (is_separable(model.base.config) or self.isolated.compute(self._agrees_with_single_records)):
            self.shapes = self.task.shapes

    def unit_gradients(
        self, units: Sequence[Sequence[Record]], draws: Sequence[int] = ()
    ) -> Iterator[tuple[int, Iterator[torch.Tensor | None]]]:
        """Each unit's index with its rows' gradients, in any order. One unit must be read to its end before the next."""
        records = list(itertools.chain.from_iterable(units))
        owners = [index for index, unit in enumerate(units) for _ in unit]
        ends = itertools.accumulate(map(len, units))
        rows = [range(end - len(unit), end) for unit, end in zip(units, ends)]
        results = self._map(self.task.gradients, records, rows, draws)
        for owner, own in itertools.groupby(results, lambda result: owners[result[0]]):
            yield owner, (gradient for _, gradient in own)

    def scores(self, rows: Iterable[torch.Tensor], on_record: Callable[[], None] = lambda: None) -> list[torch.Tensor | None]:
        """The task's scores of each row, in the order of the rows."""
        records = [(row, 0.0) for row in rows]
        found: list[torch.Tensor | None] = [None] * len(records)
        for row, scores in self._map(self.task.scores, records, [[row] for row in range(len(records))], ()):
            found[row] = scores
            on_record()
        return found

    def _map(self, function: Function, records: Sequence[Record], units: Sequence[Sequence[int]], draws: Sequence[int]) -> Iterator[RowResult]:
        """The result of every row. The rows of a unit follow each other."""
        if self.shapes.max_width <= 1:
            # A cache relies on this order.
            for row, record in enumerate(records):
                yield row, self._alone(function, self.task.read(*record))
            return
        # Each row is read again for its batch, so that memory does not grow with the sample.
        lengths = [example.lengths if (example := self.task.read(*record)) else () for record in records]

        def packed(rows: Sequence[int]) -> Iterator[RowResult]:
            results = self._compute(function, records, self.shapes.pack({row: lengths[row] for row in rows if lengths[row]}), True)
            for row in rows:
                yield next(results) if lengths[row] else (row, self._alone(function, self.task.read(*records[row])))

        ordered = [sorted(unit, key=lengths.__getitem__) for unit in units if unit]
        if self.packs:
            yield from packed([row for unit in sorted(ordered, key=lambda unit: lengths[unit[-1]]) for row in unit])
            return
        single = {}
        for unit in ordered:
            if len(unit) == 1 and lengths[unit[0]]:
                single[unit[0]] = lengths[unit[0]]
            else:
                # In shared batches, the number of unfinished sums, and so the memory, would depend on the sample.
                yield from packed(unit)
        placed = self.shapes.place(single, draws or [secrets.randbits(32) for _ in records])
        yield from self._compute(function, records, placed, False)

    def _compute(
        self, function: Function, records: Sequence[Record], batches: Iterable[tuple[Shape, dict[int, int]]], is_packed: bool
    ) -> Iterator[RowResult]:
        for shape, rows in batches:
            examples = {position: example for position, row in rows.items() if (example := self.task.read(*records[row]))}
            # A view would keep the whole batch's results alive during the next batch, whose shape may need that memory.
            results = (None if own is None else own.clone() for own in self._results(function, Batch(shape, examples, is_packed)))
            yield from zip(rows.values(), results, strict=True)

    def _alone(self, function: Function, example: Example | None) -> torch.Tensor | None:
        return None if example is None else self._results(function, Batch.alone(example))[0]

    def _results(self, function: Function, batch: Batch) -> Sequence[torch.Tensor | None]:
        """If the model raises an error, each example is repeated among gaps, in the same shape and position."""
        results = self.isolated.compute(function, batch)
        if results is not None or len(batch.examples) == 1:
            return results or [None]
        return [self._results(function, batch._replace(examples={place: own}))[0] for place, own in batch.examples.items()]

    def _agrees_with_single_records(self) -> bool:
        """Whether a simulation can pack a model of an unlisted type. No privacy claim rests on this test."""
        longest = max((shape.lengths for shape in self.shapes.shared()), default=None)
        if longest is None or self.shapes.patches:
            return False
        examples = [self.task.made_up_example(lengths) for lengths in (tuple(min(5, each) for each in longest), longest)]
        together = Batch(Shape(2, longest, self.shapes.needs_mask), dict(enumerate(examples)), True)
        found = self.isolated.restoring(self.task.gradients, together)
        expected = [self.isolated.restoring(self.task.gradients, Batch.alone(example))[0] for example in examples]
        return all((own - alone).norm() <= TOLERANCE * alone.norm() for own, alone in zip(found, expected))


def _sized(task: Task, packs: bool) -> Shapes:
    """The task's shapes, with limits that follow from the model's sizes and the device."""
    model, shapes, is_gpu = task.model, task.shapes, task.model.device.is_gpu
    max_values = MAX_GPU_VALUES if is_gpu else MAX_CPU_VALUES
    frozen = [(block[0], each) for name, each in model.base.named_parameters() if (block := block_of(name)) and not each.requires_grad]
    # A quantised matrix is stored as one column.
    matrices = [getattr(each, "quant_state", each).shape for _, each in frozen if each.dim() > 1]
    # A token passes at most all of a block's stacked experts.
    values_per_token = sum(each[:-2].numel() * sum(each[-2:]) for each in matrices) + task.stored_logits
    # The memory estimate allows for as many tokens as the longest record has.
    tokens = min(MAX_TOKENS, max(max_values // values_per_token, shapes.patches or shapes.limits[0]))
    width = MAX_TOKENS if packs else MAX_GPU_WIDTH if is_gpu else MAX_CPU_WIDTH
    if not (packs or is_gpu):
        weights = sum(each.numel() for each in matrices) + task.stored_logits * min(matrices[0])
        tokens = min(tokens, CPU_BLOCK_PRODUCTS * len(dict(frozen)) // weights)
    width = min(width, model.device.microbatch or width, max_values // len(model.values))
    return dataclasses.replace(shapes, max_tokens=tokens, max_width=width)
