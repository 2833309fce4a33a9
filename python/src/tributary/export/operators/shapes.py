"""Operators that move numbers about, and those that take dimensions together."""

from __future__ import annotations

import math
from functools import partial
from typing import Any, Optional, Sequence, Union

import torch

from . import KNOWN, known
from ..refusals import Refused
from ..steps import Operand, Shape, Steps, Value, Weight

Dims = Union[int, Sequence[int], None]


def same_numbers(to: Steps, x: Operand, result: Shape, **_: Any) -> Value:
    return to.reshape(x, result)


# Sizes are fixed, so every kind of view is the same step, and a copy none.
VIEWS = "view reshape _unsafe_view flatten unflatten squeeze unsqueeze clone alias contiguous lift_fresh_copy"
KNOWN.update({name: same_numbers for name in VIEWS.split()})


@known("expand")
def expand(to: Steps, x: Operand, result: Shape, **_: Any) -> Value:
    return to.expand(x, result)


@known("repeat")
def repeat(to: Steps, x: Operand, repeats: Sequence[int], **_: Any) -> Value:
    x = to.value(x)
    x = to.reshape(x, [1] * (len(repeats) - len(x.shape)) + list(x.shape))
    for dim, times in enumerate(repeats):
        x = to.cat([x] * times, dim)
    return x


@known("permute")
def permute(to: Steps, x: Operand, dims: Sequence[int], **_: Any) -> Value:
    return to.permute(x, [dim % len(dims) for dim in dims])


@known("transpose")
def transpose(to: Steps, x: Operand, dim0: int, dim1: int, result: Shape, **_: Any) -> Value:
    order = list(range(len(result)))
    order[dim0], order[dim1] = order[dim1], order[dim0]
    return to.permute(x, order)


@known("slice")
def part(to: Steps, x: Operand, dim: int, start: Optional[int], end: Optional[int], step: int, **_: Any) -> Value:
    x = to.value(x)
    dim %= len(x.shape)
    first, last, step = slice(start, end, step).indices(x.shape[dim])
    return to.slice(x, dim, first, last, step)


@known("select")
def select(to: Steps, x: Operand, dim: int, index: int, result: Shape, **_: Any) -> Value:
    x = to.value(x)
    dim %= len(x.shape)
    index %= x.shape[dim]
    return to.reshape(to.slice(x, dim, index, index + 1), result)


@known("split", "split_with_sizes", "chunk", "unbind")
def split(to: Steps, x: Operand, result: Sequence[Shape], dim: int, **_: Any) -> list[Value]:
    x = to.value(x)
    dim %= len(x.shape)
    parts, start = [], 0
    for shape in result:
        # `unbind` takes the dimension away.
        end = start + (shape[dim] if len(shape) == len(x.shape) else 1)
        parts.append(to.reshape(to.slice(x, dim, start, end), shape))
        start = end
    return parts


@known("cat")
def cat(to: Steps, tensors: Sequence[Operand], dim: int, result: Shape, **_: Any) -> Value:
    return to.cat([part for part in tensors if 0 not in getattr(part, "shape", ())], dim % len(result))


@known("stack")
def stack(to: Steps, tensors: Sequence[Operand], dim: int, result: Shape, **_: Any) -> Value:
    dim %= len(result)
    shape = [*result[:dim], 1, *result[dim + 1 :]]
    return to.cat([to.reshape(tensor, shape) for tensor in tensors], dim)


@known("copy", "fill")
def written(to: Steps, result: Shape, src: Optional[Operand] = None, value: Operand = 0, **_: Any) -> Operand:
    """What a part becomes that forward() assigns to."""
    new = value if src is None else src
    return to.expand(new, result) if isinstance(new, (Value, Weight)) else torch.as_tensor(new).expand(result)


@known("slice_scatter")
def with_part(
    to: Steps, x: Operand, src: Operand, dim: int, start: Optional[int], end: Optional[int], step: int, **_: Any
) -> Value:
    x = to.value(x)
    dim %= len(x.shape)
    first, last, step = slice(start, end, step).indices(x.shape[dim])
    if step != 1:
        raise Refused("forward() assigns to a strided slice: use torch.where with a mask")
    sides = [to.slice(x, dim, 0, first)] if first > 0 else []
    return to.cat([*sides, src, *([to.slice(x, dim, last, x.shape[dim])] if last < x.shape[dim] else [])], dim)


