"""Losses and gradients of language models, one record at a time.

A row holds ``t`` for a token that is learned, ``-2 - t`` for one that is only read, and then -1 as padding. Padding is never
computed, so a record's loss and gradient depend on that record alone.
"""

from __future__ import annotations

import inspect
from typing import Any

import torch

from .adapted_model import AdaptedModel
from .protocol import Refusal

PADDING = -1.0

#: The number of token positions whose logits are held as 32-bit floats at a time.
POSITIONS_AT_ONCE = 128

#: A record's summed cross-entropy in nats, its number of learned tokens, and how many of them were the most probable.
Losses = tuple[float, float, float]


def count_tokens(row: torch.Tensor) -> int:
    """The length of a row without its padding."""
    return int((row != PADDING).sum())


def read_tokens(row: torch.Tensor, vocabulary: int) -> tuple[torch.Tensor, torch.Tensor] | None:
    """A row's tokens, and which of them are learned; ``None`` if it holds anything else than tokens and then padding."""
    values = row[: count_tokens(row)]
    tokens = torch.where(values < 0, -2 - values, values)
    if not bool(((tokens >= 0) & (tokens < vocabulary) & (tokens == tokens.floor())).all()):
        return None
    return tokens.long(), values >= 0


def made_up_tokens(count: int, vocabulary: int, seed: int) -> torch.Tensor:
    """Random tokens for a self-check, as a row's values."""
    return torch.randint(vocabulary, (count,), generator=torch.Generator().manual_seed(seed)).float()


