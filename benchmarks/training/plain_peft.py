"""Trains and scores language models with transformers and PEFT alone, as an agency would without Tributary."""

from __future__ import annotations

import functools
import random
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import peft
import torch
import transformers
from torch.nn.functional import cross_entropy, scaled_dot_product_attention

BATCH = 16
DEVICE = "cuda" if torch.cuda.is_available() else "cpu"
#: The texts that are scored at a time.
SCORED = 128 if DEVICE == "cuda" else 8
#: The most tokens whose gradients are computed at a time, with their padding.
MAX_TOKENS = 32_768 if DEVICE == "cuda" else 768
#: The head takes most of a small model's time. A processor with bfloat16 halves it, at an error of 0.4 % in the gradient.
HEAD_TYPE = torch.bfloat16 if DEVICE == "cpu" and torch.cpu.get_capabilities().get("avx512_bf16") else torch.float32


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
    rank: int = 16


def load(base: str, adapter: Path | None = None) -> Any:
    """Loads a model with the unfused attention kernel, since the fused one gives inaccurate gradients for Pythia."""
    model = transformers.AutoModelForCausalLM.from_pretrained(base, dtype=torch.float32, attn_implementation="eager")
    return (model if adapter is None else peft.PeftModel.from_pretrained(model, str(adapter))).to(DEVICE).eval()


def train(base: str, records: Sequence[Record], settings: Settings, adapter: Path | None = None) -> Any:
    """Trains new adapters on all linear layers, or else ``adapter``, with Adam at a learning rate that falls linearly to zero."""
    torch.manual_seed(1)
    if adapter is None:
        model = peft.get_peft_model(load(base), peft.LoraConfig(r=settings.rank, lora_alpha=2 * settings.rank, target_modules="all-linear"))
    else:
        model = peft.PeftModel.from_pretrained(load(base), str(adapter), is_trainable=True)
    weights = [weight for weight in model.eval().parameters() if weight.requires_grad]
    optimiser, draw = torch.optim.Adam(weights, betas=(0.9, 0.99)), random.Random(1)
    order = [record for _ in range(settings.passes) for record in draw.sample(records, len(records))]
    for start in range(0, len(order), BATCH):
        optimiser.param_groups[0]["lr"] = settings.rate * (1 - start / len(order))
        optimiser.zero_grad()
        batch = order[start : start + BATCH]
        for part in split_by_length(batch):
            states, labels, _ = find_states(model, part)
            states.backward(differentiate(model, states, labels) / sum(len(record.answer) for record in batch))
        torch.nn.utils.clip_grad_norm_(weights, 1.0)
        optimiser.step()
    return model


def split_by_length(records: Sequence[Record]) -> Iterator[list[Record]]:
    """Divides records into parts that fit the memory, and need little padding."""
    part: list[Record] = []
    for record in sorted(records, key=lambda record: record.length):
        if part and (len(part) + 1) * record.length > MAX_TOKENS:
            yield part
            part = []
        part.append(record)
    if part:
        yield part


def differentiate(model: Any, states: torch.Tensor, labels: torch.Tensor) -> torch.Tensor:
    """Returns the derivative of each token's cross-entropy by its state, without storing the logits."""
    head = _centre(model.get_output_embeddings().weight)
    expected = scaled_dot_product_attention(states.detach().to(HEAD_TYPE)[None, None], head[None, None], head[None, None], scale=1.0)
    return expected[0, 0].float() - head[labels]


def measure_loss(model: Any, records: Sequence[Record]) -> float:
    """Returns the mean cross-entropy of a token, in nats."""
    nats, tokens, _ = score(model, records).sum(0).tolist()
    return float(nats / tokens)


def search(base: str, records: Sequence[Record], validation: Sequence[Record], rank: int = 16, adapter: Path | None = None) -> Settings:
    """Doubles or halves the rate, and then adds or removes passes, for as long as the validation loss falls."""
    losses: dict[Settings, float] = {}

    def loss(settings: Settings) -> float:
        if settings not in losses:
            losses[settings] = measure_loss(train(base, records, settings, adapter), validation)
            print(f"{len(records)} texts without noise, {settings}: validation loss {losses[settings]:.3f}", flush=True)
        return losses[settings]

    best = Settings(1e-3, 3, rank)
    for factor, step in ((2.0, 0), (0.5, 0), (1.0, 2), (1.0, -1)):
        while best.passes + step > 0 and loss(tried := Settings(best.rate * factor, best.passes + step, rank)) < loss(best):
            best = tried
    return best


def score(model: Any, records: Sequence[Record]) -> torch.Tensor:
    """Returns ``[records, 3]``: each answer's nats, its tokens, and how many of them the model ranks first."""
    order = sorted(range(len(records)), key=lambda place: records[place].length)
    totals = torch.zeros(len(records), 3, dtype=torch.float64)
    for places in torch.tensor(order).split(SCORED):
        with torch.no_grad():
            states, labels, owners = find_states(model, [records[place] for place in places])
            logits = model.get_output_embeddings()(states)
        is_right = logits.amax(1) == logits.gather(1, labels[:, None])[:, 0]
        columns = [cross_entropy(logits, labels, reduction="none"), torch.ones_like(labels), is_right]
        totals.index_add_(0, places[owners.cpu()], torch.stack(columns, 1).double().cpu())
    return totals


def find_states(model: Any, records: Sequence[Record]) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
    """For every token of an answer: the hidden state before it, the token, and the index of its record."""
    length = max(record.length for record in records)
    tokens = torch.tensor([(prompt + answer + [0] * length)[: length - 1] for prompt, answer in records])
    labels = torch.tensor([([-1] * len(prompt) + answer + [-1] * length)[1:length] for prompt, answer in records])
    owners, places = (labels >= 0).nonzero().to(DEVICE).unbind(1)
    hidden = model.get_decoder()(input_ids=tokens.to(DEVICE), use_cache=False).last_hidden_state
    return hidden[owners, places], labels.to(DEVICE)[owners, places], owners


@functools.lru_cache(maxsize=1)
def _centre(head: torch.Tensor) -> torch.Tensor:
    """Subtracts the mean row, which changes no probability. Pythia's would otherwise take up the few digits of bfloat16."""
    return (head - head.mean(0)).to(HEAD_TYPE)
