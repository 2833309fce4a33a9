"""Keeps the gradients of attention layers accurate if their scores are very large, as in small Pythia models.

PyTorch's fused kernel computes the scores again in the backward pass, and normalises them with the sums of the forward
pass. The two passes may round differently, and a score's absolute error becomes a probability's relative error. Such
layers therefore use the unfused kernel. A synthetic record selects them, so the choice depends on no data.
"""

from __future__ import annotations

import contextlib
import weakref
from collections.abc import Iterator
from typing import Any

import torch
import torch.utils.checkpoint
import transformers
from torch.nn.attention import SDPBackend, sdpa_kernel
from transformers.integrations.sdpa_attention import sdpa_attention_forward

#: The size of a score at which 32-bit floats are about 0.0001 apart.
MAX_FUSED_SCORE = 2.0**10

_unfused_layers: weakref.WeakSet[torch.nn.Module] = weakref.WeakSet()


@contextlib.contextmanager
def selecting_kernels() -> Iterator[None]:
    """Moves each layer that has large scores within this context to the unfused kernel, for the life of its model."""
    transformers.AttentionInterface.register("sdpa", _select_and_attend)
    try:
        yield
    finally:
        transformers.AttentionInterface.register("sdpa", _attend)


def _select_and_attend(layer: torch.nn.Module, query: torch.Tensor, key: torch.Tensor, *more: Any, **options: Any) -> Any:
    query_norm, key_norm = (float(each.detach().float().norm(dim=-1).max()) for each in (query, key))
    if query_norm * key_norm * (options.get("scaling") or query.shape[-1] ** -0.5) > MAX_FUSED_SCORE:
        _unfused_layers.add(layer)
    return _attend(layer, query, key, *more, **options)


def _attend(layer: torch.nn.Module, *inputs: Any, **options: Any) -> Any:
    if layer not in _unfused_layers or not torch.is_grad_enabled():
        return sdpa_attention_forward(layer, *inputs, **options)

    def attend_unfused(*tensors: Any) -> Any:
        with sdpa_kernel(SDPBackend.MATH):
            return sdpa_attention_forward(layer, *tensors, **options)

    # The memory estimate allows for the scores of only one layer at a time, unless they are about as small as its inputs.
    # That exception must end with a length class of shared batches, or a shorter text could need more than the node's trial.
    width, _, length, head_size = inputs[1].shape
    if width > 1 and length <= 1 << head_size.bit_length():
        return attend_unfused(*inputs)
    return torch.utils.checkpoint.checkpoint(attend_unfused, *inputs, use_reentrant=False, preserve_rng_state=False)
