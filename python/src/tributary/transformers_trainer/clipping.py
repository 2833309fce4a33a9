"""Sums of per-unit clipped gradients (Abadi et al. 2016, Algorithm 1, before the noise), and the check that they rest on.

A unit is a record, or all records of a person or a text. Its gradient is added up and clipped in 64-bit floats, and the norm
is that of the very numbers that are added. So the bound holds at any precision of the base.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Protocol

import torch

from .adapted_model import AdaptedModel
from .protocol import Refusal

#: A norm is rounded up by this share, as in the Rust trainers, and by the worst rounding error of its sum of squares.
NORM_SLACK = 1e-9
UNIT_ROUNDOFF = 2.0**-53

Record = tuple[torch.Tensor, float]


class Task(Protocol):
    """What a model learns."""

    model: AdaptedModel

    def gradient(self, row: torch.Tensor, label: float) -> torch.Tensor | None:
        """A record's flat gradient; ``None`` if the row or the label is not valid."""

    def made_up_record(self, is_long: bool, seed: int) -> Record:
        """A valid record that is nobody's."""


@dataclass
class ClippedSum:
    """A sum, with the numbers of units that counted as zero and that needed no clipping."""

    total: torch.Tensor
    non_finite: int = 0
    within: int = 0


def clipped_sum(task: Task, units: Iterable[Iterable[Record]], clip_norm: float) -> ClippedSum:
    """Sums the units' gradients, each scaled to a norm of at most ``clip_norm``. A unit with a bad record counts as zero."""
    result = ClippedSum(torch.zeros_like(task.model.values, dtype=torch.float64))
    slack = 1 + NORM_SLACK + UNIT_ROUNDOFF * len(result.total)
    for unit in units:
        own, is_valid = torch.zeros_like(result.total), True
        for record in unit:
            gradient = _gradient_or_none(task, record)
            is_valid = is_valid and gradient is not None
            if gradient is not None:
                own += gradient
        norm = float(own.norm()) * slack
        if not (is_valid and math.isfinite(norm)):
            result.non_finite += 1
        elif norm <= clip_norm:
            result.total += own
            result.within += 1
        else:
            result.total += own.mul_(clip_norm / norm)
    return result


def _gradient_or_none(task: Task, record: Record) -> torch.Tensor | None:
    """A record on which the model fails costs only itself, since a failed round would show that the record exists."""
    try:
        return task.gradient(*record)
    except (torch.OutOfMemoryError, MemoryError):
        # Whether memory suffices can depend on other records, so this must not count as the record's own zero.
        raise
    except Exception as error:  # noqa: BLE001 (a model can fail with any type)
        if "allocate memory" in str(error):
            raise MemoryError from None
    # If the device has failed, this raises too. Otherwise all later records would silently count as zero.
    task.gradient(*task.made_up_record(is_long=False, seed=1))
    return None


def check_independence(task: Task, report_progress: Callable[[], None]) -> None:
    """Refuses a model in which a record's gradient depends on earlier records, through state or randomness.

    One of the made-up records fills the context, so a model that does not fit into memory fails here, before any round.
    """
    model = task.model
    # With adapters at zero, half of the gradient would be zero whatever the model does.
    model.values.copy_(0.01 * torch.randn(len(model.values), generator=torch.Generator().manual_seed(0)))
    buffers = {name: buffer.clone() for name, buffer in model.base.named_buffers()}
    gradients = []
    for is_long, seed in [(False, 1), (True, 2), (False, 3), (False, 1)]:
        gradient = task.gradient(*task.made_up_record(is_long, seed))
        if gradient is None or not bool(gradient.isfinite().all()):
            raise Refusal('the gradient of a made-up record is not finite: try precision = "full"')
        gradients.append(gradient)
        report_progress()
    after = model.base.named_buffers()
    changed = [name for name, buffer in after if name not in buffers or not torch.equal(buffer, buffers[name])]
    if changed or not torch.equal(gradients[0], gradients[-1]):
        cause = f"its buffer {changed[0]} changes" if changed else "the same record gives two different gradients"
        raise Refusal(
            f"with this base and device a record's gradient may depend on other records ({cause}), which would break the "
            "privacy bound: choose another base or device"
        )
