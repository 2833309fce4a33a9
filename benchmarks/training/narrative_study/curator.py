"""Tunes a language model as a trusted curator would, who holds all texts: DP-SGD with Opacus and PEFT, without Tributary."""

from __future__ import annotations

import functools
import warnings
from collections.abc import Sequence
from typing import Any, NamedTuple

import opacus
import peft
import plain_peft
import torch
from opacus.accountants.utils import get_noise_multiplier
from plain_peft import Record

EPSILON, DELTA = 8.0, 1e-6
#: The last learning rate as a share of the first.
FINAL_RATE = 0.02


class Settings(NamedTuple):
    """The adapters, and the settings that are tuned on validation texts."""

    rank: int
    alpha: float
    rate: float
    rounds: int
    #: The probability with which a round samples a text.
    sampling_rate: float
    momentum: float
    clip_norm: float


@functools.cache
def calibrate(rounds: int, sampling_rate: float) -> float:
    """Returns the noise multiplier that spends the whole budget on these rounds."""
    with warnings.catch_warnings():
        # The accountant warns of the orders that it tries.
        warnings.simplefilter("ignore")
        options = {"sample_rate": sampling_rate, "steps": rounds, "accountant": "prv", "epsilon_tolerance": 0.02}
        return float(get_noise_multiplier(target_epsilon=EPSILON, target_delta=DELTA, **options))


def train(base: str, records: Sequence[Record], settings: Settings, noise_factor: float = 1.0) -> Any:
    """Trains adapters on all linear layers with Adam, at a learning rate that falls linearly."""
    torch.manual_seed(1)
    adapters = peft.LoraConfig(r=settings.rank, lora_alpha=settings.alpha, target_modules="all-linear")
    model = peft.get_peft_model(plain_peft.load(base), adapters)
    # The frozen embeddings need no gradient, of which Opacus' hooks warn.
    warnings.filterwarnings("ignore", "Full backward hook")
    hooks = opacus.GradSampleModule(model, loss_reduction="sum", strict=False)
    # Opacus records only in training mode. Dropout is in other layers, and stays off.
    for layer in model.modules():
        layer.training = isinstance(layer, torch.nn.Linear)
    optimiser = opacus.optimizers.DPOptimizer(
        torch.optim.Adam([weight for weight in model.parameters() if weight.requires_grad], betas=(settings.momentum, 0.99)),
        noise_multiplier=noise_factor * calibrate(settings.rounds, settings.sampling_rate),
        max_grad_norm=settings.clip_norm,
        expected_batch_size=None,
        loss_reduction="sum",
    )
    for done in range(settings.rounds):
        optimiser.param_groups[0]["lr"] = settings.rate * (1 - (1 - FINAL_RATE) * done / max(1, settings.rounds - 1))
        chosen = (torch.rand(len(records)) < settings.sampling_rate).nonzero()[:, 0].tolist()
        batches = list(plain_peft.split_by_length([records[place] for place in chosen]))
        for batch in batches:
            states, labels, owners = plain_peft.find_states(model, batch)
            tokens = torch.tensor([len(record.answer) for record in batch], device=states.device)
            states.backward(plain_peft.differentiate(model, states, labels) / tokens[owners, None])
            optimiser.signal_skip_step(batch is not batches[-1])
            optimiser.step()
            optimiser.zero_grad()
    hooks.remove_hooks()
    return model.eval()
