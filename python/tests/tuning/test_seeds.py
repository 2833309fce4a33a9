"""A seed fixes a tuned model, wherever its base is stored and whichever protocol is simulated."""

import shutil
import tempfile
import unittest
from pathlib import Path

import tributary
from safetensors.numpy import load_file

from .test_merged import ANSWERS, FAMILIES, publish

TEXTS = [f"{number} what hit the {part} {bird}" for number in range(100) for part, bird in ANSWERS.items()]


class Seeds(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        publish(FAMILIES["smollm2"], self.folder / "base")
        shutil.copytree(self.folder / "base", self.folder / "copy")

    def adapters(self, base, **options):
        out = Path(tempfile.mkdtemp(dir=self.folder))
        tributary.tune(TEXTS, self.folder / base, out=out, rounds=3, sampling_rate=0.5, rank=2, progress=False, **options)
        return {name: values.tobytes() for name, values in load_file(out / "adapter_model.safetensors").items()}

    def check(self, **options):
        expected = self.adapters("base", seed=1, **options)
        for protocol in ["sums", "full"]:
            self.assertTrue(self.adapters("copy", seed=1, protocol=protocol, **options) == expected, protocol)
        self.assertFalse(self.adapters("base", seed=2, **options) == expected)

    def test_without_noise(self):
        self.check(epsilon=None)

    def test_with_noise(self):
        self.check(epsilon=8)

    def test_with_compact_encoding(self):
        self.check(epsilon=8, settings={"privacy.compact.resolution": 4})
