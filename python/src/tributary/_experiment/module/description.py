"""Describes a module that cannot be exported, so that a simulation can still hold and average its tensors."""

from __future__ import annotations

import torch
from torch import Tensor, nn

from ...export import check
from ...export.base import hash_frozen
from ...export.exporter import check_module, list_trained
from ...export.initial import initial
from ...export.network import Network
from ...export.objective import RECORDS, Objective, Score
from ...export.own_loss import check_loss, list_inputs
from ...export.refusals import ExportError
from ...export.state import unchanged
from ...export.trace import training

#: The most characters of a reason that a job accepts.
MAX_REASON_LENGTH = 1000


def describe(objective: Objective, loss: Score, refusal: ExportError, has_noise: bool) -> Network:
    """Returns a network without steps. PyTorch's own errors show if it cannot train the module either."""
    module, records = objective.module, objective.made_up()
    check_module(module)
    check_loss(loss)
    with unchanged(module), training(module, True), torch.enable_grad():
        output = objective.call(records)
        prediction, value = objective.outputs(output)[0], objective.score(loss, output, records)
        if not value.requires_grad or prediction.shape[:1] != (RECORDS,) or _broadcasts_by_mistake(objective, loss, prediction, records):
            raise refusal
    stored = module.state_dict()
    # A counter grows by one in every step, and would use up the clip norm of an agency's update.
    idle = _list_idle_counters(module) if has_noise else set()
    buffers = {name: buffer for name, buffer in module.named_buffers() if name in stored and name not in idle and _can_average(buffer)}
    tensors = list_trained(module, set(stored), {})
    for name, buffer in buffers.items():
        # The mean of a counter is no integer, so an earlier job's file could not vouch for the rounded value.
        start = initial(module, name, buffer) if buffer.is_floating_point() else {"fill": float(buffer)}
        tensors.append({"name": name, "shape": list(buffer.shape) or [1], "initial": start})
    reason = " ".join("".join(each if each.isprintable() else " " for each in str(refusal)).split())[:MAX_REASON_LENGTH]
    section = {"reason": reason, "prediction": [1, *prediction.shape[1:]], "buffers": list(buffers)}
    section.update({"frozen_sha256": frozen} if (frozen := hash_frozen(module)) else {})
    inputs = list_inputs(objective)
    # The prediction and the loss take the numbers after the inputs. No evaluation round uses the bounds.
    values = {"prediction": len(inputs), "value": len(inputs) + 1, "min": 0.0, "max": 1.0}
    return Network(inputs, [], tensors, loss=values, python=section)


def _list_idle_counters(module: nn.Module) -> set[str]:
    """Returns the batch counters that nothing reads. A normalisation needs its counter only if it has no momentum."""
    norms = (name for name, part in module.named_modules() if getattr(part, "momentum", None) is not None)
    return {f"{name}.num_batches_tracked".lstrip(".") for name in norms}


def _can_average(buffer: Tensor) -> bool:
    """Of integers, only counters are averaged. Tables of positions and masks stay in the module."""
    is_number = buffer.is_floating_point() or (buffer.dim() == 0 and buffer.dtype != torch.bool)
    return is_number and buffer.numel() > 0 and bool(buffer.isfinite().all())


def _broadcasts_by_mistake(objective: Objective, loss: Score, prediction: Tensor, records: list[Tensor]) -> bool:
    """Whether the loss compares each output with every record's target only because their shapes are ``[n, 1]`` and ``[n]``."""
    target = records[-1]
    if len(records) != objective.input_count + 1 or {prediction.shape, target.shape} != {(RECORDS, 1), (RECORDS,)}:
        return False
    try:
        alone = [objective.score(loss, prediction[at : at + 1], [each[at : at + 1] for each in records]) for at in range(RECORDS)]
        given, reshaped = (objective.score(loss, each, records) for each in (prediction, prediction.reshape(target.shape)))
    except Exception:  # noqa: BLE001
        # Such a loss needs the shapes that it gets.
        return False
    total = torch.stack(alone).sum()
    is_separate = any(check.difference(reshaped, total / divisor) <= check.ROUNDING for divisor in (RECORDS, 1))
    return is_separate and check.difference(given, reshaped) > check.ROUNDING
