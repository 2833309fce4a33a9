"""Computes a decoder's short records in batches, with one gradient for each record. Only simulations use this.

A linear layer's gradient for one record is the product of that record's inputs and output gradients (Goodfellow 2015,
"Efficient per-example gradient computations"), so one backward pass serves a whole batch. Padding follows a record's
tokens, where causal attention never sees it. The results differ from those of single records by rounding.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import torch
from torch.nn.functional import scaled_dot_product_attention
from torch.nn.utils.rnn import pad_sequence

from .architecture import block_of
from .isolation import IsolatedTask, Record, Result
from .language import LanguageTask, Losses, count_tokens, made_up_tokens, read_tokens

#: The most tokens in a batch, padding included. Larger batches have more padding.
MAX_TOKENS = 1024

#: The most numbers that a batch holds as its linear layers' inputs and outputs, and again as its gradients.
MAX_VALUES = 1 << 25

#: The tokens of the vocabulary whose logits are scored at a time, so that these stay in the processor's cache.
VOCABULARY_AT_ONCE = 512

#: The relative difference from single records that the self-test attributes to rounding.
TOLERANCE = 5e-3

#: The target of a position whose next token is not learned.
NO_TARGET = -1


class Text(NamedTuple):
    """The tokens that a decoder reads, and the token that it learns after each."""

    tokens: torch.Tensor
    targets: torch.Tensor


def with_batches(isolated: IsolatedTask) -> IsolatedTask:
    """The same task in batches if that gives the same gradients for synthetic records, and otherwise ``isolated``."""
    task = isolated.task
    if not isinstance(task, LanguageTask) or task.model.base.config.is_encoder_decoder or task.model.device.precision != "full":
        return isolated
    batched = BatchedTask(task)
    return batched if isolated.compute(batched.agrees_with_single_records) else isolated


class BatchedTask(IsolatedTask):
    """A long record is a batch of its own. One that is invalid, or whose batch fails, is computed as at a node."""

    task: LanguageTask

    def __init__(self, task: LanguageTask) -> None:
        super().__init__(task)
        base = task.model.base
        by_weight = {id(module.weight): module for module in base.modules() if isinstance(module, torch.nn.Linear)}
        #: The adapters' matrices as layers, in the order of the parameter vector.
        self._layers = [by_weight[id(tensor)] for tensor in task.model.trained]
        self._head = base.get_output_embeddings()
        # Layers without adapters keep their activations too. A token passes at most all of a block's stacked experts.
        matrices = [each for name, each in base.named_parameters() if block_of(name) and each.dim() > 1 and not each.requires_grad]
        values_per_token = sum(each.shape[:-2].numel() * sum(each.shape[-2:]) for each in matrices)
        self._max_tokens = min(MAX_TOKENS, MAX_VALUES // values_per_token)
        self._max_records = MAX_VALUES // len(task.model.values)

    def unit_gradients(self, units: Iterable[Iterable[Record]]) -> Iterator[Iterable[torch.Tensor | None]]:
        """The gradients of each unit's records. Units of similar length come together, which saves padding."""
        ordered = [sorted((row for row, _ in unit), key=count_tokens) for unit in units]
        ordered.sort(key=lambda rows: count_tokens(rows[-1]) if rows else 0)
        rows = itertools.chain.from_iterable(ordered)
        gradients = self._map(rows, self._gradients, lambda row: self.task.gradient(row, 0.0))
        return (itertools.islice(gradients, len(unit)) for unit in ordered)

    def losses(self, rows: Sequence[torch.Tensor], on_record: Callable[[], None] = lambda: None) -> list[Losses | None]:
        """The result of ``LanguageTask.losses`` for each row."""
        order = sorted(range(len(rows)), key=lambda place: count_tokens(rows[place]))
        found = {}
        for index, losses in zip(order, self._map((rows[place] for place in order), self._losses, self.task.losses)):
            found[index] = losses
            on_record()
        return [found[place] for place in range(len(rows))]

    def agrees_with_single_records(self) -> bool:
        """Tries a short record beside the longest that can share a batch, since some models depend on a batch's length."""
        longest = min(self.task.context + 1, self._max_tokens // 2)
        if longest < 8 or self._max_records < 2 or not self.restoring(self._has_plain_head):
            return False
        rows = [made_up_tokens(length, self.task.vocabulary, length) for length in (6, longest)]
        found = self.restoring(self._gradients, [self._read(row) for row in rows])
        expected = [self._finite_gradient((row, 0.0)) for row in rows]
        return found is not None and all((own - alone).norm() <= TOLERANCE * alone.norm() for own, alone in zip(found, expected))

    def _has_plain_head(self) -> bool:
        """Whether the logits are a matrix product, without a bias, scale or cap."""
        tokens = made_up_tokens(4, self.task.vocabulary, 0).long()[None].to(self.task.model.device.name)
        with torch.no_grad(), _recording([self._head]) as calls:
            logits = self.task.model.base(input_ids=tokens, use_cache=False).logits
        ((states, _),) = calls[0]
        has_bias = getattr(self._head, "bias", None) is not None
        return not has_bias and torch.equal(logits, torch.nn.functional.linear(states, self._head.weight))

    def _map(
        self,
        rows: Iterable[torch.Tensor],
        together: Callable[[Sequence[Text]], Sequence[Result] | None],
        alone: Callable[[torch.Tensor], Result | None],
    ) -> Iterator[Result | None]:
        for batch in self._batches(rows):
            texts = [self._read(row) for row in batch]
            valid = [text for text in texts if text is not None]
            results = self.compute(together, valid) if valid else None
            remaining = iter(results or ())
            for row, text in zip(batch, texts):
                yield self.compute(alone, row) if results is None or text is None else next(remaining)

    def _batches(self, rows: Iterable[torch.Tensor]) -> Iterator[list[torch.Tensor]]:
        batch: list[torch.Tensor] = []
        longest = 0
        for row in rows:
            length = count_tokens(row)
            longest = max(longest, length)
            if longest * (len(batch) + 1) > self._max_tokens or len(batch) == self._max_records:
                yield batch
                batch, longest = [], length
            batch.append(row)
        yield batch

    def _read(self, row: torch.Tensor) -> Text | None:
        """A row as a text; ``None`` if it is invalid or has nothing to learn."""
        record = read_tokens(row, self.task.vocabulary)
        if record is None or not bool(record[1][1:].any()):
            return None
        tokens, is_learned = record
        return Text(tokens[:-1], tokens[1:].where(is_learned[1:], NO_TARGET))

    def _states(self, texts: Sequence[Text]) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
        """For every learned token: the head's input ``[learned tokens, width]``, the token, and the index of its text."""
        device = self.task.model.device.name
        tokens = pad_sequence([text.tokens for text in texts], batch_first=True).to(device)
        targets = pad_sequence([text.targets for text in texts], batch_first=True, padding_value=NO_TARGET).to(device)
        states = []

        def skip_head(module: Any, inputs: tuple[torch.Tensor]) -> torch.Tensor:
            states.append(inputs[0])
            return inputs[0][:, :0]

        with self._head.register_forward_pre_hook(skip_head):
            self.task.model.base(input_ids=tokens, use_cache=False)
        is_learned = targets != NO_TARGET
        return states[0][is_learned], targets[is_learned], is_learned.nonzero()[:, 0]

    def _gradients(self, texts: Sequence[Text]) -> Sequence[torch.Tensor] | None:
        """Each text's flat gradient; ``None`` if one is not finite, which its padding may have caused."""
        if len(texts) == 1:
            # Recording a long text's layers could exceed `MAX_VALUES`.
            states, targets, _ = self._states(texts)
            return [self.task.model.gradient(states, self._by_states(states, targets))]
        with _recording(self._layers) as calls:
            states, targets, _ = self._states(texts)
        # This fails for a model that applies a layer twice, or not at all.
        inputs, outputs = zip(*(call for (call,) in calls))
        with torch.no_grad():
            by_states = self._by_states(states, targets)
            parts = []
            for read, by_output in zip(inputs, torch.autograd.grad(states, outputs, by_states)):
                # Some models join the axes of records and positions.
                left, right = (tensor.reshape(len(texts), -1, tensor.shape[-1]) for tensor in (by_output, read))
                parts.append((left.mT @ right).flatten(1))
            gradients = torch.cat(parts, dim=1)
        return gradients.unbind() if bool(gradients.sum().isfinite()) else None

    def _by_states(self, states: torch.Tensor, targets: torch.Tensor) -> torch.Tensor:
        """The loss's derivative by each input h of the head W, which is softmax(h W') W - W[target]."""
        # The first term is attention with W as keys and values, whose fused kernel never stores the logits.
        weight = self._head.weight[None, None]
        expected = scaled_dot_product_attention(states.detach()[None, None], weight, weight, scale=1.0)[0, 0]
        return (expected - self._head.weight[targets]) / self.task.context

    def _losses(self, texts: Sequence[Text]) -> list[Losses] | None:
        states, targets, owners = self._states(texts)
        maxima, sums, wanted = [], [], torch.zeros_like(states[:, 0])
        for index, weight in enumerate(self._head.weight.split(VOCABULARY_AT_ONCE)):
            logits = states @ weight.T
            (rows,) = (targets // VOCABULARY_AT_ONCE == index).nonzero(as_tuple=True)
            wanted[rows] = logits[rows, targets[rows] % VOCABULARY_AT_ONCE]
            maxima.append(logits.amax(dim=1))
            sums.append(logits.sub_(maxima[-1][:, None]).exp_().sum(dim=1))
        leads = torch.stack(maxima) - wanted
        nats = (leads + torch.stack(sums).log()).logsumexp(dim=0)
        scores = torch.stack([nats, torch.ones_like(nats), leads.amax(dim=0) == 0], dim=1)
        totals = torch.zeros(len(texts), 3, dtype=torch.float64).index_add_(0, owners.cpu(), scores.double().cpu())
        return [(nats, count, correct) for nats, count, correct in totals.tolist()] if bool(totals.isfinite().all()) else None


@contextlib.contextmanager
def _recording(layers: Sequence[torch.nn.Module]) -> Iterator[list[list[tuple[torch.Tensor, torch.Tensor]]]]:
    """Collects, for each layer, the input and output of every call."""
    calls: dict[torch.nn.Module, list[tuple[torch.Tensor, torch.Tensor]]] = {layer: [] for layer in layers}

    def record(layer: torch.nn.Module, inputs: tuple[Any, ...], output: torch.Tensor) -> None:
        calls[layer].append((inputs[0], output))

    with contextlib.ExitStack() as hooks:
        for layer in layers:
            hooks.enter_context(layer.register_forward_hook(record))
        yield list(calls.values())
