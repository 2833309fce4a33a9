"""Trains and scores language models with transformers and PEFT alone, as an agency would without Tributary."""

from __future__ import annotations

import random
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

import peft
import torch
import transformers
from torch.nn.functional import cross_entropy, scaled_dot_product_attention

BATCH = 16
RANK = 16


class Record(NamedTuple):
    """The tokens of a prompt, and those of its answer with the end token."""

    prompt: list[int]
    answer: list[int]

    @property
    def length(self) -> int:
        return len(self.prompt) + len(self.answer)


class Settings(NamedTuple):
    """The settings that are tuned on validation texts."""

    rate: float
    passes: int


def load(base: str, adapter: Path | None = None) -> Any:
    """Loads a model with the unfused attention kernel, since the fused one gives inaccurate gradients for Pythia."""
    model = transformers.AutoModelForCausalLM.from_pretrained(base, dtype=torch.float32, attn_implementation="eager")
    return (model if adapter is None else peft.PeftModel.from_pretrained(model, str(adapter))).eval()


def train(base: str, records: Sequence[Record], settings: Settings) -> Any:
    """Trains adapters on all linear layers with Adam, at a learning rate that falls linearly to zero."""
    torch.manual_seed(1)
    model = peft.get_peft_model(load(base), peft.LoraConfig(r=RANK, lora_alpha=2 * RANK, target_modules="all-linear")).eval()
    weights = [weight for weight in model.parameters() if weight.requires_grad]
    optimiser, draw = torch.optim.Adam(weights, betas=(0.9, 0.99)), random.Random(1)
    order = [record for _ in range(settings.passes) for record in draw.sample(records, len(records))]
    head = model.get_output_embeddings().weight
    for start in range(0, len(order), BATCH):
        optimiser.param_groups[0]["lr"] = settings.rate * (1 - start / len(order))
        optimiser.zero_grad()
        states, labels, _ = _states(model, order[start : start + BATCH])
        # The mean cross-entropy's derivative by the states, without storing the logits.
        expected = scaled_dot_product_attention(states.detach()[None, None], head[None, None], head[None, None], scale=1.0)[0, 0]
        states.backward((expected - head[labels]) / len(labels))
        torch.nn.utils.clip_grad_norm_(weights, 1.0)
        optimiser.step()
    return model


def search(base: str, records: Sequence[Record], validation: Sequence[Record]) -> Settings:
    """Doubles or halves the rate, and then adds or removes passes, for as long as the validation loss falls."""
    losses: dict[Settings, float] = {}

    def loss(settings: Settings) -> float:
        if settings not in losses:
            nats, tokens, _ = score(train(base, records, settings), validation).sum(0).tolist()
            losses[settings] = nats / tokens
            print(f"alone with {settings}: validation loss {losses[settings]:.3f}", flush=True)
        return losses[settings]

    best = Settings(1e-3, 3)
    for factor, step in ((2.0, 0), (0.5, 0), (1.0, 2), (1.0, -1)):
        while best.passes + step > 0 and loss(tried := Settings(best.rate * factor, best.passes + step)) < loss(best):
            best = tried
    return best


def score(model: Any, records: Sequence[Record]) -> torch.Tensor:
    """Returns ``[records, 3]``: each answer's nats, its tokens, and how many of them the model ranks first."""
    order = sorted(range(len(records)), key=lambda place: records[place].length)
    totals = torch.zeros(len(records), 3, dtype=torch.float64)
    for places in torch.tensor(order).split(8):
        with torch.no_grad():
            states, labels, owners = _states(model, [records[place] for place in places])
            logits = model.get_output_embeddings()(states)
        is_right = logits.amax(1) == logits.gather(1, labels[:, None])[:, 0]
        columns = [cross_entropy(logits, labels, reduction="none"), torch.ones(len(labels)), is_right]
        totals.index_add_(0, places[owners], torch.stack(columns, 1).double())
    return totals


def _states(model: Any, records: Sequence[Record]) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
    """For every token of an answer: the hidden state before it, the token, and the index of its record."""
    length = max(record.length for record in records)
    tokens = torch.tensor([(prompt + answer + [0] * length)[: length - 1] for prompt, answer in records])
    labels = torch.tensor([([-1] * len(prompt) + answer + [-1] * length)[1:length] for prompt, answer in records])
    hidden = model.get_decoder()(input_ids=tokens, use_cache=False).last_hidden_state
    return hidden[labels >= 0], labels[labels >= 0], (labels >= 0).nonzero()[:, 0]
