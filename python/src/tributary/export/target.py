"""Regressions and autoencoders: modules whose answer has to come close to features of the record itself."""

from __future__ import annotations

from typing import Optional, Sequence

import torch
from torch import Tensor

from .refusals import ExportError, Place
from .steps import Steps, Value

#: What a job calls them.
TARGETS = ("inputs", "features")


def check_options(target: Optional[str], text: bool, intervals: Sequence[float]) -> None:
    """Refuses options that contradict ``target``."""
    if target is None:
        return
    if target not in TARGETS:
        raise ExportError(f'target must be "inputs" or "features", and not {target!r}')
    if text:
        raise ExportError("text tokens cannot be a regression target: omit either `target` or `text`")
    if intervals:
        raise ExportError(
            "a network learns times to an event or a `target`, and not both: omit `intervals` or `target`"
        )


def given_back(to: Steps, answer: Value, example: Sequence[Tensor], pictures: Sequence[bool]) -> Value:
    """An autoencoder's answer in the order of the job's columns."""
    if to.tables:
        number = min(value.number for value in to.tables) + 1
        raise ExportError(
            f"argument {number} of forward() holds embedding indices, which cannot be a regression target: use "
            'floating-point numbers, one-hot encoded, as a job\'s feature of the kind "category" gives them'
        )
    read, made = sum(value.numel() for value in example), torch.Size(answer.shape).numel()
    if read != made:
        raise Place().error(
            f"forward() reads {read:,} numbers and returns {made:,}: with target=\"inputs\" it must reconstruct its "
            'inputs, in the same order. To predict other features, use target="features"'
        )
    if not any(pictures):
        return answer
    answer, parts, end = to.reshape(answer, (1, made)), [], 0
    for value, is_picture in zip(example, pictures):
        start, end = end, end + value.numel()
        part = to.slice(answer, 1, start, end)
        if is_picture:
            part = to.permute(to.reshape(part, value.shape), (0, 2, 3, 1))
        parts.append(to.reshape(part, (1, end - start)))
    return to.cat(parts, 1)


def columns(example: Sequence[Tensor], pictures: Sequence[bool]) -> Tensor:
    """For each of the job's columns its place in an autoencoder's answer."""
    parts, end = [], 0
    for value, is_picture in zip(example, pictures):
        start, end = end, end + value.numel()
        part = torch.arange(start, end).reshape(value.shape)
        parts.append((part.permute(0, 2, 3, 1) if is_picture else part).reshape(-1))
    return torch.cat(parts)
