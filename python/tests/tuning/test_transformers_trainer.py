"""The transformers trainer: its record isolation and config checks, and simulations on models that only it can train.

The simulations need ``TRIBUTARY_TRANSFORMERS_TRAINER``, which ``cargo xtask check-hf`` sets, and download T5 and ViT.
"""

import csv
import json
import os
import random
import struct
import subprocess
import tempfile
import unittest
import zlib
from pathlib import Path

import peft
import torch
import transformers
import tributary
from tributary._program import find
from tributary.transformers_trainer import architecture, clipping
from tributary.transformers_trainer.adapted_model import AdaptedModel
from tributary.transformers_trainer.batching import Batches
from tributary.transformers_trainer.classification import ClassificationTask
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.isolation import IsolatedTask
from tributary.transformers_trainer.language import LanguageTask
from tributary.transformers_trainer.protocol import Refusal

SMALL = {"hidden_size": 32, "intermediate_size": 48, "num_hidden_layers": 2, "num_attention_heads": 4}
AMINO_ACIDS = "LAGVSERTIDPKQNFYMHWC"


def adapted(base, task, outputs):
    maps = [{"name": name} for name in architecture.linear_maps(base)]
    request = {"task": task, "maps": maps, "rank": 2, "alpha": 4, "checkpointing": False, "image": None, "pixels": None}
    return AdaptedModel(base, request, outputs, Device("cpu", "full")), {**request, "alphabet": None}


def small_task(hook=None, **settings):
    """A decoder with adapters. ``hook`` sees and may replace the output of its embeddings."""
    base = transformers.LlamaForCausalLM(transformers.LlamaConfig(**SMALL, vocab_size=50, **settings))
    if hook:
        base.model.embed_tokens.register_forward_hook(hook)
    return IsolatedTask(LanguageTask(adapted(base, "causal", 50)[0], 49, 50))


def classifier(config):
    model, request = adapted(architecture.model_class(config, "text_classification")(config), "text_classification", 2)
    return IsolatedTask(ClassificationTask(model, request, 48))


def write_picture(path, pixels):
    """Writes a greyscale PNG of 4 by 4 pixels."""
    lines = b"".join(bytes([0, *pixels[start : start + 4]]) for start in range(0, 16, 4))
    chunks = [b"IHDR" + struct.pack(">IIBBBBB", 4, 4, 8, 0, 0, 0, 0), b"IDAT" + zlib.compress(lines), b"IEND"]
    path.parent.mkdir(parents=True, exist_ok=True)
    framed = (struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk)) for chunk in chunks)
    path.write_bytes(b"\x89PNG\r\n\x1a\n" + b"".join(framed))


def text(length):
    return torch.arange(length, dtype=torch.float32), 1.0


