"""Tries a module on made-up records: for batch norms, for records that see each other, and against its own steps."""

from __future__ import annotations

from typing import Any, Mapping, Optional, Sequence

import torch
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _BatchNorm
from torch.overrides import TorchFunctionMode

from . import refusals
from .interpreter import answer
from .network import Network
from .objective import RECORDS, Objective, tensors_of
from .refusals import Place
from .state import unchanged
from .substitutes import FixedDraws
from .target import columns
from .trace import BATCH_NORM, training

#: What rounding may change in an answer, as a share of the largest one.
ROUNDING = 1e-4


def try_once(objective: Objective, example: Sequence[Tensor], any_output: bool = False) -> None:
    """One pass as in training. Errors are the module's own, but for batch norms."""
    module = objective.module
    names = {part: name for name, part in module.named_modules()}

    def refuse(part: nn.Module, _: Any) -> None:
        if not part.training:
            return
        what = f"{names[part] or 'the module'} is a {type(part).__name__}"
        raise Place(line=refusals.of_call(module).line).error(BATCH_NORM.format(what=what))

    hooks = [part.register_forward_pre_hook(refuse) for part in names if isinstance(part, _BatchNorm)]
    try:
        with unchanged(module), training(module, True), FixedDraws():
            made = objective.call(example)
    finally:
        for hook in hooks:
            hook.remove()
    if not isinstance(getattr(made, "logits", made), Tensor) and not any_output:
        raise Place().error(f"forward() returns a {type(made).__name__}: return only the logits tensor")


def made_up(example: Sequence[Tensor], rows: Sequence[int]) -> list[Tensor]:
    """Records like the example; ``rows`` says of each input how many rows its table has, 0 where it has none."""
    chance = torch.Generator().manual_seed(1)
    records = []
    for value, count in zip(example, rows):
        shape = (RECORDS, *value.shape[1:])
        if count:
            made = torch.randint(count, shape, generator=chance)
        else:
            # The example's own numbers or a little more, so that logarithms and roots stay what they are.
            numbers = value.detach().cpu().reshape(-1)
            made = numbers[torch.randint(len(numbers), shape, generator=chance)] + torch.rand(shape, generator=chance)
        records.append(made.to(value.device, value.dtype))
    return records


def see_each_other(module: nn.Module, records: Sequence[Tensor]) -> None:
    """Refuses a module that answers differently to several records together and to each alone."""
    alone = answers(module, records)
    try:
        with training(module, False):
            together = _run(module, records).reshape(RECORDS, -1)
    except Exception:  # noqa: BLE001
        # A module that takes one record at a time cannot mix any.
        return
    apart = difference(alone, together)
    if apart > ROUNDING:
        raise _first_mixed(module, records).error(
            f"records in a batch affect each other's outputs (by {apart:.2g}): reduce only over a record's own "
            "dimensions, never over the batch dimension"
        )


def answers(module: nn.Module, records: Sequence[Tensor], tensors: Optional[Mapping[str, Tensor]] = None) -> Tensor:
    """What a module answers to each record alone, in evaluation; with these ``tensors`` in the place of its own."""
    with training(module, False):
        rows = [_run(module, [value[row : row + 1] for value in records], tensors) for row in range(RECORDS)]
    return torch.cat([tensors_of(row)[0].reshape(1, -1) for row in rows])


def distance(
    module: nn.Module,
    network: Network,
    tensors: Mapping[str, Tensor],
    records: Sequence[Tensor],
    pictures: Sequence[bool],
) -> float:
    """How far a module's answers are from those of a network's steps, both with these ``tensors``.

    The network reads inputs that are ``pictures`` point by point, and not channel by channel as the module does.
    """
    stored = as_stored(records, pictures)
    with torch.no_grad():
        rows = [answer(network, tensors, [value[row : row + 1] for value in stored]) for row in range(RECORDS)]
    by_steps = torch.cat([row.reshape(1, -1) for row in rows])
    if network.target == "inputs":
        by_steps = by_steps[:, columns([value[:1] for value in records], pictures).argsort()]
    return difference(answers(module, records, tensors), by_steps)


def as_stored(records: Sequence[Tensor], pictures: Sequence[bool]) -> list[Tensor]:
    """Records as a job's columns have them: the channels of a picture's point together."""
    return [value.permute(0, 2, 3, 1) if is_picture else value for value, is_picture in zip(records, pictures)]


def held(module: nn.Module) -> dict[str, Tensor]:
    """All that a step can name."""
    return {**dict(module.named_buffers()), **dict(module.named_parameters())}


def difference(left: Tensor, right: Tensor) -> float:
    """How far answers are apart at most, as a share of the largest one if that is above 1."""
    if left.shape != right.shape:
        return float("inf")
    left, right = (torch.nan_to_num(side.detach().double(), nan=1e30) for side in (left, right))
    return float((left - right).abs().max() / left.abs().max().clamp(min=1))


class _Watch(TorchFunctionMode):
    """Notes what each call gives, one number a record, and where it is in the module's source."""

    def __init__(self, module: nn.Module) -> None:
        super().__init__()
        self.calls: list[tuple[torch.Size, Tensor, Place]] = []
        self._module = module

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        made = func(*args, **(kwargs or {}))
        if isinstance(made, Tensor) and made.dim() > 0 and made.numel() > 0:
            sums = made.detach().double().abs().reshape(len(made), -1).sum(1)
            self.calls.append((made.shape, sums, refusals.of_call(self._module)))
        return made


def _first_mixed(module: nn.Module, records: Sequence[Tensor]) -> Place:
    """The first call that gives a record something else if there are others."""
    among_others, by_itself = _Watch(module), _Watch(module)
    for count, watch in ((RECORDS, among_others), (1, by_itself)):
        with training(module, False), watch:
            _run(module, [value[:count] for value in records])
    # A batch's calls follow those of a pass over its first record.
    batch_calls = among_others.calls[-len(by_itself.calls) :]
    for (several, together, place), (one, alone, _) in zip(batch_calls, by_itself.calls):
        if several == (RECORDS, *one[1:]) and one[0] == 1 and difference(together[:1], alone) > ROUNDING:
            return place
    return Place()


@torch.no_grad()
def _run(module: nn.Module, values: Sequence[Tensor], tensors: Optional[Mapping[str, Tensor]] = None) -> Any:
    """The answer, without a trace in the module's buffers or in PyTorch's random numbers."""
    draws = FixedDraws()
    if len(values[0]) > 1:
        # The records of a batch get the random numbers that each gets alone.
        with torch.random.fork_rng(devices=[]), draws:
            torch.func.functional_call(module, dict(tensors or {}), tuple(value[:1] for value in values))
    buffers = {name: buffer.clone() for name, buffer in module.named_buffers()}
    with torch.random.fork_rng(devices=[]), FixedDraws(len(values[0]), draws.sizes):
        made = torch.func.functional_call(module, {**buffers, **(tensors or {})}, tuple(values))
    # Models of transformers answer with more than logits.
    return getattr(made, "logits", made)