class LanguageTask:
    """A decoder, or an encoder-decoder whose encoder reads the prompt. ``tokenization`` is the job's setting."""

    def __init__(self, model: AdaptedModel, inputs: int, vocabulary: int, tokenization: str | None = None) -> None:
        self.model, self.context, self.vocabulary = model, inputs - 1, vocabulary
        config = model.base.config
        self._has_encoder = bool(config.is_encoder_decoder)
        self._follows_tokenizer = tokenization == "seq2seq"
        self._selects_logits = "logits_to_keep" in inspect.signature(model.base.forward).parameters
        if vocabulary > model.base.get_input_embeddings().weight.shape[0]:
            raise Refusal(f"the tokenizer has {vocabulary} tokens, but the base model has fewer embeddings")

    def made_up_records(self) -> list[tuple[torch.Tensor, float]]:
        """A short record, those that take the most memory, and two very short ones."""
        full = self.context + 1
        # Each pair is (total tokens, prompt tokens). An encoder's memory use depends on the prompt's length.
        longest = [(full, 1), (full, full // 2), (full, full - 1)] if self._has_encoder else [(full, 1)]
        records = []
        for seed, (length, prompt) in enumerate([(8, 2), *longest, (2, 1), (3, 1)]):
            row = made_up_tokens(length, self.vocabulary, seed)
            row[:prompt] = -2 - row[:prompt]
            records.append((row, 0.0))
        return records

    def gradient(self, row: torch.Tensor, label: float) -> torch.Tensor | None:
        """The gradient of the learned tokens' summed cross-entropy divided by ``context``; ``None`` for a bad row."""
        del label
        record = read_tokens(row, self.vocabulary)
        if record is None:
            return None
        if not self._has_targets(record[1]):
            return torch.zeros_like(self.model.values)
        return self.gradient_of_logits(*self.predictions(*record))

    def gradient_of_logits(self, logits: torch.Tensor, targets: torch.Tensor) -> torch.Tensor:
        """Backpropagates softmax minus one-hot. In chunks this takes a third of the memory of ``cross_entropy``."""
        by_logits = torch.empty_like(logits)
        for own, wanted, out in zip(*(tensor.split(POSITIONS_AT_ONCE) for tensor in (logits.detach(), targets, by_logits))):
            probabilities = torch.softmax(own, dim=1, dtype=torch.float32)
            probabilities[torch.arange(len(wanted), device=wanted.device), wanted] -= 1
            out.copy_(probabilities.div_(self.context))
        return self.model.gradient(logits, by_logits)

    def losses(self, row: torch.Tensor) -> Losses:
        """A record's losses, which are zeros for a bad row."""
        record = read_tokens(row, self.vocabulary)
        if record is None or not self._has_targets(record[1]):
            return 0.0, 0.0, 0.0
        logits, targets = self.predictions(*record)
        chunks = zip(logits.split(POSITIONS_AT_ONCE), targets.split(POSITIONS_AT_ONCE))
        nats = sum(float(torch.nn.functional.cross_entropy(own.float(), wanted, reduction="sum")) for own, wanted in chunks)
        return nats, float(len(targets)), float((logits.argmax(dim=1) == targets).sum())

    def next_logits(self, row: torch.Tensor) -> torch.Tensor:
        """The logits of the token after a text, over the tokenizer's tokens."""
        tokens, is_learned = self._read_text(row)
        # A placeholder is appended for the token to predict. Its value does not affect the logits.
        is_learned = torch.cat([is_learned & self._has_encoder, torch.tensor([True])])
        return self.predictions(torch.cat([tokens, tokens[:1]]), is_learned)[0][-1, : self.vocabulary].float()

    def generation_inputs(self, row: torch.Tensor) -> dict[str, Any]:
        """The arguments with which the base's ``generate`` continues a text."""
        tokens, is_learned = self._read_text(row)
        if not self._has_encoder:
            return {"input_ids": tokens[None].to(self.model.device.name)}
        inputs = self._encoder_decoder_inputs(tokens[~is_learned], tokens[is_learned])
        return {**inputs, "decoder_start_token_id": int(inputs["decoder_input_ids"][0, 0])}

    def _read_text(self, row: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        record = read_tokens(row, self.vocabulary)
        if record is None or not len(record[0]):
            raise Refusal("a text is empty or has tokens outside the tokenizer's vocabulary")
        return record

    def _encoder_decoder_inputs(self, prompt: torch.Tensor, answer: torch.Tensor) -> dict[str, torch.Tensor]:
        """What an encoder-decoder reads to predict each token of ``answer``, and the one after it."""
        end = torch.tensor(self.model.base.config.eos_token_id).reshape(-1)[:1]
        if not self._follows_tokenizer:
            # T5's tokenizer ends every input with the end-of-sequence token.
            prompt = torch.cat([prompt, end])
        shifted, device = torch.cat([self._decoder_start(end), answer]), self.model.device.name
        return {"input_ids": prompt[None].to(device), "decoder_input_ids": shifted[None].to(device)}

    def _has_targets(self, is_learned: torch.Tensor) -> bool:
        return bool((is_learned if self._has_encoder else is_learned[1:]).any())

    def _decoder_start(self, end: torch.Tensor) -> torch.Tensor:
        """The token that the decoder of an encoder-decoder reads first. ``end`` holds the end-of-sequence token."""
        base = self.model.base
        if self._follows_tokenizer and hasattr(base, "prepare_decoder_input_ids_from_labels"):
            shifted: torch.Tensor = base.prepare_decoder_input_ids_from_labels(end[None])
            return shifted[0]
        start = getattr(base.config, "decoder_start_token_id", None)
        return torch.tensor([base.config.pad_token_id if start is None else start])

    def predictions(self, tokens: torch.Tensor, is_learned: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """Logits ``[learned tokens, base model's vocabulary size]``, and the tokens that they should predict."""
        base, device = self.model.base, self.model.device.name
        if self._has_encoder:
            prompt, answer = tokens[~is_learned], tokens[is_learned]
            outputs = base(**self._encoder_decoder_inputs(prompt, answer[:-1]), use_cache=False)
            return outputs.logits[0], answer.to(device)
        places = is_learned[1:].nonzero()[:, 0]
        read, targets = tokens[None, : int(places[-1]) + 1].to(device), tokens[1:][places].to(device)
        if self._selects_logits:
            return base(input_ids=read, logits_to_keep=places.to(device), use_cache=False).logits.squeeze(0), targets
        return base(input_ids=read, use_cache=False).logits[0, places.to(device)], targets
