"""Both trainers read prompts beyond the training context, and write the tokens that transformers writes."""

from __future__ import annotations

import os
import tempfile
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

import torch
import transformers
import tributary
from tributary._program import call
from tributary._progress import without_progress
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.generation import generate
from tributary.transformers_trainer.isolation import IsolatedTask
from tributary.transformers_trainer.language import LanguageTask
from tributary.transformers_trainer.protocol import Refusal
from tributary.transformers_trainer.server import Server, prepare

from .test_merged import ANSWERS, FAMILIES, publish
from .test_transformers_trainer import SMALL, adapted, small_task

DECODER = {**SMALL, "num_key_value_heads": 2, "head_dim": 8, "initializer_range": 0.3}
MODELS: dict[str, dict[str, Any]] = {
    "gpt_neox": {**SMALL, "initializer_range": 0.3},
    "gpt2": {"n_embd": 32, "n_layer": 2, "n_head": 4, "initializer_range": 0.3},
    "gemma3_text": {**DECODER, "sliding_window": 8, "tie_word_embeddings": False},
    "lfm2": {**DECODER, "layer_types": ["conv", "full_attention"]},
    "t5": {"d_model": 32, "d_ff": 48, "d_kv": 8, "num_layers": 2, "decoder_start_token_id": 0, "initializer_factor": 3.0},
    "bart": {"d_model": 32, "encoder_layers": 1, "decoder_layers": 1, "init_std": 0.3, "no_repeat_ngram_size": 1},
}


class Cache(unittest.TestCase):
    def check(self, name: str) -> None:
        torch.manual_seed(1)
        config = transformers.AutoConfig.for_model(name, vocab_size=50, **MODELS[name])
        has_encoder = config.is_encoder_decoder
        base = (transformers.AutoModelForSeq2SeqLM if has_encoder else transformers.AutoModelForCausalLM).from_config(config)
        base.generation_config = transformers.GenerationConfig()
        model = adapted(base, "seq2seq" if has_encoder else "causal", 50)[0]
        model.values.normal_(std=0.1)
        task = LanguageTask(model, 9, 50)
        prompt = -2 - torch.arange(30.0) if has_encoder else torch.arange(30.0)
        text = prompt
        for _ in range(12):
            text = torch.cat([text, task.next_logits(text).argmax()[None]])
        expected, lengths = text[30:].tolist(), []
        embeddings = (base.get_decoder() if has_encoder else base).get_input_embeddings()
        embeddings.register_forward_hook(lambda _, inputs, __: lengths.append(inputs[0].shape[1]))

        def write(row: torch.Tensor, count: int, endings: list[list[float]]) -> list[float]:
            decoding = {"temperature": 0, "draws": [0.0] * count, "endings": endings}
            return IsolatedTask(task).restoring(generate, task, row, decoding, lambda: None).tolist()

        self.assertEqual(write(prompt, 12, []), expected)
        self.assertEqual(lengths[-11:], [1] * 11)
        self.assertEqual(write(prompt, 12, [expected[:3]]), expected[:3])
        self.assertEqual(write(text[:35], 7, []), expected[5:])

    def test_each_token_is_read_once_and_the_text_is_that_without_a_cache(self) -> None:
        for name in MODELS:
            with self.subTest(name), torch.no_grad():
                self.check(name)


class MergedAdapters(unittest.TestCase):
    def setUp(self) -> None:
        torch.manual_seed(1)
        self.task, self.prompt = small_task().task, torch.arange(9.0)
        self.on_adapter = mock.Mock(return_value=None)
        self.task.model.base.model.layers[0].mlp.up_proj.lora_A["default"].register_forward_hook(self.on_adapter)

    def write(self) -> list[float]:
        return generate(self.task, self.prompt, {"temperature": 0, "draws": [0.0] * 6, "endings": []}, lambda: None).tolist()

    def test_each_call_merges_its_own_parameters_and_leaves_the_base_exact(self) -> None:
        values, base_text = self.task.model.values, self.write()
        values.normal_()
        tuned_text = self.write()
        self.assertNotEqual(tuned_text, base_text)
        self.on_adapter.assert_not_called()
        with mock.patch("tributary.transformers_trainer.generation.MAX_MERGED_WEIGHTS", 100):
            self.assertEqual(self.write(), tuned_text)
        self.assertEqual(self.on_adapter.call_count, 6)
        logits = self.task.next_logits(self.prompt)
        self.write()
        self.assertTrue(torch.equal(self.task.next_logits(self.prompt), logits))
        values.zero_()
        self.assertEqual(self.write(), base_text)

    def test_a_base_of_lower_precision_keeps_its_adapters_separate(self) -> None:
        for precision in ("mixed", "4bit"):
            self.task.model.device = Device("cpu", precision)
            self.write()
        self.assertEqual(self.on_adapter.call_count, 12)


class Guards(unittest.TestCase):
    def test_a_model_that_skips_the_self_test_computes_no_records(self) -> None:
        model = small_task().task.model
        with mock.patch.object(Server, "_load", return_value=prepare(LanguageTask(model, 1, 50))):
            for method in ("Sum", {"Clipped": {"clip_norm": 1}}, "WindowLosses"):
                with self.assertRaisesRegex(Refusal, "can only generate"):
                    Server(model.device)._answer(mock.Mock(header={"threads": 1, "method": method}))


class LongPrompts(unittest.TestCase):
    def test_a_model_that_was_tuned_on_short_windows_continues_a_report(self) -> None:
        scratch = tempfile.TemporaryDirectory()
        self.addCleanup(scratch.cleanup)
        folder = Path(scratch.name)
        publish(FAMILIES["gpt_neox"], folder / "base")
        texts = [f"what hit the {part} {bird}" for part, bird in ANSWERS.items()] * 12
        tuned = tributary.tune(texts, folder / "base", epsilon=None, context=8, rounds=2, seed=1, progress=False)
        pipeline = transformers.pipeline("text-generation", str(tuned.save(folder / "merged", merged=True)))
        report, file = " ".join(texts * 3), folder / "report.txt"
        file.write_text(report, encoding="utf-8")
        self.assertTrue(pipeline(report, return_full_text=False)[0]["generated_text"])
        tokens = pipeline.tokenizer(report, return_tensors="pt").input_ids
        written = pipeline.model.generate(tokens, max_new_tokens=20)[0, tokens.shape[1] :]
        expected = pipeline.tokenizer.decode(written, skip_special_tokens=True)
        self.assertEqual(tuned.generate(file, max_new_tokens=20).strip(), expected.strip())
        # This prompt is also too long for a command line.
        with self.assertWarnsRegex(tributary.TributaryWarning, "holds 2048 tokens; the prompt has"):
            tuned.generate(report * 60, max_new_tokens=1)
        if not os.environ.get("TRIBUTARY_TRANSFORMERS_TRAINER"):
            self.skipTest("TRIBUTARY_TRANSFORMERS_TRAINER is not set")
        options = {"prompt_file": file, "tokens": 20, "temperature": 1, "no_base": True, "trainer": "transformers"}
        sampled = call("model generate", tuned.run.folder, None, options, without_progress()).text.strip()
        self.assertEqual(sampled, tuned.generate(report, max_new_tokens=20, temperature=1))
        self.assertNotEqual(sampled, expected.strip())


if __name__ == "__main__":
    unittest.main()
