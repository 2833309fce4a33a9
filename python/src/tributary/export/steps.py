"""Collects the steps of a network while a module is read.

Steps that nothing reads are left out at the end. Knows no operators of PyTorch.
"""

from __future__ import annotations

import math
import struct
from dataclasses import dataclass
from typing import Any, Iterable, Sequence, Union

import torch

from .refusals import Refused

Shape = tuple[int, ...]

#: What operators are with their sides exchanged.
MIRRORED = {"lt": "gt", "gt": "lt", "le": "ge", "ge": "le"}
MIRRORED.update({f: f for f in ("add", "mul", "maximum", "minimum", "eq", "ne")})

#: Steps that give the same numbers in another form.
MOVES = ("reshape", "slice", "cat", "permute", "expand")
COMPARISONS = ("lt", "le", "gt", "ge", "eq", "ne")


@dataclass(frozen=True)
class Value:
    """What an input or a step gives, for one record."""

    number: int
    shape: Shape


@dataclass(frozen=True)
class Weight:
    """A parameter that no step has read as a value yet."""

    name: str
    shape: Shape


#: What an operator may be given: numbers and tensors are the same for all records.
Operand = Union[Value, Weight, torch.Tensor, float]


class Steps:
    """The steps so far. Methods that are named like steps add one, if it takes one.

    Numbers of an input either are computed with, or ``choose`` rows of a table.
    """

    #: Whether the network computes its own loss. Others keep the steps of earlier releases, whose hashes policies list.
    has_loss = False

    def __init__(self, inputs: Iterable[Shape], choose: Iterable[bool]) -> None:
        self.inputs = [Value(number, shape) for number, shape in enumerate(inputs)]
        self._steps: list[dict[str, Any]] = []
        self._seen: dict[str, Value] = {}
        #: Values that later steps must read, and not bypass.
        self.kept: set[Value] = set()
        #: The embedding tables whose padding row is zero, and that nothing else reads.
        self.zero_padded: set[str] = set()
        #: Values that choose rows, with the inputs that they come from.
        self._rows = {value: {value} for value, chooses in zip(self.inputs, choose) if chooses}
        #: How many rows the tables have that an input chooses from.
        self.tables: dict[Value, set[int]] = {value: set() for value in self._rows}

    def add(self, op: str, shape: Sequence[int], /, **fields: Any) -> Value:
        """A step with the fields that are not ``None``, ``False`` or empty: those are what a job has by default."""
        step: dict[str, Any] = {"op": op}
        step.update({key: value for key, value in fields.items() if value is not None and value is not False})
        step = {key: value for key, value in step.items() if value != []}
        # The same step twice is one, but each dropout and random step draws for itself.
        key = repr((step, tuple(shape)))
        if op not in ("dropout", "random") and key in self._seen:
            return self._seen[key]
        self._steps.append(step)
        made = self._seen[key] = Value(len(self.inputs) + len(self._steps) - 1, tuple(shape))
        read = operands(list(step.values()))
        compares = step.get("f") in COMPARISONS and "number" in step
        if op != "embedding" and not compares and any(value in self._rows for value in read):
            if op not in MOVES or not all(value in self._rows for value in read):
                raise Refused(
                    "integer inputs can only index an nn.Embedding or be compared with a number: pass inputs for "
                    "arithmetic as floating-point numbers"
                )
            self._rows[made] = {source for value in read for source in self._rows[value]}
        return made

    def step(self, value: Value) -> dict[str, Any]:
        """The step that gives a value; empty for an input."""
        return self._steps[value.number - len(self.inputs)] if value.number >= len(self.inputs) else {}

    def choose(self, x: Value, count: int) -> bool:
        """Notes that a value chooses from a table of so many rows. Returns false unless it holds an index input."""
        for source in self._rows.get(x, ()):
            self.tables[source].add(count)
        return x in self._rows

    def finish(self, *answers: Value) -> tuple[list[dict[str, Any]], dict[int, int]]:
        """Returns the steps that lead to the answers, and the new number of each value that does, by its old number."""
        needed, open_ = set(), list(answers)
        while open_:
            value = open_.pop()
            if value.number not in needed:
                needed.add(value.number)
                open_ += operands(list(self.step(value).values()))
        steps = [number for number in sorted(needed) if number >= len(self.inputs)]
        numbers = {old: new for new, old in enumerate([*range(len(self.inputs)), *steps])}

        def stored(field: Any) -> Any:
            if isinstance(field, Value):
                return numbers[field.number]
            return [stored(entry) for entry in field] if isinstance(field, (list, tuple)) else field

        kept = [self._steps[number - len(self.inputs)] for number in steps]
        renumbered = [{key: stored(field) for key, field in step.items()} for step in kept]
        return renumbered, {old: numbers[old] for old in needed}

    def value(self, operand: Operand) -> Value:
        """An operand as a value: parameters and constants take a step of their own."""
        if isinstance(operand, Value):
            return operand
        if isinstance(operand, Weight):
            return self.add("parameter", operand.shape, weight=operand.name)
        tensor = torch.as_tensor(operand)
        shape = tuple(tensor.shape) or (1,)
        numbers = _short(tensor.detach().to(torch.float32).reshape(-1).tolist())
        if any(math.isnan(number) or number == math.inf for number in numbers):
            raise Refused("forward() has a constant with NaN or infinity: a job supports only finite constants")
        if -math.inf in numbers:
            masked = tensor == -math.inf
            return self.fill(self.value(tensor.masked_fill(masked, 0)), self.value(masked), -math.inf)
        return self.add("constant", shape, shape=list(shape), values=numbers[:1] if len(set(numbers)) == 1 else numbers)

    def map(self, f: str, x: Operand, *parameters: float) -> Value:
        x = self.value(x)
        return self.add("map", x.shape, x=x, f=f, **{"with": [float(number) for number in parameters]})

    def combine(self, f: str, x: Operand, y: Operand) -> Value:
        """Two operands, at least one of them no number; their shapes are made to fit."""
        left, right = _number(x, y), _number(y, x)
        if right is not None and math.isinf(right):
            # A job holds only finite numbers, and no value of a record exceeds this one.
            right = math.copysign(torch.finfo(torch.float32).max, right)
            f = {"eq": "ge" if right > 0 else "le", "ne": "lt" if right > 0 else "gt"}.get(f, f)
        if right is not None:
            x = self.value(x)
            return self.add("combine", x.shape, x=x, f=f, number=right)
        if left is None:
            x, y = self.value(x), self.value(y)
            return self.add("combine", torch.broadcast_shapes(x.shape, y.shape), x=x, f=f, y=y)
        if f in MIRRORED:
            return self.combine(MIRRORED[f], y, left)
        f, y = ("add", self.map("neg", y)) if f == "sub" else ("mul", self.map("reciprocal", y))
        return self.combine(f, y, left)

    def fill(self, x: Value, mask: Value, filling: Operand) -> Value:
        """``x``, but where the mask is not 0 something else."""
        number = _number(filling, x)
        if number == math.inf:
            raise Refused("forward() fills with infinity: the fill value must be finite or minus infinity")
        if number is None:
            return self.add("fill", x.shape, x=x, mask=mask, y=self.value(filling))
        return self.add("fill", x.shape, x=x, mask=mask, number="lowest" if number == -math.inf else number)

    def reshape(self, x: Operand, shape: Sequence[int]) -> Value:
        x = self.value(x)
        # A job knows no value without dimensions.
        shape = tuple(shape) or (1,)
        if self.step(x).get("op") == "reshape" and x not in self.kept:
            x = self.step(x)["x"]
        return x if x.shape == shape else self.add("reshape", shape, x=x, to=list(shape))

    def permute(self, x: Operand, order: Sequence[int]) -> Value:
        x = self.value(x)
        shape = [x.shape[dim] for dim in order]
        moved = [dim for dim in order if x.shape[dim] != 1]
        if moved == sorted(moved):
            return self.reshape(x, shape)
        return self.add("permute", shape, x=x, to=list(order))

    def slice(self, x: Operand, dim: int, start: int, end: int, step: int = 1) -> Value:
        x = self.value(x)
        size = len(range(start, end, step))
        if size == x.shape[dim]:
            return x
        fields: dict[str, Any] = {"dim": dim, "from": start, "to": end, "step": step if step != 1 else None}
        return self.add("slice", [*x.shape[:dim], size, *x.shape[dim + 1 :]], x=x, **fields)

    def cat(self, x: Sequence[Operand], dim: int) -> Value:
        parts = [self.value(part) for part in x]
        if len(parts) == 1:
            return parts[0]
        size = sum(part.shape[dim] for part in parts)
        return self.add("cat", [*parts[0].shape[:dim], size, *parts[0].shape[dim + 1 :]], x=parts, dim=dim)

    def expand(self, x: Operand, shape: Sequence[int]) -> Value:
        x, shape = self.value(x), tuple(shape) or (1,)
        x = self.reshape(x, [1] * (len(shape) - len(x.shape)) + list(x.shape))
        return x if x.shape == tuple(shape) else self.add("expand", shape, x=x, to=list(shape))

    def reduce(self, f: str, x: Operand, dims: Sequence[int]) -> Value:
        x = self.value(x)
        shape = [1 if dim in dims else size for dim, size in enumerate(x.shape)]
        return self.add("reduce", shape, x=x, f=f, dims=list(dims))

    def matmul(self, x: Operand, y: Operand) -> Value:
        x, y = self.value(x), self.value(y)
        before = torch.broadcast_shapes(x.shape[:-2], y.shape[:-2])
        return self.add("matmul", [*before, x.shape[-2], y.shape[-1]], x=x, y=y)


