"""A classifier predicts what transformers computes with its encoder's published pooling, normalisation and prompt."""

import json
import os
import runpy
import shutil
import tempfile
import unittest
from pathlib import Path

import huggingface_hub
import peft
import safetensors.torch
import torch
import transformers
import tributary

MINI_LM, E5 = "sentence-transformers/all-MiniLM-L6-v2", "intfloat/e5-small-v2"
ROWS = [{"text": f"A {what} hit flight {n}.", "label": label} for n in range(20) for what, label in [("gull", "a"), ("truck", "b")]]
TEXTS = ["A hawk struck the left wing during the climb.", "The van reversed."]


def download(name):
    try:
        return Path(huggingface_hub.snapshot_download(name, allow_patterns=["*.json", "model.safetensors"]))
    except OSError as error:
        raise unittest.SkipTest(f"{name} cannot be downloaded: {error}") from None


class Encoders(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def compare(self, base, files, pool, prefix="", layers=1, **model):
        """Trains a head, and adapters on ``layers`` blocks, on ``base``, whose files are in the folder ``files``. Returns the model card."""
        out = self.folder / "out"
        settings = {f"model.{key}": value for key, value in {"lora.layers": layers, **model}.items()}
        fitted = tributary.tune(ROWS, base, target="label", epsilon=None, rounds=3, out=out, progress=False, settings=settings)
        encoder = transformers.AutoModel.from_pretrained(files)
        encoder = peft.PeftModel.from_pretrained(encoder, out) if layers else encoder
        tokenizer = transformers.AutoTokenizer.from_pretrained(files)
        head = safetensors.torch.load_file(out / "model.safetensors")
        weight, bias = (head[f"base_model.model.classifier.{part}"] for part in ("weight", "bias"))
        with torch.no_grad():
            pooled = torch.stack([pool(encoder(**tokenizer(prefix + text, return_tensors="pt"))[0][0]) for text in TEXTS])
        expected = (4 * torch.nn.functional.normalize(pooled) @ weight.T + bias)[:, 0]
        found = torch.logit(torch.tensor(fitted.predict_proba(TEXTS)[:, 1])).float()
        self.assertGreater(abs(expected[0] - expected[1]), 5e-3)
        self.assertLess((found - expected).abs().max(), 1e-4)
        return json.loads((out / "model-card.json").read_text())

    def compare_with_script(self, base, labels, context=None, **model):
        """Trains a default private head, and runs its export with the manual's script."""
        rows = [{"text": f"The {label} was hurt on day {n}.", "label": label} for n in range(25) for label in labels]
        settings = {f"model.{key}": value for key, value in model.items()}
        fitted = tributary.tune(rows, base, target="label", epsilon=8, rounds=3, context=context, progress=False, settings=settings, no_comparisons=True)
        script = runpy.run_path(str(Path(__file__).resolve().parents[3] / "docs/reference/training/classify.py"))
        texts = ["He twisted his knee [SEP] at work.", "Der Rücken schmerzt. 膝が痛い。", "It rained all day. " * 105 + "Dust hit her eye."]
        expected = script["classify"](str(fitted.save(self.folder / "export") / "model.safetensors"), str(base), texts)
        for own, found in zip(expected, fitted.predict_proba(texts)):
            for label, probability in own.items():
                self.assertAlmostEqual(found[list(fitted.classes_).index(label)], probability, delta=1e-4)

    def test_the_script_computes_words_and_names_also_in_windows(self):
        self.compare_with_script(MINI_LM, ["knee", "left_eye", "Rücken", "S72.1"], context=600)

    def test_the_script_reads_several_texts_and_other_columns(self):
        rows = [{**row, "note": f"seen on day {n % 5}", "age": n % 71, "side": "lr"[n % 3 % 2]} for n, row in enumerate(ROWS * 5)]
        fitted = tributary.tune(rows, MINI_LM, target="label", text=["text", "note"], epsilon=None, rounds=3, progress=False, no_comparisons=True)
        self.assertEqual([each["column"] for each in fitted.description["data"]["features"]], ["text", "note", "age", "side"])
        table = self.folder / "new.csv"
        table.write_text("text,note,age,side\nA gull hit us.,seen late,31,l\nNA,a truck,,r\n,,60,\n")
        script = runpy.run_path(str(Path(__file__).resolve().parents[3] / "docs/reference/training/classify.py"))
        expected = script["classify"](str(fitted.save(self.folder / "export") / "model.safetensors"), MINI_LM, table.read_text().splitlines())
        for own, found in zip(expected, fitted.predict_proba(table), strict=True):
            self.assertAlmostEqual(found[1], own[fitted.classes_[1]], delta=1e-4)

    def test_the_script_reads_a_prompt_and_a_binary_label(self):
        self.compare_with_script(E5, ["knee", "eye"])

    @unittest.skipUnless(os.environ.get("TRIBUTARY_TRANSFORMERS_TRAINER"), "TRIBUTARY_TRANSFORMERS_TRAINER is not set")
    def test_the_script_agrees_with_the_transformers_trainer(self):
        self.compare_with_script(self.with_first_token(), ["knee", "eye", "back"], context=600, family="transformers")

    def with_first_token(self):
        """A copy of MiniLM that asks for the first token, as BGE does."""
        base = Path(shutil.copytree(download(MINI_LM), self.folder / "base"))
        (base / "1_Pooling/config.json").unlink()
        (base / "1_Pooling/config.json").write_text(json.dumps({"pooling_mode_cls_token": True}))
        return base

    def test_minilm_normalises_the_mean(self):
        self.compare(MINI_LM, download(MINI_LM), lambda states: states.mean(0))

    def test_e5_reads_its_prompt_and_the_card_says_so(self):
        card = self.compare(E5, download(E5), lambda states: states.mean(0), "query: ")
        self.assertIn("query: {text}", json.dumps(card))

    def test_the_first_token_in_the_built_in_trainer(self):
        base = self.with_first_token()
        self.compare(base, base, lambda states: states[0])

    @unittest.skipUnless(os.environ.get("TRIBUTARY_TRANSFORMERS_TRAINER"), "TRIBUTARY_TRANSFORMERS_TRAINER is not set")
    def test_the_first_token_in_the_transformers_trainer(self):
        base = self.with_first_token()
        self.compare(base, base, lambda states: states[0], family="transformers")


if __name__ == "__main__":
    unittest.main()
