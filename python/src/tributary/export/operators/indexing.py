"""Operators that select or order elements by positions, which may depend on the record."""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import partial
from typing import Any

import torch

from ..refusals import Refused
from ..steps import Operand, Shape, Steps, Value, Weight
from . import KNOWN, known
from .shapes import pick

#: With more runs of consecutive constant positions, one gather replaces a slice for each run.
MAX_SLICES = 16


def positions(to: Steps, size: int, dim: int, rank: int) -> Value:
    """Returns 0 to ``size - 1`` along one of ``rank`` dimensions."""
    return to.reshape(to.value(torch.arange(size)), [size if at == dim else 1 for at in range(rank)])


@known("gather")
def gather(to: Steps, x: Operand, dim: int, index: Operand, **_: Any) -> Value:
    x, index = to.value(x), to.value(index)
    dim %= len(x.shape)
    for other, size in enumerate(index.shape):
        x = x if other == dim else to.slice(x, other, 0, size)
    return to.add("gather", index.shape, x=x, dim=dim, index=index)


def take(to: Steps, x: Value, dim: int, index: Operand) -> Value:
    """Returns the slices of ``x`` along ``dim`` that the elements of ``index`` name."""
    if not isinstance(index, (Value, Weight)):
        index = torch.as_tensor(index)
        if not to.has_loss or index.dtype == torch.bool or (index.reshape(-1).diff() != 1).sum() < MAX_SLICES:
            return pick(to, x, dim, index)
        index = index % x.shape[dim]
    index = to.value(index)
    count = math.prod(index.shape)
    index = to.reshape(index, [count if at == dim else 1 for at in range(len(x.shape))])
    taken: Value = gather(to, x, dim, to.expand(index, [*x.shape[:dim], count, *x.shape[dim + 1 :]]))
    return taken


@known("index_select")
def index_select(to: Steps, x: Operand, dim: int, index: Operand, **_: Any) -> Value:
    x = to.value(x)
    return take(to, x, dim % len(x.shape), index)


@known("index")
def index(
    to: Steps, x: Operand, indices: Sequence[Operand | None], result: Shape, node: Any, **_: Any
) -> Value:
    x, named = to.value(x), [(dim, entry) for dim, entry in enumerate(indices) if entry is not None]
    first, last = named[0][0], named[-1][0]
    if len(named) == 1 and isinstance(named[0][1], torch.Tensor):
        return to.reshape(take(to, x, *named[0]), result)
    if any(entry.meta["val"].dtype == torch.bool for entry in node.args[1] if entry is not None):
        raise Refused("a shape depends on the record: multiply by a mask instead")
    if last - first >= len(named):
        raise Refused("forward() has index lists for dimensions that are not adjacent: permute the dimensions first")
    flat = to.value(0.0)
    for dim, entry in named:
        entry = to.value(entry)
        entry = to.fill(entry, to.combine("lt", entry, 0), to.combine("add", entry, x.shape[dim]))
        flat = to.combine("add", to.combine("mul", flat, x.shape[dim]), entry)
    x = to.reshape(x, [*x.shape[:first], math.prod(x.shape[first : last + 1]), *x.shape[last + 1 :]])
    return to.reshape(take(to, x, first, flat), result)


@known("scatter")
def scatter(
    to: Steps, x: Operand, dim: int, index: Operand, src: Operand | None = None, value: Operand = 0, **options: Any
) -> Value:
    """Compares each position with each index. Of several elements for one position, the last is written."""
    x, index = to.value(x), to.value(index)
    dim, rank = dim % len(x.shape), len(x.shape)
    if options.get("reduce") or any(a != b for at, (a, b) in enumerate(zip(x.shape, index.shape)) if at != dim):
        raise Refused("scatter has `reduce`, or an index that is smaller than its input: use one_hot and a sum")
    spread = to.reshape(index, [*index.shape[:dim], 1, *index.shape[dim:]])
    hits = to.combine("eq", spread, positions(to, x.shape[dim], dim, rank + 1))
    order = to.combine("add", positions(to, index.shape[dim], dim + 1, rank + 1), 1)
    last = to.reshape(to.reduce("max", to.combine("mul", hits, order), [dim + 1]), x.shape)
    new = value if src is None else gather(to, src, dim, to.map("clamp", to.combine("sub", last, 1), 0))
    return to.fill(x, last, new)


@known("index_add")
def index_add(to: Steps, x: Operand, dim: int, index: Operand, source: Operand, alpha: float = 1, **_: Any) -> Value:
    x, index = to.value(x), to.value(index)
    hits = one_hot(to, index, (math.prod(index.shape), x.shape[dim]))
    added: Value = KNOWN["add"](to, x, times_matrix(to, to.value(source), dim, hits), alpha)
    return added


@known("scatter_add")
def scatter_add(to: Steps, x: Operand, dim: int, index: Operand, src: Operand, **_: Any) -> Any:
    x, index, src = to.value(x), to.value(index), to.value(src)
    dim, rank = dim % len(x.shape), len(x.shape)
    if src.shape != index.shape or any(a != b for at, (a, b) in enumerate(zip(x.shape, index.shape)) if at != dim):
        raise Refused("scatter_add has an index that is smaller than its input or its source: slice those first")
    # Graph networks repeat one list of positions for all features.
    listed = to.step(index)["x"] if to.step(index).get("op") == "expand" else index
    if math.prod(listed.shape) == listed.shape[dim] == index.shape[dim]:
        return index_add(to, x, dim, listed, src)
    terms = to.combine("mul", one_hot(to, index, (*index.shape, x.shape[dim])), to.reshape(src, (*src.shape, 1)))
    sums = to.permute(to.reduce("sum", terms, [dim]), [*range(dim), rank, *range(dim + 1, rank), dim])
    return to.combine("add", x, to.reshape(sums, x.shape))


