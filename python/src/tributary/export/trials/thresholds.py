"""Made-up batches that meet a loss's or a metric's own conditions, such as ``y == 4`` or ``y != -9``, which random records miss."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any

import torch
from torch import Tensor
from torch.nn import functional
from torch.overrides import TorchFunctionMode

from ..objective import RECORDS, Objective, Score
from ..substitutes import FixedDraws

COMPARISONS = {"eq", "ne", "lt", "le", "gt", "ge", "not_equal", "less", "less_equal", "greater", "greater_equal", "isin"}
#: The most numbers of one function that are tried.
MAX_THRESHOLDS = 16
#: The logit that a trial adds to a record's true class.
CONFIDENCE = 4.0


class _Comparisons(TorchFunctionMode):  # type: ignore[misc]
    """Records the numbers with which tensors are compared."""

    def __init__(self) -> None:
        super().__init__()
        self.numbers: list[float] = []

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        name = getattr(func, "__name__", "").strip("_")
        for other in args[1:2] if name in COMPARISONS else ():
            if isinstance(other, (int, float)) or (isinstance(other, Tensor) and (name == "isin" or other.dim() == 0)):
                self.numbers += torch.as_tensor(other).reshape(-1).tolist()
        return func(*args, **(kwargs or {}))


def find_thresholds(objective: Objective, score: Score, output: Any) -> list[float]:
    """Returns the numbers with which a function compares anything. ``output`` is that of ``Objective.made_up``'s records."""
    records, comparisons = objective.made_up(), _Comparisons()
    with contextlib.suppress(Exception), torch.no_grad(), FixedDraws(RECORDS), comparisons:
        objective.score(score, output, records)
    return list(dict.fromkeys(comparisons.numbers))[:MAX_THRESHOLDS]


def place_targets(objective: Objective, records: Sequence[Tensor], threshold: float) -> Iterator[list[Tensor]]:
    """Yields the records with some targets at the threshold, or on one side of it, or on both."""
    for values in ([threshold], [threshold - 1], [threshold + 1], [threshold - 1, threshold + 1, threshold + 1]):
        changed = [column.clone() for column in records]
        for target in changed[objective.input_count :]:
            for row, value in enumerate(values):
                # A target with several elements is changed in part, so that the records' masks have different sizes.
                elements = target[row].view(-1)
                elements[: (len(elements) + 1) // 2] = torch.tensor(value).to(target.dtype)
        yield changed


def approach(numbers: Tensor, target: Tensor) -> Tensor:
    """Turns random outputs, with a row for each record, into those of a model that often predicts the targets."""
    flat = target.reshape(RECORDS, -1)
    classes, rest = divmod(numbers.shape[1], flat.shape[1])
    if rest or (classes > 1 and target.is_floating_point()):
        return numbers
    if classes == 1:
        return flat.to(numbers.dtype) + numbers
    # PyTorch's losses expect the classes before a target's own dimensions.
    is_true = functional.one_hot(flat.long().clamp(0, classes - 1), classes).transpose(1, 2)
    return numbers + CONFIDENCE * is_true.reshape(RECORDS, -1)
