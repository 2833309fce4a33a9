"""The rule for batches at a node: in neighbouring samples, every common record has the same bits."""

from __future__ import annotations

import os
import platform
import random
import subprocess
import sys
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

import torch
import transformers
from torch.utils._python_dispatch import TorchDispatchMode
from tributary.transformers_trainer import architecture
from tributary.transformers_trainer.batching import Batches
from tributary.transformers_trainer.classification import ClassificationTask
from tributary.transformers_trainer.clipping import clipped_sum
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.isolation import Record
from tributary.transformers_trainer.language import LanguageTask, made_up_tokens
from tributary.transformers_trainer.server import prepare
from tributary.transformers_trainer.shapes import SEPARABLE_TYPES, Batch, Shapes

from .test_transformers_trainer import adapted, small_task

#: The values in a row, and the size of the vocabulary.
INPUTS, VOCABULARY = 27, 50
SIZES = {"hidden_size": 24, "intermediate_size": 43, "num_hidden_layers": 1, "num_attention_heads": 2, "initializer_range": 0.2}
TOKENS = {"vocab_size": VOCABULARY, "pad_token_id": 1, "bos_token_id": 0, "eos_token_id": 2, "decoder_start_token_id": 0}
DECODER = {"num_key_value_heads": 1, "head_dim": 12, "sliding_window": 20}
IMAGE_TYPES = {"vit", "beit", "dinov2"}
SETTINGS: dict[str, dict[str, Any]] = {
    **dict.fromkeys(["llama", "mistral", "mixtral", "qwen2", "qwen3", "gemma2", "gemma3_text", "vaultgemma"], DECODER),
    **{name: {"image_size": 6, "patch_size": 2} for name in IMAGE_TYPES},
    "beit": {"image_size": 6, "patch_size": 2, "use_relative_position_bias": True, "use_shared_relative_position_bias": True},
    "granite": {"logits_scaling": 4.0},
    "t5": {"d_ff": 43, "d_kv": 12, "num_decoder_layers": 1},
    "bart": {"decoder_layers": 1, "decoder_attention_heads": 2, "encoder_ffn_dim": 43, "decoder_ffn_dim": 43},
    "bert": {"max_position_embeddings": INPUTS},
    "roberta": {"max_position_embeddings": INPUTS + 2},
    "distilbert": {"hidden_dim": 43},
    "modernbert": {"num_hidden_layers": 2, "local_attention": 8},
    "deberta-v2": {"relative_attention": True, "pos_att_type": ["p2c", "c2p"], "conv_kernel_size": 3},
    "esm": {"position_embedding_type": "rotary", "token_dropout": True, "mask_token_id": 7},
}


def setUpModule() -> None:
    if platform.machine() != "x86_64":
        raise unittest.SkipTest("a node with this processor computes one record at a time")


def opened(name: str, dtype: torch.dtype = torch.float32, **settings: Any) -> Batches:
    """A small model of a type, as a node opens it."""
    torch.manual_seed(1)
    config = transformers.AutoConfig.for_model(name, **SIZES | TOKENS | SETTINGS.get(name, {}) | settings)
    is_encoder = type(config) in transformers.MODEL_FOR_MASKED_LM_MAPPING and not config.is_encoder_decoder
    task = architecture.choose_task(config, is_encoder or name in IMAGE_TYPES)
    model, request = adapted(architecture.AUTO_CLASSES[task].from_config(config, dtype=dtype), task, 3)
    if name in IMAGE_TYPES:
        request |= {"image": {"height": 3, "width": 3}, "pixels": {"height": 6, "width": 6, "mean": [0.5] * 3, "std": [0.25] * 3}}
    return prepare(ClassificationTask(model, request, INPUTS) if model.head else LanguageTask(model, INPUTS, VOCABULARY))