@known("index_put")
def index_put(to: Steps, x: Operand, indices: Sequence[Any], values: Operand, accumulate: bool, node: Any, **_: Any) -> Value:
    x, given, values = to.value(x), values, to.value(values)
    *before, last = indices
    if not accumulate and not any(isinstance(entry, (Value, Weight)) for entry in indices):
        # Each element learns the position of the value that is written to it, counted from 1.
        order = torch.arange(1, math.prod(values.shape) + 1).reshape(values.shape)
        sources = torch.ops.aten.index_put(torch.zeros(x.shape, dtype=torch.long), indices, order)
        values = to.reshape(values, [order.numel()])
        new = values if order.numel() == 1 else to.reshape(take(to, values, 0, to.value((sources - 1).clamp(min=0))), x.shape)
        return to.fill(x, to.value(sources > 0), new)
    is_mask = node.args[1][-1].meta["val"].dtype == torch.bool and all(entry is None for entry in before)
    rest = len(x.shape) - len(before) - len(last.shape)
    if accumulate or not is_mask or math.prod(values.shape[::-1][rest:]) > 1:
        raise Refused("forward() assigns to positions that depend on the record: use torch.where, scatter or scatter_add")
    return to.fill(x, to.reshape(last, [*last.shape, *[1] * rest]), given)


@known("one_hot")
def one_hot(to: Steps, x: Operand, result: Shape, **_: Any) -> Value:
    x = to.reshape(x, [*result[:-1], 1])
    # The gather gives NaN for a class that does not exist, where PyTorch fails.
    classes = positions(to, result[-1], len(result) - 1, len(result))
    valid = gather(to, to.expand(1.0, result), -1, x)
    return to.combine("mul", to.combine("eq", x, classes), valid)


@known("argsort")
def argsort(to: Steps, x: Operand, dim: int = -1, descending: bool = False, **_: Any) -> Value:
    x = to.map("neg", x) if descending else to.value(x)
    return to.add("argsort", x.shape, x=x, dim=dim % len(x.shape))


@known("sort")
def sort(to: Steps, x: Operand, dim: int, descending: bool, **_: Any) -> list[Value]:
    order = argsort(to, x, dim, descending)
    return [gather(to, x, dim, order), order]


@known("topk")
def topk(to: Steps, x: Operand, k: int, dim: int, largest: bool, **_: Any) -> list[Value]:
    order = argsort(to, x, dim, largest)
    order = to.slice(order, dim % len(order.shape), 0, k)
    return [gather(to, x, dim, order), order]


def position_of_extreme(largest: bool, to: Steps, x: Operand, dim: int | None, result: Shape, **_: Any) -> Value:
    x = to.value(x)
    x = to.reshape(x, [math.prod(x.shape)]) if dim is None else x
    return to.reshape(topk(to, x, 1, dim or 0, largest)[1], result)


KNOWN.update(argmax=partial(position_of_extreme, True), argmin=partial(position_of_extreme, False))


def extreme(
    f: str, to: Steps, x: Operand, result: Any, dim: int | None = None, other: Operand | None = None, **_: Any
) -> Any:
    if other is not None:
        return to.combine(f"{f}imum", x, other)
    if dim is None:
        return KNOWN[f"a{f}"](to, x, result)
    return [KNOWN[f"a{f}"](to, x, result[0], dim), position_of_extreme(f == "max", to, x, dim, result[0])]


KNOWN.update({f: partial(extreme, f) for f in ("max", "min")})


@known("unfold")
def unfold(to: Steps, x: Operand, dimension: int, size: int, step: int, result: Shape, **_: Any) -> Value:
    x = to.value(x)
    dim, rank = dimension % len(x.shape), len(x.shape)
    if size == step:
        windows = to.slice(x, dim, 0, result[dim] * size)
    else:
        starts = to.combine("mul", positions(to, result[dim], 0, 2), step)
        windows = take(to, x, dim, to.combine("add", starts, positions(to, size, 1, 2)))
    windows = to.reshape(windows, [*x.shape[:dim], result[dim], size, *x.shape[dim + 1 :]])
    return to.permute(windows, [*range(dim + 1), *range(dim + 2, rank + 1), dim + 1])


@known("cumsum")
def cumsum(to: Steps, x: Operand, dim: int, **_: Any) -> Value:
    x = to.value(x)
    size = x.shape[dim]
    return times_matrix(to, x, dim, to.combine("le", positions(to, size, 0, 2), positions(to, size, 1, 2)))


def times_matrix(to: Steps, x: Value, dim: int, matrix: Value) -> Value:
    """Multiplies the vectors along ``dim`` by a matrix."""
    order = list(range(len(x.shape)))
    order[dim], order[-1] = order[-1], order[dim]
    x = to.permute(x, order)
    product = to.matmul(to.reshape(x, [math.prod(x.shape[:-1]), x.shape[-1]]), matrix)
    return to.permute(to.reshape(product, [*x.shape[:-1], matrix.shape[1]]), order)
