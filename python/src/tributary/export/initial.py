"""The rule by which a parameter is drawn anew if its job is submitted without the tensor file.

Policies list the hashes of networks, which cover these rules, so the rules must not change.
"""

from __future__ import annotations

import math

import torch
from torch import Tensor, nn
from torch.nn.init import _calculate_fan_in_and_fan_out

#: With fewer values, a distribution cannot be told from another one.
ENOUGH = 100


def initial(module: nn.Module, name: str, parameter: Tensor) -> dict[str, float]:
    """`uniform` between minus and plus a bound, `normal` around 0 with a deviation, or `fill`."""
    values = parameter.detach().double().reshape(-1)
    count, mean = len(values), values.mean().item()
    largest, deviation = values.abs().max().item(), values.square().mean().sqrt().item()
    layer = module.get_submodule(name.rpartition(".")[0])
    bound = _bound(layer)
    is_one = bool((values == values[0]).all())
    # Of so many uniform values the largest is this close to the bound, but once in a thousand times.
    if bound * 0.001 ** (1 / count) <= largest <= bound * 1.0001 and (count == 1 or not is_one):
        return {"uniform": _rounded(bound)}
    if is_one or _is_off_centre(values):
        return {"fill": _rounded(mean)}
    if isinstance(layer, nn.Embedding) and abs(deviation - 1) < 3 / math.sqrt(2 * count):
        return {"normal": 1.0}
    # The largest of many normal values is beyond two deviations, that of uniform ones never beyond 1.74.
    if count >= ENOUGH and largest < 2 * deviation:
        return {"uniform": _rounded(largest)}
    return {"normal": _rounded(deviation)}


def _is_off_centre(values: Tensor) -> bool:
    """Whether the mean is far from 0, beside the values' size and beside what chance explains."""
    mean = values.mean().abs()
    return bool(mean > 0.5 * values.square().mean().sqrt() and mean * math.sqrt(len(values)) > 4 * values.std())


def _bound(layer: nn.Module) -> float:
    """That of the values with which PyTorch begins a layer; 0 where they are not uniform."""
    if isinstance(layer, (nn.Linear, nn.modules.conv._ConvNd)):
        # He et al. 2015, with a slope of the root of 5; for biases, too.
        return 1 / math.sqrt(_calculate_fan_in_and_fan_out(layer.weight)[0])
    return 1 / math.sqrt(layer.hidden_size) if isinstance(layer, nn.RNNBase) else 0.0


def _rounded(number: float) -> float:
    return float(f"{number:.4g}")
