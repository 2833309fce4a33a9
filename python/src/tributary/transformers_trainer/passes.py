"""Declares a task's largest passes, which a node fills with synthetic records before it accepts a job."""

from __future__ import annotations

from typing import Any

import torch

from .batching import Batches
from .shapes import Shape


def largest_passes(batches: Batches, inputs: int) -> list[dict[str, Any]]:
    """The longest row of each shape, as its prompt's tokens and all its tokens. A row has ``inputs`` values."""
    task, shapes = batches.task, batches.shapes
    is_image = bool(task.model.head) and not shapes.needs_mask
    if is_image:
        return [{"rows": shapes.of(shapes.limits).width, "workers": 1, "text": None}]
    # Length classes end at powers of two and at the limit, give or take the tokens that a task adds or drops.
    ends = {2**power + shift for power in range(inputs.bit_length() + 1) for shift in range(-3, 2)}
    sizes = sorted(size for end in (*ends, inputs // 2) for size in (end, inputs - end) if 0 < size <= inputs)
    has_encoder = len(shapes.limits) > 1
    prompts = sizes if has_encoder else [0]
    # Among the rows that are computed alone, these take the most memory.
    extremes = {(prompt, inputs) for prompt in (0, 1, inputs // 2, inputs - 1)}
    longest: dict[Shape, tuple[int, int]] = {}
    for prompt, length in dict.fromkeys((prompt, prompt + size) for size in sizes for prompt in prompts if prompt + size <= inputs):
        example = task.read(torch.where(torch.arange(length) < prompt, -2.0, 0.0), 0.0)
        if example and example.inputs and (shapes.of(example.lengths).width > 1 or (prompt, length) in extremes):
            longest[shapes.of(example.lengths)] = prompt, length
    return [{"rows": shape.width, "workers": 1, "text": text} for shape, text in longest.items()]
