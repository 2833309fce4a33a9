"""What a parameter begins with: the rule that its values follow, since a job holds no weights."""

from __future__ import annotations

import math
import warnings

from torch import Tensor, nn
from torch.nn.init import _calculate_fan_in_and_fan_out

#: With fewer values, a distribution cannot be told from another one.
ENOUGH = 100
#: Standard deviations beyond which it is no chance, also among thousands of tensors whose values are not quite normal.
SURE = 8.0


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
    if is_one:
        return {"fill": _rounded(mean)}
    if abs(mean) > 0.5 * deviation:
        warnings.warn(f"{name} has values around {mean:.4g}: a job initialises all of them to that value", stacklevel=2)
        return {"fill": _rounded(mean)}
    if isinstance(layer, nn.Embedding) and abs(deviation - 1) < 3 / math.sqrt(2 * count):
        return {"normal": 1.0}
    # The largest of many normal values is beyond two deviations, that of uniform ones never beyond 1.74.
    if count >= ENOUGH and largest < 2 * deviation:
        return {"uniform": _rounded(largest)}
    return {"normal": _rounded(deviation)}


def is_trained(parameter: Tensor) -> bool:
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