@known("flip")
def flip(to: Steps, x: Operand, dims: Sequence[int], **_: Any) -> Value:
    x = to.value(x)
    for dim in dims_of(x, dims):
        x = pick(to, x, dim, torch.arange(x.shape[dim] - 1, -1, -1))
    return x


def pick(to: Steps, x: Value, dim: int, positions: torch.Tensor) -> Value:
    """Positions that are the same for all records, one after the other."""
    if positions.dtype == torch.bool:
        if positions.dim() > 1:
            raise Refused("forward() indexes with a mask over several dimensions: reshape to one dimension first")
        positions = positions.nonzero()
    numbers = [number % x.shape[dim] for number in positions.reshape(-1).tolist()]
    # Neighbours are one slice.
    starts = [at for at, number in enumerate(numbers) if at == 0 or number != numbers[at - 1] + 1]
    runs = [numbers[start:end] for start, end in zip(starts, [*starts[1:], len(numbers)])]
    return to.cat([to.slice(x, dim, run[0], run[-1] + 1) for run in runs], dim)


def dims_of(x: Value, dim: Dims) -> list[int]:
    """Dimensions as jobs count them; all where none is named."""
    named = [dim] if isinstance(dim, int) else list(dim or range(len(x.shape)))
    return sorted(number % len(x.shape) for number in named)


def reduction(f: str, to: Steps, x: Operand, result: Shape, dim: Dims = None, **_: Any) -> Value:
    x = to.value(x)
    return to.reshape(to.reduce(f, x, dims_of(x, dim)), result)


REDUCTIONS = {"mean": "mean", "sum": "sum", "amax": "max", "amin": "min"}
KNOWN.update({name: partial(reduction, f) for name, f in REDUCTIONS.items()})


for _name, _f in (("any", "max"), ("all", "min")):
    KNOWN[_name] = partial(lambda f, to, x, **rest: reduction(f, to, to.combine("ne", x, 0), **rest), _f)


def variance(
    root: bool,
    to: Steps,
    x: Operand,
    result: Shape,
    dim: Dims = None,
    unbiased: bool = True,
    correction: Optional[float] = None,
    **_: Any,
) -> Value:
    x = to.value(x)
    dims = dims_of(x, dim)
    count = math.prod(x.shape[number] for number in dims)
    less = float(unbiased) if correction is None else correction
    x = to.reduce("variance", x, dims)
    x = x if less == 0 else to.combine("mul", x, count / (count - less))
    return to.reshape(safe_root(to, x) if root else x, result)


KNOWN.update({"var": partial(variance, False), "std": partial(variance, True)})


@known("linalg_vector_norm")
def length(to: Steps, x: Operand, ord: float, result: Shape, dim: Dims = None, **_: Any) -> Value:
    if ord == 1:
        return reduction("sum", to, to.map("abs", x), result, dim)
    if ord != 2:
        raise Refused(f"forward() takes a norm of order {ord}: only orders 1 and 2 are supported")
    return safe_root(to, reduction("sum", to, to.map("pow", x, 2), result, dim))


def safe_root(to: Steps, x: Value) -> Value:
    """The square root with a gradient of zero at zero, as PyTorch's norms and standard deviations have it."""
    return to.map("sqrt", to.map("clamp", x, 1e-24))


@known("logsumexp")
def logsumexp(to: Steps, x: Operand, dim: Dims, result: Shape, **_: Any) -> Value:
    x = to.value(x)
    dims = dims_of(x, dim)
    largest = to.reduce("max", x, dims)
    total = to.reduce("sum", to.map("exp", to.combine("sub", x, largest)), dims)
    return to.reshape(to.combine("add", to.map("log", total), largest), result)


def softmax(log: bool, to: Steps, x: Operand, dim: int, result: Shape, **_: Any) -> Value:
    return to.add("softmax", result, x=to.value(x), dim=dim % len(result), log=log)


KNOWN.update({"softmax": partial(softmax, False), "log_softmax": partial(softmax, True)})
