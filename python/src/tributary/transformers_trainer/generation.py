"""Continues a text in transformers' own loop, which knows how each architecture caches its keys and values.

Tokens are chosen as in ``agency-node/training/src/decoding.rs``. The cache lasts for one call.
"""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import torch
import transformers
from peft.tuners import lora

from .adapted_model import AdaptedModel
from .language import LanguageTask

#: The most weights that are copied to merge adapters, 512 MiB. In a larger model, adapters take a small share of the time.
MAX_MERGED_WEIGHTS = 1 << 27


def generate(task: LanguageTask, row: torch.Tensor, decoding: Mapping[str, Any], on_token: Callable[[], None]) -> torch.Tensor:
    """The tokens that follow a row, including their ending, as a row's values."""
    written: list[int] = []

    def keep_chosen_token(_: torch.Tensor, logits: torch.Tensor) -> torch.Tensor:
        written.append(choose_token(logits[0, : task.vocabulary], decoding["temperature"], decoding["draws"][len(written)]))
        on_token()
        scores = torch.zeros_like(logits)
        scores[0, written[-1]] = 1
        return scores

    def has_ended(tokens: torch.Tensor, *_: Any, **__: Any) -> torch.Tensor:
        return torch.tensor([any(written[-len(ending) :] == ending for ending in decoding["endings"])], device=tokens.device)

    inputs = task.generation_inputs(row)
    with _merged_adapters(task.model):
        task.model.base.generate(
            **inputs,
            attention_mask=torch.ones_like(inputs["input_ids"]),
            max_new_tokens=len(decoding["draws"]),
            use_cache=True,
            logits_processor=transformers.LogitsProcessorList([keep_chosen_token]),
            stopping_criteria=transformers.StoppingCriteriaList([has_ended]),
        )
    return torch.tensor(written, dtype=torch.float32)


def choose_token(logits: torch.Tensor, temperature: float, draw: float) -> int:
    """The token at the quantile ``draw`` of the logits' distribution, or the most probable one at temperature 0."""
    if temperature == 0:
        return int(logits.argmax())
    # A cumulative sum on a GPU is not deterministic.
    weights = ((logits - logits.max()).cpu().double() / temperature).exp().cumsum(0)
    return int((weights[:-1] <= draw * weights[-1]).sum())


@contextlib.contextmanager
def _merged_adapters(model: AdaptedModel) -> Iterator[None]:
    """Computes each adapted layer as one product. It merges into copies, since subtraction would not restore the base exactly."""
    layers: list[Any] = [module for module in model.base.modules() if isinstance(module, lora.Linear)]
    # Weights of a lower precision would round much of an adapter away.
    can_merge = model.device.precision == "full" and sum(layer.weight.numel() for layer in layers) <= MAX_MERGED_WEIGHTS
    with contextlib.ExitStack() as undo:
        for layer in layers if can_merge else ():
            merged = copy.deepcopy(layer.get_base_layer())
            merged.weight.add_(layer.get_delta_weight("default").detach())
            layer.forward = merged.forward
            undo.callback(delattr, layer, "forward")
        yield
