"""Operators over images and signals: convolutions, pooling, other resolutions, and what is put around."""

from __future__ import annotations

import math
from functools import partial
from typing import Any, Optional, Sequence, Union

from .indexing import unfold
from .layers import name
from . import KNOWN, known
from ..refusals import Refused
from ..steps import Operand, Shape, Steps, Value, Weight

#: One number for each dimension, or one for all.
Sizes = Union[int, Sequence[int]]


def spread(sizes: Sizes, dims: int) -> list[int]:
    """One number for each dimension."""
    numbers = [sizes] if isinstance(sizes, int) else list(sizes)
    return numbers * dims if len(numbers) == 1 else numbers


def unless(usual: int, sizes: Sequence[int]) -> list[int]:
    """Nothing where all are what a job has by default."""
    return [] if all(size == usual for size in sizes) else list(sizes)


def convolution(
    transposed: bool,
    to: Steps,
    x: Operand,
    weight: Operand,
    bias: Optional[Operand],
    stride: Sizes,
    padding: Union[str, Sizes],
    dilation: Sizes,
    groups: int,
    result: Shape,
    output_padding: Sizes = 0,
    **_: Any,
) -> Value:
    x, weight = to.value(x), weight if isinstance(weight, Weight) else to.value(weight)
    dims = len(weight.shape) - 2
    # One image alone has no dimension in front.
    x = to.reshape(x, (1, *x.shape)) if len(x.shape) == dims + 1 else x
    dilation = spread(dilation, dims)
    if isinstance(padding, str):
        around = [step * (size - 1) if padding == "same" else 0 for step, size in zip(dilation, weight.shape[2:])]
        if any(both % 2 for both in around):
            x = surround(to, x, [more for both in reversed(around) for more in (0, both % 2)])
        padding = [both // 2 for both in around]
    if not transposed and not (isinstance(weight, Weight) and (bias is None or isinstance(bias, Weight))):
        x = constant_pad(to, x, [size for size in reversed(spread(padding, dims)) for _ in range(2)], 0)
        made = to.reshape(_windows_times_kernel(to, x, to.value(weight), spread(stride, dims), dilation, groups), result)
        return made if bias is None else to.combine("add", made, to.reshape(bias, [weight.shape[0], *[1] * dims]))
    filters = name("the weight of a transposed convolution", weight)
    fields = {
        "stride": unless(1, spread(stride, dims)),
        "padding": unless(0, spread(padding, dims)),
        "dilation": unless(1, dilation),
        "groups": groups if groups != 1 else None,
        "transposed": transposed,
        "output_padding": unless(0, spread(output_padding, dims)),
    }
    shape, shift = (x.shape[0], *result[-dims - 1 :]), name("the bias of a convolution", bias)
    return to.reshape(to.add("conv", shape, x=x, weight=filters, bias=shift, **fields), result)


def _windows_times_kernel(to: Steps, x: Value, kernel: Value, stride: Sequence[int], dilation: Sequence[int], groups: int) -> Value:
    """A convolution with a fixed or computed kernel, as ``[images, groups, filters of a group, places]``."""
    filters, channels, *sizes = kernel.shape
    for dim, (size, step, gap) in enumerate(zip(sizes, stride, dilation), start=2):
        span = gap * (size - 1) + 1
        x = unfold(to, x, dim, span, step, (*x.shape[:dim], (x.shape[dim] - span) // step + 1))
        x = to.slice(x, len(x.shape) - 1, 0, span, gap)
    places, width = math.prod(x.shape[2 : 2 + len(sizes)]), channels * math.prod(sizes)
    x = to.permute(to.reshape(x, [*x.shape[:2], places, math.prod(sizes)]), [0, 1, 3, 2])
    return to.matmul(to.reshape(kernel, [1, groups, filters // groups, width]), to.reshape(x, [x.shape[0], groups, width, places]))


def pool(
    f: str,
    dims: int,
    to: Steps,
    x: Operand,
    result: Shape,
    kernel_size: Sizes,
    stride: Sizes,
    padding: Sizes,
    ceil_mode: bool,
    count_include_pad: bool = True,
    dilation: Sizes = 1,
    divisor_override: Optional[int] = None,
    **_: Any,
) -> Value:
    if divisor_override is not None or unless(1, spread(dilation, dims)):
        raise Refused("pooling has a dilation or a custom divisor: omit dilation and divisor_override")
    size, around = spread(kernel_size, dims), unless(0, spread(padding, dims))
    # PyTorch's word for the size of the windows is an empty list.
    step = spread(stride, dims) or size
    fields = {"ceil": ceil_mode, "without_padding": bool(around) and not count_include_pad}
    stride = [] if step == size else step
    return to.add("pool", result, x=to.value(x), f=f, size=size, stride=stride, padding=around, **fields)


def adaptive_mean(dims: int, to: Steps, x: Operand, result: Shape, **_: Any) -> Value:
    return to.add("pool", result, x=to.value(x), f="mean", to=list(result[-dims:]))


def adaptive_max(dims: int, to: Steps, x: Operand, result: Sequence[Shape], **_: Any) -> list[Optional[Value]]:
    return [to.add("pool", result[0], x=to.value(x), f="max", to=list(result[0][-dims:])), None]


def resize(f: str, to: Steps, x: Operand, result: Shape, align_corners: bool = False, **_: Any) -> Value:
    return to.add("resize", result, x=to.value(x), to=list(result[2:]), f=f, align_corners=align_corners)


for _dims, _linear in ((1, "linear1d"), (2, "bilinear2d"), (3, "trilinear3d")):
    KNOWN[f"conv{_dims}d"] = partial(convolution, False)
    KNOWN[f"conv_transpose{_dims}d"] = partial(convolution, True)
    KNOWN[f"max_pool{_dims}d"] = partial(pool, "max", _dims)
    KNOWN[f"avg_pool{_dims}d"] = partial(pool, "mean", _dims)
    KNOWN[f"adaptive_avg_pool{_dims}d"] = partial(adaptive_mean, _dims)
    KNOWN[f"adaptive_max_pool{_dims}d"] = partial(adaptive_max, _dims)
    KNOWN[f"upsample_nearest{_dims}d"] = partial(resize, "nearest")
    KNOWN[f"upsample_{_linear}"] = partial(resize, "linear")

KNOWN["upsample_bicubic2d"] = partial(resize, "cubic")


@known("constant_pad_nd")
def constant_pad(to: Steps, x: Operand, pad: Sequence[int], value: float, **_: Any) -> Value:
    x = to.value(x)
    # Negative padding crops.
    for dim, before, after in zip(reversed(range(len(x.shape))), pad[::2], pad[1::2]):
        x = to.slice(x, dim, max(-before, 0), x.shape[dim] - max(-after, 0))
    return surround(to, x, [max(size, 0) for size in pad], float(value)) if max(pad) > 0 else x


def surround(to: Steps, x: Value, by: Sequence[int], number: float = 0.0) -> Value:
    """Puts a number before and after each of the last dimensions, the last one first."""
    shape = list(x.shape)
    for dim, both in enumerate(zip(by[::2], by[1::2]), start=1):
        shape[-dim] += sum(both)
    return to.add("pad", shape, x=x, by=list(by), number=number or None)
