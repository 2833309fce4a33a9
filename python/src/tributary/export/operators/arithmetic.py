"""Operators that compute each number by itself, or from another one."""

from __future__ import annotations

import math
from functools import partial
from typing import Any, Optional

import torch

from . import KNOWN, known, name_of
from ..refusals import Refused
from ..steps import Operand, Shape, Steps, Value, Weight


def function(f: str, to: Steps, x: Operand, **_: Any) -> Value:
    return to.map(f, x)


FUNCTIONS = "relu sigmoid tanh silu selu hardswish hardsigmoid mish neg abs exp log sqrt rsqrt reciprocal sin cos"
FUNCTIONS += " floor isnan"
KNOWN.update({name: partial(function, name) for name in FUNCTIONS.split()})
KNOWN["logical_not"] = KNOWN["bitwise_not"] = partial(function, "not")


@known("gelu")
def gelu(to: Steps, x: Operand, approximate: str, **_: Any) -> Value:
    return to.map("gelu_tanh" if approximate == "tanh" else "gelu", x)


@known("erf")
def erf(to: Steps, x: Operand, **_: Any) -> Value:
    """Solves the definition of the GELU for the error function, which is linear near zero."""
    is_small = to.combine("lt", to.map("abs", x), 4e-3)
    z = to.fill(to.combine("mul", x, math.sqrt(2)), is_small, 1.0)
    made = to.combine("sub", to.combine("mul", to.combine("div", to.map("gelu", z), z), 2), 1)
    return to.fill(made, is_small, to.combine("mul", x, 2 / math.sqrt(math.pi)))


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
    made = to.combine(f, x, other if alpha == 1 else to.combine("mul", other, alpha))
    return KNOWN[options["rounding_mode"]](to, made) if options.get("rounding_mode") else made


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
        return trunc(to, x)
    return to.value(x)


@known("_stop_gradient")
def detach(to: Steps, x: Operand, **_: Any) -> Value:
    return to.map("detach", x)


@known("rand")
def rand(to: Steps, result: Shape, **_: Any) -> Value:
    return to.add("random", result or (1,), shape=list(result or (1,)))


@known("sign", "sgn")
def sign(to: Steps, x: Operand, **_: Any) -> Value:
    return to.combine("sub", to.combine("gt", x, 0), to.combine("lt", x, 0))


@known("trunc")
def trunc(to: Steps, x: Operand, **_: Any) -> Value:
    return to.combine("mul", sign(to, x), to.map("floor", to.map("abs", x)))


@known("ceil")
def ceil(to: Steps, x: Operand, **_: Any) -> Value:
    return to.map("neg", to.map("floor", to.map("neg", x)))


@known("round")
def round_to_even(to: Steps, x: Operand, decimals: int = 0, **_: Any) -> Value:
    raised = to.combine("add", to.combine("mul", x, 10.0**decimals), 0.5)
    nearest = to.map("floor", raised)
    is_odd_tie = to.combine("mul", to.combine("eq", nearest, raised), remainder(to, nearest, 2))
    return to.combine("div", to.combine("sub", nearest, is_odd_tie), 10.0**decimals)


@known("floor_divide")
def floor_divide(to: Steps, x: Operand, other: Operand, **_: Any) -> Value:
    return to.map("floor", to.combine("div", x, other))


@known("remainder")
def remainder(to: Steps, x: Operand, other: Operand, **_: Any) -> Value:
    return to.combine("sub", x, to.combine("mul", floor_divide(to, x, other), other))


@known("nan_to_num")
def nan_to_num(to: Steps, x: Operand, nan: Optional[float], **_: Any) -> Value:
    """A record has no infinite values."""
    return to.fill(to.value(x), to.map("isnan", x), nan or 0.0)


@known("log_sigmoid")
def log_sigmoid(to: Steps, x: Operand, **_: Any) -> Value:
    return to.map("neg", to.map("softplus", to.map("neg", x)))


@known("xlogy")
def xlogy(to: Steps, x: Operand, other: Operand, result: Shape, **_: Any) -> Value:
    safe = to.fill(to.expand(other, result), to.combine("eq", to.value(x), 0), 1.0)
    return to.combine("mul", to.map("log", safe), x)


@known("cosh", "sinh")
def hyperbolic(to: Steps, x: Operand, node: torch.fx.Node, **_: Any) -> Value:
    f = "add" if name_of(node) == "cosh" else "sub"
    return to.combine("div", to.combine(f, to.map("exp", x), to.map("exp", to.map("neg", x))), 2)


@known("log2", "log10")
def log_to_base(to: Steps, x: Operand, node: torch.fx.Node, **_: Any) -> Value:
    return to.combine("div", to.map("log", x), math.log(2 if name_of(node) == "log2" else 10))


@known("lgamma")
def lgamma(to: Steps, x: Operand, **_: Any) -> Value:
    """Stirling's series at ``x + 4``, and the recurrence back to a positive ``x``."""
    z = to.combine("add", x, 4)
    made = to.combine("sub", to.combine("mul", to.combine("sub", z, 0.5), to.map("log", z)), z)
    for factor, exponent in ((1 / 12, -1), (-1 / 360, -3), (1 / 1260, -5)):
        made = to.combine("add", made, to.combine("mul", to.map("pow", z, exponent), factor))
    for shift in range(4):
        made = to.combine("sub", made, to.map("log", to.combine("add", x, shift)))
    return to.combine("add", made, math.log(2 * math.pi) / 2)


@known("binary_cross_entropy")
def binary_cross_entropy(
    to: Steps, x: Operand, target: Operand, weight: Optional[Operand], reduction: int, result: Shape, **_: Any
) -> Value:
    """PyTorch's own decomposition has no finite gradient at the probabilities 0 and 1."""
    sides = ((x, target), (to.combine("sub", 1, x), to.combine("sub", 1, to.value(target))))
    terms = [to.combine("mul", to.map("log", to.map("clamp", p, 1e-30)), share) for p, share in sides]
    loss = to.combine("mul", to.map("neg", to.combine("add", *terms)), 1 if weight is None else weight)
    return loss if reduction == 0 else KNOWN["mean" if reduction == 1 else "sum"](to, loss, result)
