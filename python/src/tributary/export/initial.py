"""What a parameter begins with: the rule that its values follow, or the values themselves if they are deliberate."""

from __future__ import annotations

import math

import torch
from torch import Tensor, nn
from torch.nn.init import _calculate_fan_in_and_fan_out

#: With fewer values, a distribution cannot be told from another one.
ENOUGH = 100
#: Standard deviations beyond which it is no chance, also among thousands of tensors whose values are not quite normal.
SURE = 8.0
#: The values that a job lists at most. They take about two thirds of the bytes that a network may have.
MAX_LISTED = 16_384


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


def listed(parameter: Tensor) -> dict[str, list[float]]:
    """The rule that keeps a parameter's values, each as the shortest decimal that gives the same float32."""
    return {"values": [float(str(value)) for value in parameter.detach().cpu().float().reshape(-1).numpy()]}


def is_constructed(module: nn.Module, name: str, parameter: Tensor) -> bool:
    """Whether the values have a pattern that neither chance nor training leaves: repeated values, or orthogonal rows."""
    values = parameter.detach().double()
    if isinstance(module.get_submodule(name.rpartition(".")[0]), nn.Embedding):
        # Tables may have a row of zeros for padding.
        values = values[values.any(1)]
    repeats = values.unique(return_counts=True)[1]
    if len(repeats) < 2:
        return False
    # Weights in half precision repeat by chance, and so do a few in millions of float32.
    by_chance = bool((values == values.bfloat16()).all() or (values == values.half()).all()) and len(repeats) > ENOUGH
    if not by_chance and repeats.max() >= 3 + math.log10(values.numel()) * (values.numel() > 1000) + values.numel() / 1e5:
        return True
    if values.numel() < ENOUGH and all(math.isclose(v, _rounded(v), rel_tol=1e-7) for v in values.reshape(-1).tolist()):
        return True
    if values.dim() < 2 or min(len(values), values[0].numel()) < 2:
        return False
    matrix = values.flatten(1)
    lines = (matrix if len(matrix) <= matrix.shape[1] else matrix.T)[:8]
    products = lines @ lines.T
    return bool((products - torch.diag(products.diag())).abs().max() < 1e-5 * products.diag().mean())


def is_deliberate(module: nn.Module, name: str, parameter: Tensor) -> bool:
    """Whether independent draws around 0 cannot give an untrained parameter's values."""
    values = parameter.detach().double().reshape(-1)
    if bool((values == values[0]).all()):
        return False
    bound = _bound(module.get_submodule(name.rpartition(".")[0]))
    if values.abs().max() <= bound * 1.0001 and len(values) < ENOUGH:
        return False
    if _is_off_centre(values) or (bound > 0 and parameter.dim() == 1 and len(values) < ENOUGH):
        return True
    steps = values.diff()
    if len(values) >= 10 and bool((steps > 0).all() or (steps < 0).all()):
        return True
    # Neighbours along an axis are correlated in waves, ramps and smoothing kernels.
    for axis, size in enumerate(parameter.shape):
        if size > 1:
            products = (parameter.narrow(axis, 0, size - 1) * parameter.narrow(axis, 1, size - 1)).detach().double()
            if products.sum().abs() > 0.6 * SURE * products.norm():
                return True
    return False


def _is_off_centre(values: Tensor) -> bool:
    """Whether the mean is far from 0, beside the values' size and beside what chance explains."""
    mean = values.mean().abs()
    return bool(mean > 0.5 * values.square().mean().sqrt() and mean * math.sqrt(len(values)) > 4 * values.std())


def is_trained(module: nn.Module, name: str, parameter: Tensor) -> bool:
    """Whether a parameter looks trained. Initialisers that widen a layer's weights leave its bias narrow or constant."""
    prefix, dot, _ = name.rpartition(".")
    layer = module.get_submodule(prefix)
    bias, bound = getattr(layer, "bias", None), _bound(layer) * 1.0001
    if bound and parameter.dim() > 1 and isinstance(bias, Tensor) and len(bias.unique()) > 1:
        are_wide = parameter.abs().max() > bound and bias.abs().max() > bound
        if are_wide and not is_constructed(module, f"{prefix}{dot}bias", bias):
            return True
    return _has_uneven_rows(parameter)


def _has_uneven_rows(parameter: Tensor) -> bool:
    """Whether a weight's values are not such as chance draws them one by one: after training some rows are large.

    Of independent values the mean squares of rows differ by a known amount, which follows from the fourth moment.
    """
    if parameter.dim() < 2 or parameter.numel() < ENOUGH:
        return False
    squares = parameter.detach().double().square().flatten(1)
    # Tables may have a row of zeros for padding.
    squares = squares[squares.any(1)]
    for lines in (squares, squares.T):
        count, width = lines.shape
        spread = (lines.var() / width).item() if count > 1 else 0.0
        if spread == 0:
            continue
        # Close to a chi-squared with count - 1 degrees of freedom, whose deviation is the root of twice that.
        apart = ((lines.mean(1) - lines.mean()).square().sum() / spread).item()
        if apart > count - 1 + SURE * math.sqrt(2 * (count - 1)):
            return True
    return False


def _bound(layer: nn.Module) -> float:
    """That of the values with which PyTorch begins a layer; 0 where they are not uniform."""
    if isinstance(layer, (nn.Linear, nn.modules.conv._ConvNd)):
        # He et al. 2015, with a slope of the root of 5; for biases, too.
        return 1 / math.sqrt(_calculate_fan_in_and_fan_out(layer.weight)[0])
    return 1 / math.sqrt(layer.hidden_size) if isinstance(layer, nn.RNNBase) else 0.0


def _rounded(number: float) -> float:
    return float(f"{number:.4g}")
