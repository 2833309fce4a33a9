"""Operators that have parameters, attention, and dropout."""

from __future__ import annotations

import math
from functools import partial
from typing import Any, Optional, Sequence

import torch

from .indexing import positions, take
from . import KNOWN, known
from ..refusals import Refused
from ..steps import Operand, Shape, Steps, Value, Weight


def name(what: str, operand: Optional[Operand]) -> Optional[str]:
    """The name of a parameter that a step has to name."""
    if operand is None:
        return None
    if not isinstance(operand, Weight):
        raise Refused(f"{what} is computed, but must be a plain parameter: remove parametrisations such as weight_norm")
    return operand.name


@known("linear")
def linear(to: Steps, x: Operand, weight: Operand, result: Shape, bias: Optional[Operand] = None, **_: Any) -> Value:
    if isinstance(weight, Weight) and (bias is None or isinstance(bias, Weight)):
        return to.add("linear", result, x=to.value(x), weight=weight.name, bias=name("a bias", bias))
    product = matmul(to, x, result, to.permute(weight, (1, 0)))
    return product if bias is None else to.combine("add", product, bias)


@known("matmul")
def matmul(to: Steps, x: Operand, result: Shape, other: Operand, **_: Any) -> Value:
    x, y = to.value(x), to.value(other)
    x = to.reshape(x, (1, *x.shape)) if len(x.shape) == 1 else x
    y = to.reshape(y, (*y.shape, 1)) if len(y.shape) == 1 else y
    return to.reshape(to.matmul(x, y), result)


@known("mm", "bmm")
def product(to: Steps, x: Operand, mat2: Operand, **_: Any) -> Value:
    return to.matmul(x, mat2)


def product_and_sum(first: str, second: str, to: Steps, x: Operand, beta: float, alpha: float, **given: Any) -> Value:
    both = to.matmul(given[first], given[second])
    both = both if alpha == 1 else to.combine("mul", both, alpha)
    return to.combine("add", both, x if beta == 1 else to.combine("mul", x, beta))


KNOWN["addmm"] = partial(product_and_sum, "mat1", "mat2")
KNOWN["baddbmm"] = partial(product_and_sum, "batch1", "batch2")


def norm(
    kind: str,
    to: Steps,
    x: Operand,
    weight: Optional[Operand],
    result: Shape,
    eps: Optional[float],
    bias: Optional[Operand] = None,
    num_groups: Optional[int] = None,
    normalized_shape: Sequence[int] = (),
    running_mean: Optional[Operand] = None,
    **_: Any,
) -> Value:
    if running_mean is not None:
        raise Refused("a normalisation layer keeps running statistics over records: set track_running_stats=False")
    if any(operand is not None and not isinstance(operand, Weight) for operand in (weight, bias)):
        x = norm(kind, to, x, None, result, eps, None, num_groups, normalized_shape)
        shape = normalized_shape or [result[1], *[1] * (len(result) - 2)]
        x = x if weight is None else to.combine("mul", x, to.reshape(weight, shape))
        return x if bias is None else to.combine("add", x, to.reshape(bias, shape))
    fields = {
        "kind": "group" if kind == "instance" else kind,
        "groups": result[1] if kind == "instance" else num_groups,
        "dims": len(normalized_shape) if len(normalized_shape) > 1 else None,
        # That of single precision, as PyTorch has it.
        "eps": torch.finfo(torch.float32).eps if eps is None else eps,
        "weight": name("the weight of a normalisation layer", weight),
        "bias": name("the bias of a normalisation layer", bias),
    }
    return to.add("norm", result, x=to.value(x), **fields)


KNOWN.update({f"{kind}_norm": partial(norm, kind) for kind in ("group", "layer", "instance", "rms")})


@known("_native_batch_norm_legit_no_training", "batch_norm")
def fixed_norm(
    to: Steps,
    x: Operand,
    weight: Optional[Operand],
    bias: Optional[Operand],
    running_mean: Optional[Operand],
    running_var: Optional[Operand],
    eps: float,
    result: Any,
    training: bool = False,
    **_: Any,
) -> Any:
    """A batch norm that keeps its means: each channel has a scale and a shift."""
    if training or running_mean is None or running_var is None:
        raise Refused(
            "forward() calls batch_norm: it mixes the records of a batch, so per-record gradients do not exist. "
            "tributary.group_norm(model) puts GroupNorm in its place; with `origin` or `base`, batch norm is allowed "
            "and keeps its running statistics"
        )
    x = to.value(x)
    scale = to.map("rsqrt", to.combine("add", running_var, eps))
    scale = scale if weight is None else to.combine("mul", scale, weight)
    shift = to.combine("mul", to.combine("mul", running_mean, -1.0), scale)
    shift = shift if bias is None else to.combine("add", shift, bias)
    channels = [1, -1, *[1] * (len(x.shape) - 2)]
    channels[1] = x.shape[1]
    made = to.combine("add", to.combine("mul", x, to.reshape(scale, channels)), to.reshape(shift, channels))
    return [made, None, None] if isinstance(result, list) else made


