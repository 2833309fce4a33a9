"""A linear head on a base's pooled outputs for a text, a protein or an image."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import torch

from .adapted_model import AdaptedModel, adapter_gradients
from .architecture import patches
from .language import made_up_tokens, read_tokens
from .shapes import Batch, Example, Shapes

#: What an entry of the cache takes besides its values: the key, and Python's objects.
ENTRY_BYTES = 200


class Centre(NamedTuple):
    """The map from a scaled embedding ``x`` to the head's input, ``scale * (x - mean)``."""

    mean: torch.Tensor
    scale: float


class OutputCache:
    """The frozen base's output for each record, used if only the head is trained. Entries are never evicted.

    A round's duration can reveal which records are cached, so the node or simulation decides which calls may add any.
    """

    def __init__(self, max_bytes: int) -> None:
        self.is_writable = False
        self._free_bytes, self._misses, self._rejected = max_bytes, 0, 0
        self._outputs: dict[bytes, bytes] = {}

    def get(self, key: bytes) -> torch.Tensor | None:
        """A record's output, if the cache holds it."""
        if key not in self._outputs:
            self._misses += 1
            return None
        return torch.frombuffer(bytearray(self._outputs[key]), dtype=torch.float32)

    def add(self, key: bytes, output: torch.Tensor) -> None:
        """Stores an output, if writing is allowed and there is room."""
        size = 4 * output.numel() + ENTRY_BYTES
        if self.is_writable and size > self._free_bytes:
            self._rejected += 1
        elif self.is_writable:
            self._outputs[key] = output.cpu().numpy().tobytes()
            self._free_bytes -= size

    def status(self) -> dict[str, int]:
        """The numbers of entries, of cache misses, and of outputs that were rejected for lack of room."""
        return {"entries": len(self._outputs), "misses": self._misses, "rejected": self._rejected}


