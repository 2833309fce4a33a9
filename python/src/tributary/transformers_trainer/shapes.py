"""The rule that puts records into batches. The sensitivity of a sum rests on it.

Kernels round differently for different shapes, and at different positions of a batch. So a record's shape depends only on
the model, the settings and its own length class, and its position only on its own random draw. Records that collide keep
their position in further batches, and padding fills the gaps. An added record therefore changes nobody's shape or position.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import torch

#: The model types that compute each row of a batch on its own, with operations that do not depend on the batch's values.
#: Mixtures of experts are absent, because an expert's matrices have as many rows as the batch sends to it.
#: So is DeBERTa, whose relative positions pass through adapted layers once for the whole batch.
SEPARABLE_TYPES = {
    *("gpt2", "gpt_neox", "llama", "mistral", "qwen2", "qwen3", "gemma2", "gemma3_text", "vaultgemma", "phi3", "olmo2", "granite"),
    *("t5", "bart"),
    *("bert", "roberta", "xlm-roberta", "distilbert", "mpnet", "modernbert", "esm"),
    *("vit", "beit", "dinov2"),
}

#: The kinds of rotary positions that do not depend on the length of a batch.
STATIC_ROPE_TYPES = {"default", "linear", "llama3", "yarn"}

#: The shortest length class, in tokens. Each further class is twice as long.
SHORTEST_CLASS = 16


class Example(NamedTuple):
    """A valid record, as a model reads it."""

    #: The tokens of a text, those of a prompt and of its answer, or an image. Empty if there is nothing to learn.
    inputs: tuple[torch.Tensor, ...]
    #: The wanted probabilities of a classifier, or the tokens that follow the last positions of the input.
    targets: torch.Tensor

    @property
    def lengths(self) -> tuple[int, ...]:
        """The length of each input."""
        return tuple(map(len, self.inputs))


class Shape(NamedTuple):
    """Everything about a batch that may select a kernel."""

    width: int
    lengths: tuple[int, ...]
    #: Whether an attention mask hides the padding of the first input. Causal attention never sees padding.
    is_masked: bool = False


class Batch(NamedTuple):
    """Examples by their positions. The other positions are gaps."""

    shape: Shape
    examples: Mapping[int, Example]
    #: Whether the examples may affect each other's rounding errors.
    is_packed: bool = False

    @classmethod
    def alone(cls, example: Example) -> Batch:
        """One example without padding."""
        return cls(Shape(1, example.lengths), {0: example})

    def padded(self, part: int, device: str) -> torch.Tensor:
        """One input of all examples, ``[width, length]``, with zeros as padding."""
        values = next(iter(self.examples.values())).inputs[part].new_zeros(self.shape.width, self.shape.lengths[part])
        for position, example in self.examples.items():
            values[position, : example.lengths[part]] = example.inputs[part]
        return values.to(device)

    def mask(self, device: str) -> dict[str, torch.Tensor]:
        """The model's argument that hides padding, if the shape has one. A gap counts as a text of one token."""
        if not self.shape.is_masked:
            return {}
        lengths = [self.examples[place].lengths[0] if place in self.examples else 1 for place in range(self.shape.width)]
        return {"attention_mask": (torch.arange(self.shape.lengths[0]) < torch.tensor(lengths)[:, None]).long().to(device)}

    def targets(self, device: str, room: int = 0) -> Sequence[torch.Tensor]:
        """The targets of each example, copied to the device at once. They take the memory of at least ``room`` targets."""
        targets = [example.targets for example in self.examples.values()]
        targets.append(targets[0].new_zeros(max(0, room - sum(map(len, targets)))))
        return list(torch.cat(targets).to(device).split([len(own) for own in targets]))[:-1]


@dataclass(frozen=True)
class Shapes:
    """The shapes of a job's batches on one device."""

    #: The greatest length of each input.
    limits: tuple[int, ...]
    #: Whether an encoder reads the first input, and so would see its padding.
    needs_mask: bool = False
    #: The patches of an image, which count as its tokens; 0 for texts.
    patches: int = 0
    max_tokens: int = 0
    max_width: int = 1

    def of(self, lengths: tuple[int, ...]) -> Shape:
        """The shape in which an example of these lengths is computed."""
        # transformers drops a mask that hides nothing, and then uses another kernel. So every row of a masked shape has
        # padding, and texts of the greatest length have a shape without a mask.
        is_masked = self.needs_mask and lengths[0] < self.limits[0]
        classes = tuple(map(_length_class, (lengths[0] + is_masked, *lengths[1:]), self.limits))
        width = min(self.max_width, self.max_tokens // (self.patches or sum(classes)))
        return Shape(width, classes, is_masked) if width > 1 else Shape(1, lengths)

    def shared(self) -> list[Shape]:
        """Every shape that has room for several examples. All other examples are computed alone, without padding."""
        lengths = [{limit, max(limit - 1, 1), *(2**power - 1 for power in range(1, limit.bit_length()))} for limit in self.limits]
        possible = [self.limits] if self.patches else itertools.product(*lengths)
        return sorted({shape for shape in map(self.of, possible) if shape.width > 1})

    def place(self, lengths: Mapping[int, tuple[int, ...]], draws: Sequence[int]) -> Iterator[tuple[Shape, dict[int, int]]]:
        """Applies the rule to rows of these lengths. Gives each batch's shape, and its rows by position."""
        queues: dict[Shape, dict[int, list[int]]] = {}
        for row, own in lengths.items():
            shape = self.of(own)
            queues.setdefault(shape, {}).setdefault(draws[row] % shape.width, []).append(row)
        for shape, by_position in queues.items():
            for rows in itertools.zip_longest(*by_position.values()):
                yield shape, {position: row for position, row in zip(by_position, rows) if row is not None}

    def pack(self, lengths: Mapping[int, tuple[int, ...]]) -> Iterator[tuple[Shape, dict[int, int]]]:
        """Like ``place``, but in order and without gaps. Only for a simulation, or the rows of one privacy unit."""
        groups: list[list[int]] = []
        for row in lengths:
            longest = _longest(lengths[each] for each in (*groups[-1], row)) if groups else ()
            # One row's long prompt and another's long answer must not form a shape that the node's trial has not covered.
            if groups and len(groups[-1]) < self.of(longest).width and sum(longest) <= self.limits[0]:
                groups[-1].append(row)
            else:
                groups.append([row])
        for rows in groups:
            longest = _longest(lengths[row] for row in rows)
            yield Shape(len(rows), longest, self.needs_mask and len(rows) > 1), dict(enumerate(rows))


def is_separable(config: Any) -> bool:
    """Whether a model's records may share a batch at a node."""
    rope = getattr(config, "rope_parameters", None) or {}
    # Some models have rotary positions for each kind of layer.
    kinds = {each.get("rope_type", "default") for each in (rope, *rope.values()) if isinstance(each, dict)}
    # Chunks need lengths that their size divides.
    has_chunks = getattr(config, "chunk_size_feed_forward", 0)
    return config.model_type in SEPARABLE_TYPES and kinds <= STATIC_ROPE_TYPES and not has_chunks


def _length_class(length: int, limit: int) -> int:
    power = max(SHORTEST_CLASS, 1 << (length - 1).bit_length())
    return max(length, min(power, limit))


def _longest(lengths: Iterable[tuple[int, ...]]) -> tuple[int, ...]:
    return tuple(map(max, zip(*lengths)))
