"""The transformers trainer's gradients: in batches against single records, and against 64-bit floats."""

import copy
import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import torch
import transformers
from huggingface_hub import hf_hub_download
from tributary.transformers_trainer import (
    architecture,
    attention,
    clipping,
    descriptions,
    language,
)
from tributary.transformers_trainer.batching import Batches
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.isolation import IsolatedTask
from tributary.transformers_trainer.language import LanguageTask, made_up_tokens
from tributary.transformers_trainer.server import Server, prepare

from .test_transformers_trainer import SMALL, adapted, small_task


def row(length, prompt=1):
    tokens = made_up_tokens(length, 49, length)
    tokens[:prompt] = -2 - tokens[:prompt]
    return torch.cat([tokens, torch.full([49 - length], -1.0)])


def checked(isolated):
    isolated.check_independence(lambda: None)
    return Batches(isolated)


def with_batches(single):
    """The same model as a simulation computes it. ``single`` keeps using the model's own head."""
    return prepare(copy.copy(single.task), packs=True)


def relative_error(found, expected):
    return float((found - expected).norm() / expected.norm())


class PackedBatches(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(1)

    def assert_equal_sums(self, single, units, failures):
        batched = with_batches(single)
        self.assertTrue(batched.shapes.shared())
        units = [[(each, 0.0) for each in unit] for unit in units]
        for clip_norm in (1e-4, 1e6):
            found, expected = (clipping.clipped_sum(task, units, clip_norm) for task in (batched, single))
            self.assertLess(relative_error(found.total, expected.total), 1e-5)
            self.assertEqual((found.non_finite, found.within), (failures, expected.within))

    def test_units_of_any_size_with_empty_and_invalid_records_have_the_sums_of_single_records(self):
        shapes = []
        single = checked(small_task(lambda module, inputs, output: shapes.append(output.shape)))
        invalid = row(9)
        invalid[4] = 50
        rows = [row(length, 1 + length % 5) for length in range(49, 1, -1)]
        units = [rows, *([each] for each in rows[::3]), [row(0)], [row(5, 5), row(7)], [row(8), invalid, row(30)]]
        self.assert_equal_sums(single, units, failures=1)
        self.assertGreater(max(shape[0] for shape in shapes), 10)

    def test_progress_follows_every_pass_even_within_one_unit(self):
        passes, reports = [], []
        single = checked(small_task(lambda *_: passes.append(None)))
        batched, rows = with_batches(single), [row(49)] * 30
        person = [(each, 0.0) for each in rows]
        for compute in (
            lambda report: clipping.clipped_sum(single, [person], 1.0, report),
            lambda report: clipping.clipped_sum(batched, [person], 1.0, report),
            lambda report: batched.scores(rows, report),
        ):
            passes.clear()
            reports.clear()
            compute(lambda: reports.append(len(passes)))
            self.assertGreater(len(passes), 1)
            self.assertEqual((len(reports), set(reports)), (len(rows), set(range(1, len(passes) + 1))))

    def test_a_record_that_fails_or_overflows_costs_only_its_own_unit(self):
        def is_marked(inputs):
            return (inputs[0][:, :3] == 49).all(dim=1)

        def fail(module, inputs, output):
            if is_marked(inputs).any():
                raise RuntimeError("failed")

        def overflow(module, inputs, output):
            return output.masked_fill(is_marked(inputs)[:, None, None], torch.inf)

        marked = row(12)
        marked[:3] = 49
        for hook in (fail, overflow):
            self.assert_equal_sums(checked(small_task(hook)), [[row(10)], [marked], [row(14)]], failures=1)

    def test_a_record_that_shares_no_batch_has_the_same_gradient_without_its_logits(self):
        single, units = checked(small_task()), [[(row(49, 5), 0.0)]]
        batched, expected = with_batches(single), clipping.clipped_sum(single, units, 1e6).total
        with mock.patch.object(batched.task, "_logits", side_effect=AssertionError):
            self.assertLess(relative_error(clipping.clipped_sum(batched, units, 1e6).total, expected), 1e-5)

    def test_losses_keep_the_order_of_their_rows(self):
        single = checked(small_task())
        batched = with_batches(single)
        rows = [row(7 * number % 50, 1 + number % 3) for number in range(50)]
        with mock.patch.object(language, "CPU_LOGITS_AT_ONCE", 700):
            found = [each.scores(rows) for each in (batched, single)]
        for each, *scores in zip(rows, *found):
            tokens, is_learned = language.read_tokens(each, 50)
            expected = [0.0, 0.0, 0.0]
            if is_learned[1:].any():
                logits, targets = single.task.model.base(tokens[None]).logits[0, :-1][is_learned[1:]], tokens[1:][is_learned[1:]]
                nats = torch.nn.functional.cross_entropy(logits, targets, reduction="sum").item()
                expected = [nats, len(targets), int((logits.argmax(dim=1) == targets).sum())]
            torch.testing.assert_close(torch.stack(scores).float(), torch.tensor([expected] * 2))

    def test_unlearned_tokens_between_answers_add_nothing(self):
        batched, tokens, is_learned = with_batches(checked(small_task())), torch.arange(20), torch.arange(20) % 7 > 3
        model = batched.task.model
        loss = model.base(tokens[None], labels=tokens.where(is_learned, -100)[None]).loss * is_learned.sum() / 48
        expected = torch.cat([part.flatten() for part in torch.autograd.grad(loss, model.trained)])
        self.assertLess(relative_error(batched.isolated.gradient(tokens.where(is_learned, -2 - tokens).float(), 0.0), expected), 1e-5)

    def test_an_unlisted_model_is_packed_only_if_it_agrees_with_single_records(self):
        rope = {"rope_type": "dynamic", "factor": 8.0, "rope_theta": 10000.0}
        for positions in (16, 64):
            single = small_task(rope_parameters=rope, max_position_embeddings=positions, initializer_range=0.3)
            self.assertEqual(bool(with_batches(single).shapes.shared()), positions == 64)


class LargeScores(unittest.TestCase):
    def test_the_gradient_of_pythia_equals_that_in_64_bit_floats(self):
        files = [hf_hub_download("EleutherAI/pythia-14m", name) for name in ("config.json", "model.safetensors")]
        empty = architecture.empty_model(architecture.read_config(Path(files[0]).read_text()), "causal")
        maps = [{"name": name, "inputs": sides[0], "outputs": sides[1]} for name, sides in architecture.linear_maps(empty).items()]
        request = {"task": "causal", "config": files[0], "weights": files[1:], "maps": maps, "rank": 2, "alpha": 4}
        request |= dict.fromkeys(["allowed_types", "architecture", "pixels", "device_bytes", "checkpointing"])

        def load(**settings):
            header = {"network": {"adapters": request | settings, "inputs": 151, "outputs": 50_000}}
            return Server(Device("cpu", "full"))._load(SimpleNamespace(header=header, report_progress=lambda: None))

        single, batched, recomputed = load(), load(may_batch=True), load(checkpointing=True)
        self.assertEqual([single.packs, batched.packs], [False, True])
        units = [[(made_up_tokens(length, 5000, 1), 0.0)] for length in (20, 60, 150)]
        found = [clipping.clipped_sum(task, units, 1.0, draws=[1, 2, 3]).total for task in (single, batched, recomputed)]
        single.task.model.base.double()
        expected = clipping.clipped_sum(Batches(IsolatedTask(single.task)), units, 1.0).total
        for total in found:
            self.assertLess(relative_error(total, expected), 2e-3)

    def test_the_unfused_kernel_serves_grouped_queries_and_bfloat16(self):
        for dtype, tolerance in [(torch.float32, 1e-5), (torch.bfloat16, 0.05)]:
            torch.manual_seed(1)
            base = transformers.LlamaForCausalLM(transformers.LlamaConfig(**SMALL, vocab_size=50, num_key_value_heads=2))
            single = checked(IsolatedTask(LanguageTask(adapted(base.to(dtype), "causal", 50)[0], 49, 50))).isolated
            fused = single.gradient(row(40), 0.0)
            with mock.patch.object(attention, "MAX_FUSED_SCORE", 0):
                single.select_kernels()
            error = relative_error(checked(single).isolated.gradient(row(40), 0.0), fused)
            self.assertTrue(0 < error < tolerance, error)


class Descriptions(unittest.TestCase):
    def test_a_base_is_described_again_without_pytorch(self):
        config = json.dumps({"model_type": "olmo2", **SMALL})
        script = "import sys; from tributary.transformers_trainer.program import main; main(); assert 'torch' not in sys.modules"
        with tempfile.TemporaryDirectory() as cache, mock.patch.dict(os.environ, XDG_CACHE_HOME=cache):
            first = descriptions.describe(config, False)
            self.assertEqual(json.loads(subprocess.check_output([sys.executable, "-c", script, "describe"], input=config, text=True)), first)
            self.assertEqual(descriptions.describe(config, True)["task"], "text_classification")
            self.assertEqual(descriptions.describe(config.replace("48", "64"), False)["hidden"], 64)
