"""Losses and gradients of language models.

A row holds ``t`` for a token that is learned, ``-2 - t`` for one that is only read, and then -1 as padding. The blocks compute
a whole batch. The loss is then computed for each record at its own length, which saves the logits of padding and gaps.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch.nn.functional import linear, scaled_dot_product_attention

from .adapted_model import AdaptedModel, adapter_gradients
from .protocol import Refusal
from .shapes import Batch, Example, Shapes

PADDING = -1.0

#: The number of token positions whose logits are held as 32-bit floats at a time.
POSITIONS_AT_ONCE = 128

#: The number of logits that a processor scores at a time, so that they stay in its cache, and the same for a GPU.
CPU_LOGITS_AT_ONCE, GPU_LOGITS_AT_ONCE = 1 << 19, 1 << 24

#: The target of a position whose next token is not learned.
NO_TARGET = -1


def read_tokens(row: torch.Tensor, vocabulary: int) -> tuple[torch.Tensor, torch.Tensor] | None:
    """A row's tokens, and which of them are learned; ``None`` if it holds anything else than tokens and then padding."""
    values = row[: int((row != PADDING).sum())]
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
        self.shapes = Shapes((inputs, inputs), needs_mask=True) if self._has_encoder else Shapes((self.context,))
        self.stored_logits = vocabulary
        #: The matrix of the model's head, if this class applies it instead of the model.
        self._head: torch.Tensor | None = None

    def take_over_head(self) -> None:
        """Applies the head outside the model from now on, if the logits are a matrix product without a bias, scale or cap."""
        head, batch = self.model.base.get_output_embeddings(), Batch.alone(self.made_up_example((2,) * len(self.shapes.limits)))
        if type(head) is torch.nn.Linear and torch.equal(self._logits(batch), linear(self._states(batch), head.weight)):
            self._head, self.stored_logits = head.weight, 0

    def made_up_example(self, lengths: tuple[int, ...]) -> Example:
        """An example that learns a token at every position."""
        inputs = tuple(made_up_tokens(length, self.vocabulary, length).long() for length in lengths)
        return Example(inputs, inputs[-1].roll(-1))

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

    def read(self, row: torch.Tensor, label: float) -> Example | None:
        """A row's tokens up to the last that is learned; ``None`` for a bad row."""
        del label
        record = read_tokens(row, self.vocabulary)
        if record is None:
            return None
        tokens, is_learned = record
        places = (is_learned if self._has_encoder else is_learned[1:]).nonzero()
        if not len(places):
            return Example((), tokens[:0])
        if self._has_encoder:
            return Example(self._encoder_decoder_inputs(tokens[~is_learned], tokens[is_learned][:-1]), tokens[is_learned])
        first, last = int(places[0]) + 1, int(places[-1]) + 1
        return Example((tokens[:last],), tokens.where(is_learned, NO_TARGET)[first : last + 1])

    def gradients(self, batch: Batch) -> Sequence[torch.Tensor]:
        """For each example, the gradient of the learned tokens' summed cross-entropy divided by ``context``."""
        if not batch.shape.lengths:
            return [torch.zeros_like(self.model.values)]
        with self.model.separate_adapters(batch.shape.width) as adapters:
            outputs = self._outputs(batch)
            by_outputs = torch.zeros_like(outputs)
            self._apply(self._derivative, batch, outputs.detach(), by_outputs)
            return adapter_gradients(batch, adapters, outputs, by_outputs)

    def scores(self, batch: Batch) -> Sequence[torch.Tensor]:
        """For each example: its summed cross-entropy in nats, its learned tokens, and how many were the most probable."""
        if not batch.shape.lengths:
            return [torch.zeros(3, dtype=torch.float64)]
        with torch.no_grad():
            outputs = self._outputs(batch)
        losses = outputs.new_zeros(*outputs.shape[:2], 3, dtype=torch.float32)
        self._apply(self._losses, batch, outputs, losses)
        return [own.double().sum(dim=0) for own in _with_targets(batch, losses.cpu())]

    def next_logits(self, row: torch.Tensor) -> torch.Tensor:
        """The logits of the token after a text, over the tokenizer's tokens."""
        example = Example(self._read_text(row), torch.tensor([NO_TARGET]))
        return self._logits(Batch.alone(example))[0, -1, : self.vocabulary].float()

    def generation_inputs(self, row: torch.Tensor) -> dict[str, Any]:
        """The arguments with which the base's ``generate`` continues a text."""
        inputs = self._read_text(row)
        arguments = self._arguments(Batch.alone(Example(inputs, torch.tensor([NO_TARGET]))))
        return {**arguments, "decoder_start_token_id": int(inputs[1][0])} if self._has_encoder else arguments

    def _read_text(self, row: torch.Tensor) -> tuple[torch.Tensor, ...]:
        record = read_tokens(row, self.vocabulary)
        if record is None or not len(record[0]):
            raise Refusal("a text is empty or has tokens outside the tokenizer's vocabulary")
        tokens, is_learned = record
        return self._encoder_decoder_inputs(tokens[~is_learned], tokens[is_learned]) if self._has_encoder else (tokens,)

    def _encoder_decoder_inputs(self, prompt: torch.Tensor, answer: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """What an encoder-decoder reads to predict each token of ``answer``, and the one after it."""
        end = torch.tensor(self.model.base.config.eos_token_id).reshape(-1)[:1]
        if not self._follows_tokenizer:
            # T5's tokenizer ends every input with the end-of-sequence token.
            prompt = torch.cat([prompt, end])
        return prompt, torch.cat([self._decoder_start(end), answer])

    def _decoder_start(self, end: torch.Tensor) -> torch.Tensor:
        """The token that the decoder of an encoder-decoder reads first. ``end`` holds the end-of-sequence token."""
        base = self.model.base
        if self._follows_tokenizer and hasattr(base, "prepare_decoder_input_ids_from_labels"):
            shifted: torch.Tensor = base.prepare_decoder_input_ids_from_labels(end[None])
            return shifted[0]
        start = getattr(base.config, "decoder_start_token_id", None)
        return torch.tensor([base.config.pad_token_id if start is None else start])

    def _arguments(self, batch: Batch) -> dict[str, Any]:
        names, device = ["input_ids", "decoder_input_ids"][: len(batch.shape.lengths)], self.model.device.name
        return {name: batch.padded(part, device) for part, name in enumerate(names)} | batch.mask(device)

    def _outputs(self, batch: Batch) -> torch.Tensor:
        return self._logits(batch) if self._head is None else self._states(batch)

    def _logits(self, batch: Batch) -> torch.Tensor:
        """The model's own logits, ``[width, tokens, vocabulary]``. Those of a single example may begin at its first target."""
        arguments = self._arguments(batch)
        if self._selects_logits and batch.shape.width == 1:
            arguments["logits_to_keep"] = len(batch.examples[0].targets)
        logits: torch.Tensor = self.model.base(**arguments, use_cache=False).logits
        return logits

    def _states(self, batch: Batch) -> torch.Tensor:
        """The inputs of the model's head, ``[width, tokens, hidden size]``."""
        states = []

        def skip_head(module: Any, inputs: tuple[torch.Tensor]) -> torch.Tensor:
            states.append(inputs[0])
            return inputs[0][:, :0]

        with self.model.base.get_output_embeddings().register_forward_pre_hook(skip_head):
            self.model.base(**self._arguments(batch), use_cache=False)
        return states[0]

    def _is_fused(self) -> bool:
        """Whether the logits are never stored. A GPU's fused kernels are not made for vectors as wide as a model."""
        return self._head is not None and self._head.dtype == torch.float32 and not self.model.device.is_gpu

    def _apply(self, function: Callable[..., torch.Tensor], batch: Batch, outputs: torch.Tensor, results: torch.Tensor) -> None:
        """Writes a function of outputs and targets into ``results``, at every position that has a target."""

        def masked(own: torch.Tensor, wanted: torch.Tensor) -> torch.Tensor:
            return function(own, wanted.clamp(min=0)).masked_fill_((wanted == NO_TARGET)[:, None], 0)

        read, written = _with_targets(batch, outputs), _with_targets(batch, results)
        # A trial cannot choose an evaluation's positions, so a batch with gaps must take the memory of a full one.
        targets = batch.targets(self.model.device.name, room=outputs.shape[0] * outputs.shape[1])
        if batch.is_packed and self._is_fused():
            for out, own in zip(written, masked(torch.cat(read), torch.cat(list(targets))).split([len(each) for each in targets])):
                out.copy_(own)
            return
        positions = batch.shape.lengths[-1] if self._is_fused() else POSITIONS_AT_ONCE
        for tensors in zip(read, targets, written):
            for own, wanted, out in zip(*(tensor.split(positions) for tensor in tensors)):
                out.copy_(masked(own, wanted))

    def _derivative(self, outputs: torch.Tensor, targets: torch.Tensor) -> torch.Tensor:
        """The loss's derivative by logits, softmax minus one-hot, or by the input h of a head W, softmax(h W') W - W[target]."""
        head = self._head
        if head is not None and self._is_fused():
            # The first term is attention with W as keys and values.
            expected = scaled_dot_product_attention(outputs[None, None], head[None, None], head[None, None], scale=1.0)[0, 0]
            return (expected - head[targets]) / self.context
        by_logits = torch.softmax(outputs if head is None else linear(outputs, head), dim=1, dtype=torch.float32)
        by_logits.scatter_add_(1, targets[:, None], by_logits.new_full((len(targets), 1), -1)).div_(self.context)
        return by_logits if head is None else by_logits.to(head.dtype) @ head

    def _losses(self, outputs: torch.Tensor, targets: torch.Tensor) -> torch.Tensor:
        """For each position: the cross-entropy, 1, and whether the target is the most probable token."""
        size = max(1, (GPU_LOGITS_AT_ONCE if self.model.device.is_gpu else CPU_LOGITS_AT_ONCE) // len(targets))
        parts = outputs.split(size, dim=1) if self._head is None else (linear(outputs, rows) for rows in self._head.split(size))
        target_part, place = targets[:, None] // size, targets[:, None] % size
        columns = []
        for logits in (part.float() for part in parts):
            greatest, best = logits.max(dim=1, keepdim=True)
            wanted = logits.gather(1, place.clamp(max=logits.shape[1] - 1))
            columns.append((greatest, best, wanted, logits.sub_(greatest).exp_().sum(dim=1, keepdim=True)))
        greatest, best, wanted, sums = (torch.cat(column, dim=1) for column in zip(*columns))
        nats = (greatest - wanted.gather(1, target_part) + sums.log()).logsumexp(dim=1, keepdim=True)
        is_correct = (greatest.argmax(dim=1, keepdim=True) == target_part) & (best.gather(1, target_part) == place)
        return torch.cat([nats, torch.ones_like(nats), is_correct.float()], dim=1)


def _with_targets(batch: Batch, values: torch.Tensor) -> list[torch.Tensor]:
    """Each example's part of ``values``, from its first target to its last."""
    skipped = batch.shape.lengths[-1] - values.shape[1]
    return [values[position, : each.lengths[-1] - skipped][-len(each.targets) :] for position, each in batch.examples.items()]