def tensor_names(steps: Iterable[dict[str, Any]]) -> set[str]:
    """The names of the tensors that the steps read."""
    return {name for step in steps for field, name in step.items() if field.endswith(("weight", "bias"))}


def operands(field: Any) -> list[Value]:
    """The values in a step's field."""
    if isinstance(field, list):
        return [value for entry in field for value in operands(entry)]
    return [field] if isinstance(field, Value) else []


def _number(operand: Operand, beside: Operand) -> Union[float, None]:
    """An operand that is one number, and does not change the shape of what is beside it."""
    if isinstance(operand, (Value, Weight)):
        return None
    if isinstance(operand, torch.Tensor):
        shape = beside.shape if isinstance(beside, (Value, Weight)) else ()
        fits = all(own in (1, size) for own, size in zip(reversed(operand.shape), reversed(shape)))
        if not fits or operand.dim() > len(shape) or bool((operand != operand.reshape(-1)[0]).any()):
            return None
        operand = operand.reshape(-1)[0].item()
    return _short([float(operand)])[0]


def _short(numbers: list[float]) -> list[float]:
    """The shortest decimal numbers that are the same in single precision."""

    def single(number: float) -> float:
        return float(struct.unpack("f", struct.pack("f", number))[0])

    def short(number: float) -> float:
        if not math.isfinite(number) or number == int(number):
            return number
        tries = (float(f"{number:.{digits}g}") for digits in range(1, 10))
        return next((text for text in tries if single(text) == single(number)), number)

    return [short(number) for number in numbers]
