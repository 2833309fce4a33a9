"""The transformers trainer on the stand-in device: placement, waits, and whether its declared passes bound its memory."""

from __future__ import annotations

import random
import unittest
from typing import Any
from unittest import mock

from . import stand_in

METERS = stand_in.install()

# The device must be installed before PyTorch is imported.
import torch
from tributary.transformers_trainer import attention
from tributary.transformers_trainer.batching import Batches
from tributary.transformers_trainer.clipping import clipped_sum
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.isolation import Record
from tributary.transformers_trainer.language import made_up_tokens
from tributary.transformers_trainer.passes import largest_passes

from .. import test_batches, test_transformers_trainer

INPUTS = 150


def opened(name: str, device: str, **settings: Any) -> Batches:
    """A small model whose length classes have batches of different widths."""
    adapt = test_transformers_trainer.AdaptedModel

    def adapt_on_device(base: Any, request: Any, outputs: int, _: Device) -> Any:
        return adapt(base.to(device), request, outputs, Device(device, "full"))

    with mock.patch.object(test_transformers_trainer, "AdaptedModel", adapt_on_device), mock.patch.object(test_batches, "INPUTS", INPUTS):
        return test_batches.opened(name, max_position_embeddings=INPUTS + 2, **settings)


def text(prompt: int, length: int) -> Record:
    """A row without padding."""
    tokens = made_up_tokens(length, test_batches.VOCABULARY, length)
    return torch.cat([-2 - tokens[:prompt], tokens[prompt:]]), 1.0


class StandIn(unittest.TestCase):
    def test_it_checks_placement_memory_and_waits(self) -> None:
        values, waits = torch.ones(1000, device="cuda"), METERS.waits
        self.assertEqual((values + values).sum().item(), 2000)
        self.assertEqual(METERS.waits, waits + 1)
        self.assertRaisesRegex(RuntimeError, "two devices", values.add, torch.ones(1000))
        self.addCleanup(setattr, METERS, "capacity", 0)
        METERS.capacity = METERS.held + 3999
        self.assertRaises(torch.OutOfMemoryError, values.clone)

    def test_it_refuses_a_backward_pass_on_another_thread(self) -> None:
        values = torch.ones(4, device="cuda", requires_grad=True)
        self.assertRaisesRegex(RuntimeError, "calling thread", (values * values).sum().backward)


class Passes(unittest.TestCase):
    def check(self, name: str) -> None:
        batches, chance = opened(name, "cuda:0"), random.Random(1)
        METERS.peak = 0
        for shape in largest_passes(batches, INPUTS):
            units = [[text(*shape["text"])]] * (2 * shape["rows"])
            clipped_sum(batches, units, 1.0, draws=range(len(units)))
        declared_peak = METERS.peak

        def draw() -> Record:
            length = chance.choice([3, 15, 17, 33, 64, 65, 128, 129, INPUTS - 1, INPUTS])
            return text(chance.choice([1, length // 2, length - 1]), length)

        units = [[draw() for _ in range(size)] for size in [1] * 40 + [2, 7, 40]]
        METERS.peak = METERS.waits = METERS.backward_passes = 0
        found = clipped_sum(batches, units, 1.0, draws=[chance.getrandbits(32) for unit in units for _ in unit])
        print(f"{name}: {METERS.waits / METERS.backward_passes:.1f} waits per batch")
        self.assertLessEqual(METERS.waits, 10 * METERS.backward_passes)
        self.assertTrue(all(scores is not None for scores in batches.scores(unit[0][0] for unit in units)))
        self.assertLessEqual(METERS.peak, declared_peak)
        self.assertEqual((found.total.device.type, found.non_finite), ("cuda", 0))
        expected = clipped_sum(opened(name, "cpu"), units, 1.0).total
        self.assertLess((found.total.cpu() - expected).norm(), 1e-4 * expected.norm())

    def test_unfused_attention_needs_no_more_for_a_shorter_text(self) -> None:
        with mock.patch.object(attention, "MAX_FUSED_SCORE", 0):
            shared = opened("llama", "cuda:0", head_dim=12, num_hidden_layers=3)
        for batches, lengths in [(Batches(shared.isolated), (17, 18)), (shared, (25, 26))]:
            peaks = []
            for length in lengths:
                METERS.peak = 0
                clipped_sum(batches, [[text(0, length)] * 2], 1.0)
                peaks.append(METERS.peak)
            self.assertLessEqual(*peaks)

    def test_an_evaluation_with_gaps_takes_the_memory_of_a_full_one(self) -> None:
        batches, peaks = opened("llama", "cuda:0"), []
        for count in (1, 40):
            METERS.peak = 0
            batches.scores([text(0, 17)[0]] * count)
            peaks.append(METERS.peak)
        self.assertEqual(*peaks)

    def test_decoder(self) -> None:
        self.check("llama")

    def test_encoder(self) -> None:
        self.check("bert")

    def test_encoder_decoder(self) -> None:
        self.check("t5")
