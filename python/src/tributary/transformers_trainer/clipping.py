"""Sums of per-unit clipped gradients (Abadi et al. 2016, Algorithm 1, before the noise).

A unit is a record, or all records of a person or a text. Its gradient is added up and clipped in 64-bit floats, and the norm
is computed from those same 64-bit values. So the clip norm holds at any precision of the base model.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass

import torch

from .isolation import IsolatedTask, Record

#: A norm is increased by this fraction, as in the Rust trainers, and by the worst rounding error of its sum of squares.
NORM_SLACK = 1e-9
UNIT_ROUNDOFF = 2.0**-53


@dataclass
class ClippedSum:
    """A gradient sum with two counts of units: ``non_finite`` were replaced by zero, ``within`` needed no clipping."""

    total: torch.Tensor
    non_finite: int = 0
    within: int = 0


def clipped_sum(
    isolated: IsolatedTask, units: Iterable[Iterable[Record]], clip_norm: float, on_record: Callable[[], None] = lambda: None
) -> ClippedSum:
    """Sums the units' gradients, each clipped to ``clip_norm``. Skips units with a failed or non-finite gradient."""
    task = isolated.task
    result = ClippedSum(torch.zeros_like(task.model.values, dtype=torch.float64))
    slack = 1 + NORM_SLACK + UNIT_ROUNDOFF * len(result.total)
    for gradients in isolated.unit_gradients(units):
        own, is_valid = torch.zeros_like(result.total), True
        for gradient in gradients:
            is_valid = is_valid and gradient is not None
            if gradient is not None:
                own += gradient
            on_record()
        norm = float(own.norm()) * slack
        if not (is_valid and math.isfinite(norm)):
            result.non_finite += 1
        elif norm <= clip_norm:
            result.total += own
            result.within += 1
        else:
            result.total += own.mul_(clip_norm / norm)
    return result