class Guards(unittest.TestCase):
    def test_every_allocator_error_fails_the_call_instead_of_the_record(self):
        def fail(text):
            raise RuntimeError(text)

        task = small_task()
        for text in (
            'NVML_SUCCESS == r INTERNAL ASSERT FAILED at "/pytorch/c10/cuda/CUDACachingAllocator.cpp":1154',
            '!handles_.at(i) INTERNAL ASSERT FAILED at "../c10/hip/HIPCachingAllocator.cpp":393',
            "CUDA driver error: invalid argument",
            "cuDNN error: CUDNN_STATUS_INTERNAL_ERROR_DEVICE_ALLOCATION_FAILED",
            "CUDA error: CUBLAS_STATUS_ALLOC_FAILED when calling `cublasCreate(handle)`",
            "CUDA_ERROR_OUT_OF_MEMORY",
        ):
            with self.subTest(text):
                self.assertRaises(MemoryError, task.compute, fail, text)
        self.assertIsNone(task.compute(fail, "index out of range in self"))

    def test_models_that_change_themselves_give_each_record_the_same_gradient(self):
        def count_in_place(module, inputs, output):
            return output * float(module.calls.add_(1))

        counting = small_task(count_in_place).task
        counting.model.base.model.embed_tokens.register_buffer("calls", torch.zeros(1))
        rope = {"rope_type": "dynamic", "factor": 8.0, "rope_theta": 10000.0}
        for isolated, trigger in [
            (IsolatedTask(counting), 8),
            (small_task(rope_parameters=rope, max_position_embeddings=16), 48),
            (classifier(transformers.BigBirdConfig(**SMALL, vocab_size=50, block_size=1, num_random_blocks=1)), 3),
        ]:
            isolated.check_independence(lambda: None)
            gradients = [isolated.compute(isolated.gradient, *text(length)) for length in (24, trigger, 24)]
            self.assertTrue(torch.equal(gradients[0], gradients[2]))
            unprotected = [isolated.gradient(*text(length)) for length in (trigger, 24)]
            self.assertFalse(torch.equal(gradients[0], unprotected[1]))

    def test_state_outside_the_model_and_randomness_are_refused(self):
        longest = [0]

        def remember_length(module, inputs, output):
            longest[0] = max(longest[0], output.shape[1])
            return output * longest[0]

        for hook in (remember_length, lambda module, inputs, output: torch.dropout(output, 0.1, True)):
            with self.assertRaisesRegex(Refusal, "may depend on other records"):
                small_task(hook).check_independence(lambda: None)

    def test_a_text_that_is_too_short_for_its_model_does_not_fail_an_evaluation(self):
        isolated = classifier(transformers.FunnelConfig(vocab_size=50, block_sizes=[1, 1, 1], d_model=32, n_head=4, d_head=8))
        found = Batches(isolated).scores(text(length)[0] for length in (2, 16))
        self.assertEqual([each is None for each in found], [True, False])

    def test_the_types_of_a_composite_model_include_those_of_its_parts(self):
        config = architecture.read_config(json.dumps({"model_type": "fuyu", "text_config": {"model_type": "olmo2"}}))
        self.assertEqual(architecture.model_types(config), {"fuyu", "olmo2"})

    def test_a_record_on_which_the_model_fails_counts_as_zero_unless_the_device_has_failed(self):
        is_broken = [False]

        def fail(module, inputs, output):
            if is_broken[0] or inputs[0].shape[1] == 3:
                raise RuntimeError("failed")

        task = Batches(small_task(fail))
        good, bad = [[text(length)] for length in (6, 4)]
        found = clipping.clipped_sum(task, [good, bad + good, good], 0.001)
        self.assertEqual(found.non_finite, 1)
        self.assertTrue(torch.equal(found.total, clipping.clipped_sum(task, [good, good], 0.001).total))
        is_broken[0] = True
        with self.assertRaises(RuntimeError):
            clipping.clipped_sum(task, [good], 0.001)

    def test_a_head_takes_its_gradient_for_the_centred_embedding_and_caches_the_plain_one(self):
        config = transformers.BertConfig(**SMALL, vocab_size=50)
        base = architecture.model_class(config, "text_classification")(config)
        request = {"task": "text_classification", "maps": [], "rank": 1, "alpha": 1, "checkpointing": False, "image": None}
        request |= {"pixels": None, "alphabet": None, "cache_bytes": 10_000, "embedding_norm": 4.0}
        task = ClassificationTask(AdaptedModel(base, request, 1, Device("cpu", "full")), request, 48)
        task.cache.is_writable = True
        task.set_centre({"mean": [0.5] * 32, "scale": 3.0})
        centred = IsolatedTask(task).gradient(*text(6))
        task.set_centre(None)
        # With a head of zeros and the label 1, the gradient of the weights is minus half of the head's input.
        embedding = -2 * IsolatedTask(task).gradient(*text(6))[:32]
        self.assertAlmostEqual(float(embedding.norm()), 4, places=4)
        self.assertTrue(torch.allclose(-2 * centred[:32], 3 * (embedding - 0.5), atol=1e-5))

    def test_a_configuration_cannot_name_code(self):
        named = {"auto_map": {"AutoModel": "x.Y"}, "attn_implementation": "a/kernel", "_attn_implementation_internal": "a/kernel"}
        config = architecture.read_config(json.dumps({"model_type": "llama", **SMALL, **named}))
        self.assertNotIn("a/kernel", repr(vars(config)))
        self.assertFalse(getattr(config, "auto_map", None))
        for settings, has_labels, expected in [
            ({"model_type": "own", **named}, False, "never run"),
            ({"model_type": "llama", "quantization_config": {"quant_method": "awq"}}, False, "stored quantised"),
            ({"model_type": "electra"}, False, "cannot generate text"),
            ({"model_type": "gemma3_text", "use_bidirectional_attention": True}, False, "cannot generate text"),
            ({"model_type": "llama", "num_hidden_layers": 10**7}, False, "above 1024"),
            ({"model_type": "whisper"}, True, "not an encoder of texts or images"),
            ([], False, "not a JSON object"),
        ]:
            with self.assertRaisesRegex(Refusal, expected):
                architecture.choose_task(architecture.read_config(json.dumps(settings)), has_labels)