@known("embedding")
def embedding(
    to: Steps, weight: Operand, indices: Operand, padding_idx: int, scale_grad_by_freq: bool, result: Shape, node: Any, **_: Any
) -> Value:
    if scale_grad_by_freq:
        raise Refused("an embedding's gradients depend on all rows of a batch: leave scale_grad_by_freq out")
    if isinstance(indices, Value) and isinstance(weight, Weight) and to.choose(indices, weight.shape[0]):
        rows = to.add("embedding", result, x=indices, weight=weight.name)
    else:
        rows = to.reshape(take(to, to.value(weight), 0, indices if padding_idx < 0 else to.value(indices)), result)
    is_zero = isinstance(weight, Weight) and weight.name in to.zero_padded
    if padding_idx < 0 or (isinstance(weight, Weight) and not is_zero and not node.args[0].meta["val"].requires_grad):
        return rows
    is_padding = to.reshape(to.combine("eq", to.value(indices), padding_idx), [*result[:-1], 1])
    # Zeros also keep out the noise that a private job adds to the row. `with_zero_padding` recognises this step by its
    # constant, where any other fill has a number.
    return to.fill(rows, is_padding, to.value(0.0) if is_zero else to.map("detach", rows))


@known("scaled_dot_product_attention")
def attention(
    to: Steps,
    query: Operand,
    key: Operand,
    value: Operand,
    attn_mask: Optional[Operand],
    dropout_p: float,
    is_causal: bool,
    scale: Optional[float],
    enable_gqa: bool,
    result: Shape,
    node: torch.fx.Node,
    **_: Any,
) -> Value:
    if enable_gqa:
        heads, dim = result[-3], len(result) - 3
        key, value = (take(to, each, dim, torch.arange(heads) * each.shape[dim] // heads) for each in map(to.value, (key, value)))
    adds = False
    if isinstance(attn_mask, torch.Tensor):
        # Usual masks are 0 and minus infinity, and the most usual one has a word of its own.
        if attn_mask.dtype != torch.bool and bool(((attn_mask == 0) | (attn_mask == -math.inf)).all()):
            attn_mask = attn_mask == 0
        adds = attn_mask.dtype != torch.bool
        if not adds and attn_mask.dim() > 1 and torch.equal(attn_mask, torch.ones_like(attn_mask).tril()):
            attn_mask, is_causal = None, True
    elif attn_mask is not None:
        source = node.args[3] if len(node.args) > 3 else node.kwargs["attn_mask"]
        adds = isinstance(source, torch.fx.Node) and source.meta["val"].dtype != torch.bool
    mask = None if attn_mask is None else to.value(attn_mask)
    q, k, v = to.value(query), to.value(key), to.value(value)
    if to.has_loss and isinstance(attn_mask, Value) and not adds:
        # A query without any key, as in left padding, gives zeros in PyTorch, where a softmax would give NaN.
        is_empty = to.map("not", to.reduce("max", attn_mask, [len(attn_mask.shape) - 1]))
        mask = to.combine("maximum", attn_mask, is_empty)
        return to.fill(_attend(to, (q, k, v), mask, adds, is_causal, scale, dropout_p, result), is_empty, 0.0)
    return _attend(to, (q, k, v), mask, adds, is_causal, scale, dropout_p, result)


def _attend(
    to: Steps, operands: Sequence[Value], mask: Optional[Value], adds: bool, is_causal: bool, scale: Optional[float], dropout_p: float, result: Shape
) -> Value:
    q, k, v = operands
    if dropout_p == 0:
        return to.add("attention", result, q=q, k=k, v=v, mask=mask, adds_mask=adds, causal=is_causal, scale=scale)
    # The step `attention` does not expose the weights that dropout applies to.
    rank = len(k.shape)
    scores = to.matmul(q, to.permute(k, [*range(rank - 2), rank - 1, rank - 2]))
    scores = to.combine("mul", scores, q.shape[-1] ** -0.5 if scale is None else scale)
    if is_causal:
        mask, adds = to.combine("ge", positions(to, q.shape[-2], 0, 2), positions(to, k.shape[-2], 1, 2)), False
    if mask is not None:
        scores = to.combine("add", scores, mask) if adds else to.fill(scores, to.map("not", mask), -math.inf)
    weights = to.add("softmax", scores.shape, x=scores, dim=len(scores.shape) - 1)
    return to.matmul(to.add("dropout", scores.shape, x=weights, share=dropout_p), v)


@known("native_dropout", "dropout")
def dropout(to: Steps, x: Operand, p: float, train: Optional[bool], result: Any, **_: Any) -> Any:
    x = to.value(x)
    x = to.add("dropout", x.shape, x=x, share=p) if p > 0 and train is not False else x
    return [x, None] if isinstance(result, list) else x
