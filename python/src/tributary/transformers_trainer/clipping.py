"""Sums of per-unit clipped gradients (Abadi et al. 2016, Algorithm 1, before the noise).

A unit is a record, or all records of a person or a text. Its gradient is added up and clipped in 64-bit floats, and the norm
is computed from those same 64-bit values. So the clip norm holds at any precision of the base model.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import torch

from .batching import Batches
from .isolation import Record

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
    batches: Batches,
    units: Sequence[Sequence[Record]],
    clip_norm: float,
    on_record: Callable[[], None] = lambda: None,
    draws: Sequence[int] = (),
    padding: int = 0,
) -> ClippedSum:
    """Sums the units' gradients, each clipped to ``clip_norm``. Skips units with a failed or non-finite gradient.

    ``draws`` has a random number for each row, which is drawn here if it is empty. The last ``padding`` units only hide the
    size of the sample: they take the same work as the others, and count nowhere.
    """
    total = torch.zeros_like(batches.task.model.values, dtype=torch.float64)
    own, counts = torch.empty_like(total), total.new_zeros(2, dtype=torch.long)
    slack = 1 + NORM_SLACK + UNIT_ROUNDOFF * len(total)
    # This loop reads no value, so it never waits for the device.
    for index, gradients in batches.unit_gradients(units, draws):
        own.zero_()
        for gradient in gradients:
            own += torch.nan if gradient is None else gradient
            on_record()
        norm, is_sampled = own.norm() * slack, index < len(units) - padding
        is_finite = norm.isfinite()
        is_within = is_finite & (norm <= clip_norm)
        factor = (clip_norm / norm).masked_fill_(is_within, 1).masked_fill_(~is_finite, 0)
        total += own.nan_to_num_(0, 0, 0).mul_(factor * is_sampled)
        counts += torch.stack([~is_finite, is_within]) * is_sampled
    return ClippedSum(total, *counts.tolist())