@unittest.skipUnless(os.environ.get("TRIBUTARY_TRANSFORMERS_TRAINER"), "TRIBUTARY_TRANSFORMERS_TRAINER is not set")
class Simulations(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def classify(self, rows, sections):
        """Trains on a table. Returns the held-out rows, their predicted probabilities, and the trained model."""
        with (self.folder / "table.csv").open("w", encoding="utf-8", newline="") as file:
            writer = csv.DictWriter(file, rows[0])
            writer.writeheader()
            writer.writerows(rows)
        head = 'name = "t"\ndescription = "t"\nagencies = ["a", "b", "c"]\ndataset = "d"\n'
        label = '[data.label]\ncolumn = "y"\npositive = "1"\nnegative = "0"\n'
        (self.folder / "job.toml").write_text(head + sections + label, encoding="utf-8")
        (self.folder / "scenario.toml").write_text('job = "job.toml"\nseed = 1\n[partition]\ntable = "table.csv"\n', encoding="utf-8")
        out = self.folder / "out"
        run = tributary.simulate(self.folder / "scenario.toml", out, no_comparisons=True, progress=False)
        predict = ["predict", out / "data/test.csv", "--model", out / "model.safetensors", "--out", out / "said.csv"]
        subprocess.run([find(), *predict], check=True)
        tables = [list(csv.reader((out / name).read_text(encoding="utf-8").splitlines(True))) for name in ("data/test.csv", "said.csv")]
        held_out = [dict(zip(tables[0][0], row)) for row in tables[0][1:]]
        return held_out, [float(row[-1]) for row in tables[1][1:]], run.model

    def assert_predictions(self, held_out, found, model, states):
        norm = model.description["model"].get("embedding_norm")
        head = [torch.tensor(model.tensors[f"base_model.model.classifier.{name}"]) for name in ("weight", "bias")]
        for row, probability in list(zip(held_out, found))[:4]:
            mean = states(row).mean(dim=1)
            expected = torch.sigmoid(torch.nn.functional.linear(norm * mean / mean.norm() if norm else mean, *head)).item()
            self.assertAlmostEqual(probability, expected, places=3)
        right = sum((probability > 0.5) == (row["y"] == "1") for row, probability in zip(held_out, found))
        self.assertGreater(right, 0.85 * len(found))

    def test_t5_learns_answers_and_its_adapter_generates_the_same_in_peft(self):
        rows = [{"prompt": f"Which bird hit flight {number}?", "completion": "a gull"} for number in range(20)]
        base, out = "google-t5/t5-small", self.folder / "out"
        tuned = tributary.tune(rows, base, epsilon=None, context=32, rounds=4, out=out, progress=False)
        tokenizer = transformers.AutoTokenizer.from_pretrained(base)
        model = peft.AutoPeftModelForSeq2SeqLM.from_pretrained(os.fspath(tuned.save(self.folder / "adapter")))
        held_out = list(csv.DictReader((out / "data/test.csv").read_text(encoding="utf-8").splitlines()))
        pairs = [tokenizer(row["prompt"], text_target=row["completion"], return_tensors="pt") for row in held_out]
        before, *_, after = [point["test_log_loss"] for point in tuned.run.summary["learning_curve"]]
        self.assertAlmostEqual(after, sum(model(**pair).loss.item() for pair in pairs) / len(pairs), places=3)
        self.assertLess(after, before - 1)
        written = model.generate(**tokenizer("Which bird?", return_tensors="pt"), max_new_tokens=5, do_sample=False)[0]
        self.assertEqual(tuned.generate("Which bird?", max_new_tokens=5), tokenizer.decode(written, skip_special_tokens=True))

    def test_esm_reads_proteins_as_its_own_tokenizer_does(self):
        base, names = self.folder / "esm", ["<cls>", "<pad>", "<eos>", "<unk>", *AMINO_ACIDS, "<mask>"]
        torch.manual_seed(1)
        tokens = {"vocab_size": len(names), "pad_token_id": 1, "mask_token_id": len(names) - 1}
        config = transformers.EsmConfig(**SMALL, **tokens, position_embedding_type="rotary", token_dropout=True)
        transformers.EsmForMaskedLM(config).save_pretrained(base)
        (base / "vocab.txt").write_text("\n".join(names), encoding="utf-8")
        draw = random.Random(1)
        letters = [AMINO_ACIDS[:12], AMINO_ACIDS[8:]]
        rows = [{"sequence": "".join(draw.choices(letters[n % 2], k=20)) + "\nMK", "y": n % 2} for n in range(150)]
        sections = '[data.text]\ncolumn = "sequence"\ncontext = 32\n[model]\nbase = "esm"\n[training]\nrounds = 12\n'
        results = self.classify(rows, sections + '[privacy]\nmode = "none"\n')
        tokenizer = transformers.EsmTokenizer(str(base / "vocab.txt"))
        model = peft.PeftModel.from_pretrained(transformers.AutoModel.from_pretrained(base), self.folder / "out")
        self.assert_predictions(*results, lambda row: model(**tokenizer(row["sequence"], return_tensors="pt")).last_hidden_state)

    def test_a_folder_of_pictures_gives_a_classifier_with_scaled_embeddings(self):
        torch.manual_seed(1)
        base, draw = self.folder / "vit", random.Random(1)
        encoder = transformers.ViTModel(transformers.ViTConfig(**SMALL, image_size=4, patch_size=2)).eval()
        encoder.save_pretrained(base)
        (base / "preprocessor_config.json").write_text('{"size": 4, "do_normalize": false}', encoding="utf-8")
        pictures = {}
        for number in range(200):
            path = self.folder / "scans" / ["across", "down"][number % 2] / f"{number}.png"
            pictures[path] = [200 * (place // [4, 1][number % 2] % 2) + draw.randrange(50) for place in range(16)]
            write_picture(path, pictures[path])
        model = tributary.tune(self.folder / "scans", base, positive="down", epsilon=None, rounds=20, progress=False)
        self.assertEqual(model.run.model.description["model"]["embedding_norm"], 4)
        rows = [{"y": str(int(path.parent.name == "down")), "pixels": pictures[path]} for path in sorted(pictures)]

        def states(row):
            return encoder(torch.tensor(row["pixels"]).view(1, 1, 4, 4).expand(1, 3, -1, -1) / 255).last_hidden_state

        self.assert_predictions(rows, model.predict_proba(self.folder / "scans")[:, 1].tolist(), model.run.model, states)

        # A private job centres the embeddings in the trainer, and releases a head for the embeddings as they are.
        options = {"positive": "down", "epsilon": 20, "rounds": 30, "seed": 1, "progress": False}
        private = tributary.tune(self.folder / "scans", base, **options)
        found = private.predict_proba(self.folder / "scans")[:, 1].tolist()
        self.assert_predictions(rows, found, private.run.model, states)

    def test_a_head_on_vit_learns_small_grey_images(self):
        draw, base = random.Random(1), "google/vit-base-patch16-224"
        stripes = [[200 * (place % 2) for place in range(16)], [200 * (place // 4 % 2) for place in range(16)]]
        rows = [{**{f"p{p}": v + draw.randrange(50) for p, v in enumerate(stripes[n % 2])}, "y": n % 2} for n in range(30)]
        sections = (
            '[[data.features]]\nkind = "block"\nprefix = "p"\ncount = 16\nmin = 0\nmax = 255\n'
            f'[model]\nbase = "{base}"\nimage = {{ height = 4, width = 4 }}\nlora = {{ layers = 0 }}\n'
            '[training]\nrounds = 10\n[privacy]\nmode = "none"\n'
        )
        results = self.classify(rows, sections)
        model = transformers.AutoModel.from_pretrained(base)

        def states(row):
            image = torch.tensor([float(row[f"p{place}"]) / 255 for place in range(16)]).view(1, 1, 4, 4)
            image = torch.nn.functional.interpolate(image, (224, 224), mode="bilinear").expand(1, 3, -1, -1)
            return model(pixel_values=(image - 0.5) / 0.5).last_hidden_state

        self.assert_predictions(*results, states)


if __name__ == "__main__":
    unittest.main()