class ClassificationTask:
    """One logit with binary cross-entropy, or one for each class with softmax cross-entropy."""

    stored_logits = 0

    def __init__(self, model: AdaptedModel, request: Mapping[str, Any], inputs: int) -> None:
        self.model, self._inputs = model, inputs
        self._image, self._pixels, self._alphabet = request["image"], request["pixels"], request["alphabet"]
        self.cache = None if request["maps"] else OutputCache(request["cache_bytes"])
        self._embedding_norm = request.get("embedding_norm")
        self._pools_first_token = request.get("pooling") == "first"
        self._centre: Centre | None = None
        self._vocabulary = 0
        if self._alphabet:
            self._vocabulary = len(self._alphabet["tokens"])
        elif not self._image:
            self._vocabulary = model.base.get_input_embeddings().weight.shape[0]
        # A protein gets a first and a last token.
        longest = inputs + 2 * bool(self._alphabet)
        self.shapes = Shapes((longest,), needs_mask=not self._image, patches=patches(model.base.config) if self._image else 0)

    def set_centre(self, centre: Mapping[str, Any] | None) -> None:
        """Sets the centre that the current call's gradients apply, if the call has one."""
        device = self.model.device.name
        self._centre = Centre(torch.tensor(centre["mean"], dtype=torch.float32, device=device), centre["scale"]) if centre else None

    def made_up_records(self) -> list[tuple[torch.Tensor, float]]:
        """A short record, one that takes the most memory, and two very short ones. Images all have one size."""
        if self._image:
            return [(row, 1.0) for row in torch.rand(3, self._inputs, generator=torch.Generator().manual_seed(0))]
        # An alphabet lists its letters before the white space that it drops (token -1). Only letters are drawn.
        tokens = self._alphabet["tokens"] if self._alphabet else []
        known = max(tokens.index(-1), 1) if -1 in tokens else self._vocabulary
        return [(made_up_tokens(length, known, seed), 1.0) for seed, length in enumerate([8, self._inputs, 1, 2])]

    def made_up_example(self, lengths: tuple[int, ...]) -> Example:
        """The beginning of the longest synthetic record."""
        row = self.made_up_records()[1][0]
        tokens = None if self._image else self._input_ids(row)
        return Example((row if tokens is None else tokens[: lengths[0]],), torch.ones_like(self.model.head[1], device="cpu"))

    def read(self, row: torch.Tensor, label: float) -> Example | None:
        """A row with the probabilities that its label asks for; ``None`` for a bad row, or a label that is not a class."""
        outputs = len(self.model.head[1])
        inputs = row if self._image else self._input_ids(row)
        if inputs is None or not (bool(inputs.isfinite().all()) and label.is_integer() and 0 <= label < max(outputs, 2)):
            return None
        return Example((inputs,), torch.tensor([label]) if outputs == 1 else (torch.arange(outputs) == label).float())

    def gradients(self, batch: Batch) -> Sequence[torch.Tensor]:
        """For each example, the gradient of the cross-entropy."""
        weight, bias = (tensor.detach() for tensor in self.model.head)
        with self.model.separate_adapters(batch.shape.width) as adapters:
            means = self._embeddings(batch)
            if self._centre:
                means = self._centre.scale * (means - self._centre.mean)
            inputs, of_head = means.detach(), []
            by_logits = _probabilities(torch.nn.functional.linear(inputs, weight, bias))
            for position, wanted in zip(batch.examples, batch.targets(self.model.device.name)):
                own = by_logits[position].sub_(wanted)
                of_head.append(torch.cat([torch.outer(own, inputs[position]).reshape(-1), own]))
            if not adapters:
                return of_head
            return [torch.cat(parts) for parts in zip(adapter_gradients(batch, adapters, means, by_logits @ weight), of_head)]

    def scores(self, batch: Batch) -> Sequence[torch.Tensor]:
        """For each example, the probability of the positive class, or of every class."""
        with torch.no_grad():
            probabilities = _probabilities(torch.nn.functional.linear(self._embeddings(batch), *self.model.head)).cpu()
        return [probabilities[position] for position in batch.examples]

    def token_states(self, tokens: torch.Tensor) -> torch.Tensor:
        """The base model's last hidden states for one text: ``[tokens, hidden size]``, as 32-bit floats on the host."""
        states: torch.Tensor = self.model.base(tokens[None].to(self.model.device.name)).last_hidden_state
        return states.reshape(len(tokens), self.model.head[0].shape[1]).float().cpu()

    def predict_without_input(self) -> torch.Tensor:
        """The probabilities of the bias alone, which stand in for those of a bad row."""
        return _probabilities(self.model.head[1]).cpu()

    def _embeddings(self, batch: Batch) -> torch.Tensor:
        """The result of ``_pooled_outputs``, from the cache if there is one. A batch then has a single example."""
        if not self.cache:
            return self._pooled_outputs(batch)
        (example,) = batch.examples.values()
        key = hashlib.sha256(example.inputs[0].numpy().tobytes()).digest()
        if (cached := self.cache.get(key)) is not None:
            return cached[None].to(self.model.device.name)
        means = self._pooled_outputs(batch)
        self.cache.add(key, means[0])
        return means

    def _pooled_outputs(self, batch: Batch) -> torch.Tensor:
        """The base model's last hidden states pooled over tokens and scaled: ``[width, hidden size]``, as 32-bit floats."""
        device, rows = self.model.device.name, batch.padded(0, "cpu")
        inputs, mask = torch.stack([self._pixel_values(row) for row in rows]) if self._image else rows, batch.mask(device)
        states: torch.Tensor = self.model.base(inputs.to(device), **mask).last_hidden_state.float()
        if self._pools_first_token:
            means = states[:, 0]
        elif mask:
            is_token = mask["attention_mask"][:, :, None]
            means = states.masked_fill(is_token == 0, 0).sum(dim=1) / is_token.sum(dim=1)
        else:
            # A convolutional network gives [width, hidden size, rows, columns], and a transformer [width, tokens, hidden size].
            means = states.mean(dim=(2, 3) if states.dim() == 4 else 1)
        return torch.nn.functional.normalize(means, dim=1).mul(self._embedding_norm) if self._embedding_norm else means

    def _input_ids(self, row: torch.Tensor) -> torch.Tensor | None:
        record = read_tokens(row, self._vocabulary)
        if record is None or not len(record[0]):
            return None
        if not self._alphabet:
            return record[0]
        tokens = torch.tensor(self._alphabet["tokens"])[record[0]]
        return torch.cat([torch.tensor([self._alphabet["first"]]), tokens[tokens >= 0], torch.tensor([self._alphabet["last"]])])

    def _pixel_values(self, row: torch.Tensor) -> torch.Tensor:
        """Converts a channels-last row of values in ``[0, 1]`` to a normalised ``[channels, height, width]`` image."""
        image = row.view(1, self._image["height"], self._image["width"], -1).permute(0, 3, 1, 2)
        size = (self._pixels["height"], self._pixels["width"])
        image = torch.nn.functional.interpolate(image, size, mode="bilinear", antialias=True)[0]
        mean, std = (torch.tensor(self._pixels[name])[:, None, None] for name in ("mean", "std"))
        return ((image - mean) / std).to(self.model.device.dtype)


def _probabilities(logits: torch.Tensor) -> torch.Tensor:
    return torch.sigmoid(logits) if logits.shape[-1] == 1 else torch.softmax(logits, dim=-1)
