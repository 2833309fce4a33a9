"""Operators that compute each number by itself, or from another one."""

from __future__ import annotations

import math
from functools import partial
from typing import Any, Optional

import torch

from .operators import KNOWN, known
from .refusals import Refused
from .steps import Operand, Shape, Steps, Value, Weight


def function(f: str, to: Steps, x: Operand, **_: Any) -> Value:
    return to.map(f, x)


FUNCTIONS = "relu sigmoid tanh silu selu hardswish hardsigmoid mish neg abs exp log sqrt rsqrt reciprocal sin cos"
KNOWN.update({name: partial(function, name) for name in FUNCTIONS.split()})
KNOWN["logical_not"] = KNOWN["bitwise_not"] = partial(function, "not")


@known("gelu")
def gelu(to: Steps, x: Operand, approximate: str, **_: Any) -> Value:
    return to.map("gelu_tanh" if approximate == "tanh" else "gelu", x)


@known("leaky_relu")
def leaky_relu(to: Steps, x: Operand, negative_slope: float, **_: Any) -> Value:
    return to.map("leaky_relu", x, negative_slope)


@known("elu")
def elu(to: Steps, x: Operand, alpha: float, scale: float, input_scale: float, **_: Any) -> Value:
    if (scale, input_scale) != (1, 1):
        raise Refused("forward() uses an ELU with a scale: multiply the input and output of a plain ELU instead")
    return to.map("elu", x, alpha)


@known("softplus")
def softplus(to: Steps, x: Operand, beta: float, threshold: float, **_: Any) -> Value:
    if threshold != 20:
        raise Refused("forward() uses a softplus with a custom threshold: use the default threshold")
    if beta == 1:
        return to.map("softplus", x)
    return to.combine("div", to.map("softplus", to.combine("mul", x, beta)), beta)


@known("clamp", "clamp_min", "clamp_max")
def clamp(to: Steps, x: Operand, min: Optional[Operand] = None, max: Optional[Operand] = None, **_: Any) -> Value:
    if isinstance(min, (int, float)):
        return to.map("clamp", x, min, *([max] if isinstance(max, (int, float)) else []))
    x = to.value(x) if min is None else to.combine("maximum", x, min)
    return x if max is None else to.combine("minimum", x, max)


@known("hardtanh")
def hardtanh(to: Steps, x: Operand, min_val: float, max_val: float, **_: Any) -> Value:
    return to.map("clamp", x, min_val, max_val)


@known("pow")
def power(to: Steps, x: Operand, exponent: Operand, **_: Any) -> Value:
    if isinstance(exponent, (int, float)):
        return to.map("pow", x, exponent)
    if isinstance(x, (int, float)) and x > 0:
        return to.map("exp", to.combine("mul", exponent, math.log(x)))
    raise Refused("forward() uses a power with a tensor as its exponent: use exp and log")


@known("log1p")
def log1p(to: Steps, x: Operand, **_: Any) -> Value:
    return to.map("log", to.combine("add", x, 1))


@known("expm1")
def expm1(to: Steps, x: Operand, **_: Any) -> Value:
    return to.combine("sub", to.map("exp", x), 1)


def combination(f: str, to: Steps, x: Operand, other: Operand, alpha: float = 1, **options: Any) -> Value:
    if options.get("rounding_mode") is not None:
        raise Refused("forward() rounds a quotient, which has no gradient: divide without rounding_mode")
    return to.combine(f, x, other if alpha == 1 else to.combine("mul", other, alpha))


OPERATORS = "add sub mul div maximum minimum lt le gt ge eq ne"
KNOWN.update({name: partial(combination, name) for name in OPERATORS.split()})
# Of truth values, which are 0 and 1.
KNOWN["logical_and"] = KNOWN["bitwise_and"] = partial(combination, "mul")
KNOWN["logical_or"] = KNOWN["bitwise_or"] = partial(combination, "maximum")


@known("rsub")
def difference_from(to: Steps, x: Operand, other: Operand, alpha: float = 1, **_: Any) -> Value:
    return combination("sub", to, other, x, alpha)


@known("prelu")
def prelu(to: Steps, x: Operand, weight: Operand, **_: Any) -> Value:
    x, slopes = to.value(x), to.value(weight)
    return to.combine("prelu", x, to.reshape(slopes, [*slopes.shape, *[1] * (len(x.shape) - 2)]))


@known("masked_fill")
def masked_fill(to: Steps, x: Operand, mask: Operand, value: Operand, result: Shape, **_: Any) -> Value:
    return to.fill(to.expand(x, result), to.value(mask), value)


@known("where")
def where(to: Steps, condition: Operand, x: Operand, other: Operand, result: Shape, **_: Any) -> Value:
    if isinstance(x, (Value, Weight)) and not isinstance(other, (Value, Weight)):
        return to.fill(to.expand(x, result), to.map("not", condition), other)
    return to.fill(to.expand(other, result), to.value(condition), x)


@known("_to_copy")
def converted(to: Steps, x: Operand, node: torch.fx.Node, **_: Any) -> Value:
    source = node.args[0]
    assert isinstance(source, torch.fx.Node)
    before, after = source.meta["val"].dtype, node.meta["val"].dtype
    if after == torch.bool and before != torch.bool:
        return to.combine("ne", x, 0)
    if before.is_floating_point and not after.is_floating_point:
        raise Refused("forward() casts floats to integers, which has no gradient: pass them as integer inputs")
    return to.value(x)
