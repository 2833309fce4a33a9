"""Keeps missing target elements out of a loss that was written for complete targets.

Each value that is computed from a target has a mask of its missing elements. Element-wise steps pass the mask on, and
reductions skip the masked elements. A masked element may hold any number, even NaN, because a ``fill`` step stops its
gradient before it reaches a parameter.
"""

from __future__ import annotations

import contextlib
import functools
import math
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Optional

from .steps import MOVES, Shape, Steps, Value, operands

#: What a masked element becomes, so that it does not affect a reduction.
NEUTRAL = {"sum": 0.0, "mean": 0.0, "max": -math.inf, "min": 3e38}

Masked = tuple[Value, Optional[Value]]


class MaskedSteps(Steps):
    """Steps that track missing elements."""

    has_loss = True

    def __init__(self, inputs: Iterable[Shape], choose: Iterable[bool]) -> None:
        super().__init__(inputs, choose)
        #: For each value with missing elements, a value of the same shape that is 1 at those elements.
        self.masks: dict[Value, Value] = {}
        #: Masked single numbers that come from a reduction, such as one of several losses that are added up.
        self._terms: set[Value] = set()

    def mask_like(self, prediction: Value, target: Value) -> Value:
        """Returns the prediction, masked where the target is missing if the shapes show which elements correspond."""
        shape = _aligned(target.shape, prediction.shape)
        if shape is None:
            return prediction
        with self._unmasked() as masks:
            mask = self.expand(self.reshape(masks[target], shape), prediction.shape)
            masked = self.fill(prediction, mask, 0.0)
        self.masks[masked] = mask
        return masked

    def without_gaps(self, x: Value) -> Value:
        """Returns ``x`` with zeros for its missing elements."""
        with self._unmasked() as masks:
            return self.fill(x, masks[x], 0.0) if x in masks else x

    def add(self, op: str, shape: Sequence[int], /, **fields: Any) -> Value:
        masked = [value for value in operands(list(fields.values())) if value in self.masks]
        if not masked:
            return super().add(op, shape, **fields)
        if op == "reduce" and fields["f"] == "variance":
            deviations = self.combine("sub", fields["x"], self.reduce("mean", fields["x"], fields["dims"]))
            return self.reduce("mean", self.map("pow", deviations, 2), fields["dims"])
        are_terms = self._terms.issuperset(masked)
        with self._unmasked() as masks:
            if op == "combine" and are_terms and "y" in fields and _adds_up(fields["f"], len(masked), shape):
                made, mask = self._sum_of_terms(masks, fields)
            else:
                made, mask = self._masked_step(masks, op, tuple(shape), fields)
        if mask is not None:
            self.masks[made] = mask
            if math.prod(shape) == 1 and (are_terms or op == "reduce"):
                self._terms.add(made)
        return made

    @contextlib.contextmanager
    def _unmasked(self) -> Iterator[dict[Value, Value]]:
        """Suspends the tracking, and yields the masks."""
        masks, self.masks = self.masks, {}
        try:
            yield masks
        finally:
            self.masks = masks

    def _masked_step(self, masks: dict[Value, Value], op: str, shape: Shape, fields: dict[str, Any]) -> Masked:
        def step(**changed: Any) -> Value:
            return self.add(op, shape, **{**fields, **changed})

        def filled(value: Value, number: float = 0.0) -> Value:
            return self.fill(value, masks[value], number) if value in masks else value

        def mask_of(value: Value) -> Value:
            return masks[value] if value in masks else self.expand(0.0, value.shape)

        x: Any = fields.get("x")
        if op in MOVES:
            return step(), step(x=[mask_of(part) for part in x] if op == "cat" else masks[x])
        if op == "pad":
            return step(), step(x=masks[x], number=None)
        if op == "reduce":
            made = step(x=filled(x, NEUTRAL[fields["f"]]))
            if fields["f"] == "mean":
                present = step(x=self.map("not", masks[x]))
                made = self.combine("div", made, self.map("clamp", present, 1e-12))
            return made, step(x=masks[x], f="min")
        if op == "matmul":
            return step(x=filled(x), y=filled(fields["y"])), None
        if op == "argsort":
            return step(), self.expand(self.reduce("max", masks[x], [fields["dim"]]), shape)
        if op == "softmax":
            made, mask = step(x=filled(x, -math.inf)), masks[x]
        elif op == "gather":
            index = filled(fields["index"])
            made = step(index=index)
            mask = self.combine("maximum", step(x=mask_of(x), index=index), mask_of(fields["index"]))
        elif op in ("pool", "resize"):
            made, mask = step(x=filled(x)), self.combine("ne", step(x=masks[x]), 0)
        elif op in ("map", "combine", "fill", "dropout"):
            read = {name: value for name, value in fields.items() if isinstance(value, Value)}
            each = dict.fromkeys(self.expand(masks[value], shape) for value in read.values() if value in masks)
            mask = functools.reduce(functools.partial(self.combine, "maximum"), each)
            exposed = {name: value for name, value in read.items() if masks.get(value) != mask}
            return step(**{name: self.fill(self.expand(value, shape), mask, 0.0) for name, value in exposed.items()}), mask
        else:
            # The step spreads the NaN of a missing element, so the record is skipped and counted as not finite.
            return step(), None
        return self.fill(made, mask, 0.0), mask

    def _sum_of_terms(self, masks: dict[Value, Value], fields: dict[str, Any]) -> Masked:
        """Adds two losses. One whose targets are all missing counts as zero, and does not remove the other."""
        terms = [fields["x"], fields["y"]]
        left, right = (self.fill(term, masks[term], 0.0) if term in masks else term for term in terms)
        both = self.combine("minimum", masks[terms[0]], masks[terms[1]]) if set(terms) <= masks.keys() else None
        return self.combine(fields["f"], left, right), both


def _adds_up(operator: str, masked_operands: int, shape: Sequence[int]) -> bool:
    return math.prod(shape) == 1 and (operator == "add" or (operator == "sub" and masked_operands == 2))


def _aligned(target: Shape, prediction: Shape) -> Shape | None:
    """Returns the shape in which a target broadcasts to a prediction that may have a further dimension for classes."""

    def sizes(shape: Shape) -> list[int]:
        return [size for size in shape if size != 1]

    if sizes(target) == sizes(prediction):
        return prediction
    shapes = [(*prediction[:dim], 1, *prediction[dim + 1 :]) for dim in range(1, len(prediction))]
    fitting = [shape for shape in shapes if sizes(shape) == sizes(target)]
    # Pictures and volumes have their classes first. In a sequence, they may be first or last.
    is_clear = len(fitting) == 1 or (len(prediction) > 3 and shapes[0] in fitting)
    return fitting[0] if is_clear else None
