"""Discrete Fourier transforms as matrix products, and the arithmetic of their complex results."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Union

import torch

from ..refusals import Refused
from ..steps import Operand, Shape, Steps, Value
from . import KNOWN, call, name_of
from .indexing import positions, times_matrix
from .shapes import safe_root

#: The product of two positions must be exact in single precision.
MAX_LENGTH = 4096
#: Operators that act alike on the real and the imaginary part.
LINEAR = "view reshape flatten unflatten squeeze unsqueeze clone alias permute transpose slice select sum mean neg"


@dataclass(frozen=True)
class Complex:
    """A complex tensor as two values."""

    real: Value
    imag: Value


Number = Union[Complex, Operand]


def complex_operation(to: Steps, node: torch.fx.Node, args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
    """Adds the steps of an operation with a complex operand."""
    name, x = name_of(node), args[0]
    if name.startswith("fft_"):
        return call(to, node, args, kwargs)
    if name in LINEAR.split():
        return Complex(*(call(to, node, [part, *args[1:]], kwargs) for part in (x.real, x.imag)))
    if name in ("add", "sub", "mul") and not kwargs:
        (a, b), (c, d) = _parts(to, x), _parts(to, args[1])
        if name != "mul":
            return Complex(to.combine(name, a, c), to.combine(name, b, d))
        ac, bd, ad, bc = (to.combine("mul", *pair) for pair in ((a, c), (b, d), (a, d), (b, c)))
        return Complex(to.combine("sub", ac, bd), to.combine("add", ad, bc))
    if name == "abs":
        return safe_root(to, to.combine("add", to.map("pow", x.real, 2), to.map("pow", x.imag, 2)))
    if name in ("real", "imag"):
        return getattr(x, name)
    if name == "view_as_real":
        return to.cat([to.reshape(part, [*part.shape, 1]) for part in (x.real, x.imag)], len(x.real.shape))
    raise Refused(f"forward() applies {name} to complex numbers: compute with their .real and .imag parts")


def transform(
    is_real: bool,
    is_inverse: bool,
    to: Steps,
    x: Number,
    dim: int | Sequence[int] | None,
    norm: str | None,
    result: Shape,
    n: int | None = None,
    s: Sequence[int] | None = None,
    **_: Any,
) -> Complex | Value:
    """Transforms one dimension after the other. A real transform keeps half of the frequencies of the last one."""
    dims = [dim] if isinstance(dim, int) else list(dim or range(-len(s or result), 0))
    given = dict(zip(dims, s or [n or 0] * len(dims)))
    real, imag = _parts(to, x)
    for at in dims if is_inverse else dims[::-1]:
        is_half, axis = is_real and at == dims[-1], at % len(result)
        length = (given[at] or real.shape[axis]) if is_half and not is_inverse else result[axis]
        if length > MAX_LENGTH:
            raise Refused(f"a Fourier transform has {length} points: transform windows of at most {MAX_LENGTH}")
        count = min(real.shape[axis], length // 2 + 1 if is_half and is_inverse else length)
        turns = to.combine("mul", positions(to, count, 0, 2), positions(to, result[axis], 1, 2))
        whole = to.combine("mul", to.map("floor", to.combine("div", turns, length)), length)
        angles = to.combine("mul", to.combine("sub", turns, whole), (2 if is_inverse else -2) * math.pi / length)
        scale = length**-0.5 if norm == "ortho" else 1 / length if (norm == "forward") != is_inverse else 1.0
        # An omitted frequency contributes as much as its mirror image.
        weights = [2.0 if is_half and is_inverse and 0 < 2 * k < length else 1.0 for k in range(count)]
        factors = torch.tensor(weights).reshape(-1, 1) * scale
        cos, sin = (to.combine("mul", to.map(f, angles), factors) for f in ("cos", "sin"))
        real, imag = to.slice(real, axis, 0, count), to.slice(imag, axis, 0, count)
        rc, rs, ic, is_ = (times_matrix(to, part, axis, matrix) for part in (real, imag) for matrix in (cos, sin))
        real, imag = to.combine("sub", rc, is_), to.combine("add", rs, ic)
    return real if is_real and is_inverse else Complex(real, imag)


for _kind in ("fft", "ifft", "rfft", "irfft"):
    for _dims in ("", "2", "n"):
        KNOWN[f"fft_{_kind}{_dims}"] = partial(transform, "r" in _kind, _kind.startswith("i"))

KNOWN["complex"] = lambda to, real, imag, result, **_: Complex(to.expand(real, result), to.expand(imag, result))
KNOWN["view_as_complex"] = lambda to, x, result, **_: Complex(*(KNOWN["select"](to, x, -1, at, result) for at in (0, 1)))
for _name in ("real", "imag", "view_as_real"):
    KNOWN[_name] = lambda to, x, **_: to.value(x)


def _parts(to: Steps, x: Number) -> tuple[Value, Value]:
    if isinstance(x, Complex):
        return x.real, x.imag
    if isinstance(x, complex) or (isinstance(x, torch.Tensor) and x.is_complex()):
        return to.value(x.real), to.value(x.imag)
    real = to.value(x)
    return real, to.expand(0.0, real.shape)