def record(length: int, seed: int = 0) -> Record:
    """A text whose first third is a prompt."""
    tokens = made_up_tokens(length, VOCABULARY - 1, 100 * seed + length)
    tokens[: length // 3] = -2 - tokens[: length // 3]
    return torch.cat([tokens, torch.full([INPUTS - length], -1.0)]), float(length % 3)


def gradients(batches: Batches, units: list[list[Record]], draws: list[int]) -> list[Any]:
    """The gradients of each unit's rows."""
    found = {index: list(own) for index, own in batches.unit_gradients(units, draws)}
    return [found[index] for index in range(len(units))]


class Operations(TorchDispatchMode):
    """Lists the operations that run, with the shapes of their arguments."""

    def __init__(self) -> None:
        super().__init__()
        self.seen: list[Any] = []

    def __torch_dispatch__(self, function: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        self.seen.append((function, [each.shape for each in args if isinstance(each, torch.Tensor)]))
        return function(*args, **(kwargs or {}))


class Neighbours(unittest.TestCase):
    def assert_nobody_moves(self, batches: Batches) -> None:
        units = [[record(length)] for length in (4, 9, 15, 16, 17, 26, 27)] + [[record(length, 1) for length in (20, 5, 27)]]
        draws = [0, 7, 7, 3, 1, 6, 7, 0, 0, 0]
        expected = gradients(batches, units, draws)
        added = [[record(length, 2)] for length in (5, 16, 27) for _ in range(8)]
        found = gradients(batches, added + units, [*range(len(added)), *draws])
        torch.testing.assert_close(found[len(added) :], expected, rtol=0, atol=0)

    def assert_rows_are_separate(self, batches: Batches) -> None:
        """The model runs the same operations whatever a batch holds, and rows that are not finite reach no other row."""
        task, base, operations = batches.task, batches.task.model.base, Operations()
        # The first linear layer that the model applies spoils every row but the last.
        layer = task.model.adapters[0]

        def spoil(module: Any, inputs: Any, output: torch.Tensor) -> torch.Tensor:
            return torch.cat([output[:-1] * torch.nan, output[-1:]])

        for shape in batches.shapes.shared():
            longest = task.made_up_example((shape.lengths[0] - shape.is_masked, *shape.lengths[1:]))
            lonely, full = Batch(shape, {shape.width - 1: longest}), Batch(shape, dict.fromkeys(range(shape.width), longest))
            marks: list[int] = []

            def mark(*_: Any, marks: list[int] = marks) -> None:
                marks.append(len(operations.seen))

            with base.register_forward_pre_hook(mark), base.register_forward_hook(mark), operations:
                scores = [task.scores(batch)[-1] for batch in (lonely, full)]
            self.assertTrue(operations.seen[marks[0] : marks[1]] == operations.seen[marks[2] : marks[3]])
            self.assertTrue(torch.equal(*scores))
            with layer.register_forward_hook(spoil):
                found, expected = task.gradients(full), task.gradients(lonely)
            self.assertFalse(found[0].isfinite().all())
            self.assertTrue(torch.equal(found[-1], expected[0]))

    def test_every_listed_type_keeps_records_apart_and_agrees_with_single_records(self) -> None:
        for name in sorted(SEPARABLE_TYPES):
            with self.subTest(name):
                batches = opened(name)
                self.assertEqual({shape.width for shape in batches.shapes.shared()}, {8})
                self.assert_nobody_moves(batches)
                self.assert_rows_are_separate(batches)
                units, both = [[record(length)] for length in (4, 16, 23, 27)], (batches, Batches(batches.isolated))
                for (found,), (expected,) in zip(*(gradients(each, units, [1, 2, 3, 4]) for each in both)):
                    self.assertLess((found - expected).norm(), 1e-4 * expected.norm())
                torch.testing.assert_close(*(each.scores(row for ((row, _),) in units) for each in both), rtol=1e-4, atol=1e-4)

    def test_wider_models_and_bfloat16(self) -> None:
        for name, dtype in [("gpt_neox", torch.float32), ("bert", torch.float32), ("llama", torch.bfloat16)]:
            self.assert_nobody_moves(opened(name, dtype, hidden_size=128, intermediate_size=250))

    def test_a_model_that_magnifies_its_position_and_shape(self) -> None:
        def magnify(module: Any, inputs: Any, output: torch.Tensor) -> torch.Tensor:
            return output + torch.arange(len(output))[:, None, None] + 0.001 * output.shape[:2].numel()

        batches = prepare(small_task(magnify).task)
        self.assert_nobody_moves(batches)
        batches.packs = True
        with self.assertRaises(AssertionError):
            self.assert_nobody_moves(batches)

    def test_a_record_that_fails_or_overflows_is_dropped_alone(self) -> None:
        passes: list[None] = []

        def spoil(module: Any, inputs: Any, output: torch.Tensor) -> torch.Tensor:
            passes.append(None)
            if (inputs[0][:, :3] == 48).all(dim=1).any():
                raise RuntimeError("failed")
            by_position = output + torch.arange(len(output))[:, None, None]
            return by_position.masked_fill((inputs[0][:, :3] == 49).all(dim=1)[:, None, None], torch.inf)

        batches, units = prepare(small_task(spoil).task), [[record(9)], [record(12)]]
        expected = clipped_sum(batches, units, 1e-3, draws=[2, 5]).total
        for token in (48.0, 0.5, 49.0):
            passes.clear()
            found = clipped_sum(batches, [[(torch.full([8], token), 0.0)], *units], 1e-3, draws=[3, 2, 5])
            self.assertEqual(found.non_finite, 1)
            self.assertTrue(torch.equal(found.total, expected))
        self.assertEqual(len(passes), 1)


class Rule(unittest.TestCase):
    def test_neighbours_with_avx2_kernels(self) -> None:
        kernels = {"ATEN_CPU_CAPABILITY": "avx2", "MKL_ENABLE_INSTRUCTIONS": "AVX2", "ONEDNN_MAX_CPU_ISA": "AVX2"}
        if torch.backends.cpu.get_cpu_capability() != "AVX512":
            self.skipTest("the other tests use this processor's best kernels, which are at most AVX2")
        command = [sys.executable, "-m", "unittest", f"{__name__}.Neighbours.test_wider_models_and_bfloat16"]
        subprocess.run(command, env=os.environ | kernels, cwd=Path(__file__).parents[__name__.count(".")], check=True)

    def test_colliding_records_keep_their_position_and_every_shape_is_listed(self) -> None:
        draw = random.Random(1)
        for shapes in (Shapes((limit,) * parts, is_masked, 0, 200, 8) for limit in (9, 33, 64, 300) for parts, is_masked in [(1, False), (1, True), (2, True)]):
            lengths = {row: tuple(draw.randint(1, limit) for limit in shapes.limits) for row in range(500)}
            draws = [draw.getrandbits(32) for _ in lengths]
            placed = sorted((row, shape, place) for shape, rows in shapes.place(lengths, draws) for place, row in rows.items())
            self.assertEqual(placed, [(row, shapes.of(own), draws[row] % shapes.of(own).width) for row, own in lengths.items()])
            self.assertLessEqual({shape for _, shape, _ in placed if shape.width > 1}, set(shapes.shared()))

    def test_padding_is_computed_and_counts_nowhere(self) -> None:
        passes: list[None] = []
        batches, units = prepare(small_task(lambda *_: passes.append(None)).task), [[record(9)], [record(12)]]
        expected = clipped_sum(batches, units, 1e3, draws=[0, 1])
        passes.clear()
        found = clipped_sum(batches, [*units, [record(7)], [(torch.tensor([0.5]), 0.0)]], 1e3, draws=[0, 1, 1, 2], padding=2)
        self.assertEqual((len(passes), found.non_finite, found.within), (2, 0, 2))
        self.assertTrue(torch.equal(found.total, expected.total))

    def test_models_that_depend_on_their_batch_stay_at_one_record(self) -> None:
        rope = {"rope_type": "dynamic", "factor": 8.0, "rope_theta": 10000.0}
        by_layer = {"sliding_attention": rope, "full_attention": rope}
        dynamic = [opened("llama", rope_parameters=rope), opened("gemma3_text", rope_parameters=by_layer)]
        for batches in (opened("mixtral", intermediate_size=48), opened("deberta-v2"), *dynamic):
            self.assertEqual(batches.shapes.shared(), [])

    def test_other_processors_stay_at_one_record(self) -> None:
        with mock.patch.object(platform, "machine", return_value="aarch64"):
            self.assertEqual(opened("bert").shapes.shared(), [])

    def test_the_setting_limits_the_width(self) -> None:
        for microbatch, widths in [(1, set()), (3, {3})]:
            task = small_task().task
            task.model.device = Device("cpu", "full", microbatch=microbatch)
            self.assertEqual({shape.width for shape in prepare(task).shapes.shared()}, widths)
