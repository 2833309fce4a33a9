"""A linear head on a base's pooled outputs for a text, a protein or an image, one record at a time."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any, NamedTuple

import torch

from .adapted_model import AdaptedModel
from .language import made_up_tokens, read_tokens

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

    def gradient(self, row: torch.Tensor, label: float) -> torch.Tensor | None:
        """The gradient of the cross-entropy; ``None`` for a bad row, or a label that is not a class."""
        weight, bias = self.model.head
        mean = self._mean_output(row)
        if mean is None or not (label.is_integer() and 0 <= label < max(len(bias), 2)):
            return None
        if self._centre:
            mean = self._centre.scale * (mean - self._centre.mean)
        logits = torch.nn.functional.linear(mean, weight, bias)
        by_logits = _probabilities(logits.detach())
        if len(bias) == 1:
            by_logits -= label
        else:
            by_logits[int(label)] -= 1
        if self.cache:
            # The same gradient as `self.model.gradient`, without the cost of autograd, which would dominate here.
            return torch.cat([torch.outer(by_logits, mean).reshape(-1), by_logits])
        return self.model.gradient(logits, by_logits)

    def predict(self, row: torch.Tensor) -> torch.Tensor | None:
        """The probability of the positive class, or of every class; ``None`` for a bad row."""
        mean = self._mean_output(row)
        return None if mean is None else _probabilities(torch.nn.functional.linear(mean, *self.model.head))

    def predict_without_input(self) -> torch.Tensor:
        """The probabilities of the bias alone, which stand in for those of a bad row."""
        return _probabilities(self.model.head[1])

    def _mean_output(self, row: torch.Tensor) -> torch.Tensor | None:
        """The base model's last hidden state pooled over positions and scaled: ``[hidden size]``, as 32-bit floats."""
        key = hashlib.sha256(row.numpy().tobytes()).digest()
        if self.cache and (cached := self.cache.get(key)) is not None:
            return cached.to(self.model.device.name)
        inputs = self._pixel_values(row) if self._image else self._input_ids(row)
        if inputs is None:
            return None
        states = self.model.base(inputs[None].to(self.model.device.name)).last_hidden_state[0].float()
        if self._pools_first_token:
            states = states[:1]
        # A convolutional network gives [hidden size, rows, columns], and a transformer [positions, hidden size].
        mean: torch.Tensor = states.mean(dim=(1, 2) if states.dim() == 3 else 0)
        if self._embedding_norm:
            mean = self._embedding_norm * torch.nn.functional.normalize(mean, dim=0)
        if self.cache:
            self.cache.add(key, mean)
        return mean

    def _input_ids(self, row: torch.Tensor) -> torch.Tensor | None:
        record = read_tokens(row, self._vocabulary)
        if record is None or not len(record[0]):
            return None
        if not self._alphabet:
            return record[0]
        tokens = torch.tensor(self._alphabet["tokens"])[record[0]]
        return torch.cat([torch.tensor([self._alphabet["first"]]), tokens[tokens >= 0], torch.tensor([self._alphabet["last"]])])

    def _pixel_values(self, row: torch.Tensor) -> torch.Tensor | None:
        """Converts a channels-last row of values in ``[0, 1]`` to a normalised ``[channels, height, width]`` image."""
        if not bool(row.isfinite().all()):
            return None
        image = row.view(1, self._image["height"], self._image["width"], -1).permute(0, 3, 1, 2)
        size = (self._pixels["height"], self._pixels["width"])
        image = torch.nn.functional.interpolate(image, size, mode="bilinear", antialias=True)[0]
        mean, std = (torch.tensor(self._pixels[name])[:, None, None] for name in ("mean", "std"))
        return ((image - mean) / std).to(self.model.device.dtype)


def _probabilities(logits: torch.Tensor) -> torch.Tensor:
    return torch.sigmoid(logits) if len(logits) == 1 else torch.softmax(logits, dim=0)
