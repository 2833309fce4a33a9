"""Five small tasks for custom networks, on made-up arrays. Each has a module, a loss, and a measure of quality."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn import functional

SIDE = 16


@dataclass(frozen=True)
class Task:
    """A task. Without a target, ``records`` returns one tensor, which the loss receives."""

    #: Returns this many records: the inputs, and then any targets.
    records: Callable[[int], tuple[Tensor, ...]]
    #: Creates the module, from the class of its LSTM if it has one.
    module: Callable[[Any], nn.Module]
    loss: Callable[[Any, Tensor], Tensor]
    measure: str
    quality: Callable[[Any, Tensor], Tensor]


class Forecaster(nn.Module):
    """Predicts six steps of a series."""

    def __init__(self, lstm: Any) -> None:
        super().__init__()
        self.lstm, self.head = lstm(1, 32, batch_first=True), nn.Linear(32, 6)

    def forward(self, x: Tensor) -> Any:
        return self.head(self.lstm(x)[0][:, -1])


class UNet(nn.Module):
    """A U-Net with one level."""

    def __init__(self) -> None:
        super().__init__()
        self.down = nn.Sequential(nn.Conv2d(1, 8, 3, padding=1), nn.ReLU())
        self.bottom = nn.Sequential(nn.MaxPool2d(2), nn.Conv2d(8, 16, 3, padding=1), nn.ReLU(), nn.Upsample(scale_factor=2))
        self.up = nn.Conv2d(24, 1, 3, padding=1)

    def forward(self, x: Tensor) -> Any:
        skipped = self.down(x)
        return self.up(torch.cat([skipped, self.bottom(skipped)], 1))


class MaskedAutoencoder(nn.Module):
    """Returns its reconstruction of a series, and the mask that hid half of it."""

    def __init__(self) -> None:
        super().__init__()
        self.layers = nn.Sequential(nn.Flatten(), nn.Linear(24, 64), nn.GELU(), nn.Linear(64, 24), nn.Unflatten(1, (24, 1)))

    def forward(self, x: Tensor) -> tuple[Tensor, Tensor]:
        masked = torch.rand_like(x) < 0.5
        return self.layers(x.masked_fill(masked, 0)), masked


def _cnn(_: Any) -> nn.Module:
    first, second = nn.Conv2d(1, 16, 3, padding=1), nn.Conv2d(16, 32, 3, padding=1)
    return nn.Sequential(first, nn.ReLU(), nn.MaxPool2d(2), second, nn.ReLU(), nn.MaxPool2d(2), nn.Flatten(), nn.Linear(512, 8))


def _stripes(count: int) -> tuple[Tensor, Tensor]:
    """Noisy stripes, and which of eight directions they have."""
    classes, axis = torch.randint(8, (count,)), torch.arange(SIDE)
    angle = classes[:, None, None, None] * torch.pi / 8
    waves = (axis[:, None] * angle.cos() + axis * angle.sin() + 7 * torch.rand(count, 1, 1, 1)).sin()
    return (waves + torch.randn(count, 1, SIDE, SIDE)).clamp(-4, 4), classes


def _discs(count: int) -> tuple[Tensor, Tensor]:
    """Noisy pictures of a disc, and its mask."""
    (row, column, size), axis = torch.rand(3, count, 1, 1, 1), torch.linspace(0, 1, SIDE)
    masks = ((axis[:, None] - row).hypot(axis - column) < 0.2 + 0.15 * size).float()
    return (masks + 0.7 * torch.randn_like(masks)).clamp(-4, 4), masks


def _waves(count: int, steps: int) -> Tensor:
    frequency, phase = torch.rand(2, count, 1)
    return ((0.2 + 0.4 * frequency) * torch.arange(steps) + 7 * phase).sin() + 0.1 * torch.randn(count, steps)


def _series(count: int) -> tuple[Tensor, Tensor]:
    waves = _waves(count, 30)
    return waves[:, :24, None], waves[:, 24:]


def _assays(count: int) -> tuple[Tensor, Tensor]:
    """Twelve labels, of which 60 % are missing. The first is always there."""
    x = torch.randn(count, 40).clamp(-4, 4)
    labels = (x[:, :12] + x[:, 12:24] + 0.5 * torch.randn(count, 12) > 0).float()
    return x, labels.masked_fill((torch.rand(count, 12) < 0.6) & (torch.arange(12) > 0), torch.nan)


def _dice(probabilities: Tensor, masks: Tensor) -> Tensor:
    return ((2 * (probabilities * masks).sum((1, 2, 3)) + 1) / ((probabilities + masks).sum((1, 2, 3)) + 1)).mean()


def _masked_error(output: tuple[Tensor, Tensor], x: Tensor) -> Tensor:
    return 2 * ((output[0] - x) ** 2 * output[1]).mean()


def _known_entropy(logits: Tensor, labels: Tensor) -> Tensor:
    """Each record's mean cross-entropy over the labels that it has."""
    known = ~labels.isnan()
    each = functional.binary_cross_entropy_with_logits(logits, labels.nan_to_num(), reduction="none")
    return ((each * known).sum(1) / known.sum(1)).mean()


TASKS = {
    "CNN": Task(_stripes, _cnn, functional.cross_entropy, "accuracy", lambda logits, y: (logits.argmax(1) == y).float().mean()),
    "LSTM forecaster": Task(_series, Forecaster, functional.mse_loss, "squared error", functional.mse_loss),
    "U-Net": Task(
        _discs, lambda _: UNet(), lambda logits, y: 1 - _dice(logits.sigmoid(), y), "Dice", lambda logits, y: _dice((logits > 0).float(), y)
    ),
    "masked autoencoder": Task(
        lambda count: (_waves(count, 24)[:, :, None],), lambda _: MaskedAutoencoder(), _masked_error, "squared error", _masked_error
    ),
    "multi-label with gaps": Task(
        _assays, lambda _: nn.Sequential(nn.Linear(40, 64), nn.ReLU(), nn.Linear(64, 12)), _known_entropy, "cross-entropy", _known_entropy
    ),
}
