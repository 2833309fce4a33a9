"""A classifier predicts what transformers computes with its encoder's published pooling, normalisation and prompt."""

import json
import os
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

    def with_first_token(self):
        """A copy of MiniLM that asks for the first token, as BGE does."""
        base = Path(shutil.copytree(download(MINI_LM), self.folder / "base"))
        (base / "1_Pooling/config.json").unlink()
        (base / "1_Pooling/config.json").write_text(json.dumps({"pooling_mode_cls_token": True}))
        return base

    def test_minilm_normalises_the_mean(self):
        self.compare(MINI_LM, download(MINI_LM), lambda states: states.mean(0))

    def test_e5_reads_its_prompt_and_the_card_says_so(self):
        card = self.compare(E5, download(E5), lambda states: states.mean(0), "query: ", layers=0)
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
