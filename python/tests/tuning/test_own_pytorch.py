"""Tributary trains beside a PyTorch that its libtorch trainer cannot use. The part `versions` runs this at both ends of the range."""

from __future__ import annotations

import contextlib
import io
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import numpy
import torch
import transformers
import tributary
from torch import nn
from tributary.transformers_trainer import versions

from .test_merged import ANSWERS, FAMILIES, publish

TEXTS = [f"{number} what hit the {part} {bird}" for number in range(40) for part, bird in ANSWERS.items()]


class Network(nn.Module):
    """A convolution, attention, a recurrent layer and a head."""

    def __init__(self) -> None:
        super().__init__()
        self.convolution, self.norm = nn.Conv1d(2, 4, 3), nn.LayerNorm(4)
        self.attention = nn.MultiheadAttention(4, 2, batch_first=True)
        self.recurrent, self.head = nn.LSTM(4, 4, batch_first=True), nn.Linear(4, 1)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        steps = self.norm(nn.functional.gelu(self.convolution(x)).transpose(1, 2))
        steps = steps + self.attention(steps, steps, steps, need_weights=False)[0]
        return self.head(self.recurrent(steps)[0].mean(1))


class OwnPyTorch(unittest.TestCase):
    def setUp(self) -> None:
        """Lays out the programs as pip does."""
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.programs, built = self.folder / "bin", Path(os.environ["TRIBUTARY_SIMULATE"])
        self.programs.mkdir()
        for name in ["simulate", "tributary-trainer"]:
            shutil.copy(built.with_name(name), self.programs)
        script = self.programs / "tributary-transformers-trainer"
        script.write_text(f"#!/bin/sh\nexec '{sys.executable}' -m tributary.transformers_trainer \"$@\"\n")
        script.chmod(0o755)
        self.enterContext(mock.patch.dict(os.environ, TRIBUTARY_SIMULATE=str(self.programs / "simulate")))
        for name in ["LIBTORCH", "LD_LIBRARY_PATH", "TRIBUTARY_TRANSFORMERS_TRAINER"]:
            os.environ.pop(name, None)

    def test_this_is_an_end_of_the_range(self) -> None:
        self.assertIn(tuple(map(int, torch.__version__.split(".")[:2])), versions.TESTED_TORCH)

    def test_a_pretrained_model_learns_in_the_transformers_trainer(self) -> None:
        base = self.folder / "base"
        publish(FAMILIES["gpt_neox"], base)
        with contextlib.redirect_stderr(io.StringIO()) as said:
            tuned = tributary.tune(TEXTS, base, out=self.folder / "out", epsilon=None, rounds=10, learning_rate=0.03, seed=1)
        self.assertIn("with the transformers trainer", said.getvalue())

        def loss(folder: Path) -> float:
            tokens = transformers.AutoTokenizer.from_pretrained(base)(TEXTS[0], return_tensors="pt").input_ids
            return float(transformers.AutoModelForCausalLM.from_pretrained(folder)(tokens, labels=tokens).loss.detach())

        self.assertLess(loss(tuned.save(self.folder / "merged", merged=True)), 0.8 * loss(base))

    def test_a_network_learns_once_the_trainer_has_its_own_libtorch(self) -> None:
        x = numpy.random.default_rng(0).standard_normal((1000, 2, 5), dtype="float32")
        y = x[:, 0].mean(1, keepdims=True)
        torch.manual_seed(0)

        def fit() -> tributary.Model:
            options = {"loss": nn.functional.mse_loss, "epsilon": None, "rounds": 60, "seed": 1}
            return tributary.fit({"x": x, "y": y}, target="y", model=Network(), progress=False, **options)

        self.assertRaisesRegex(tributary.SimulationError, "tributary get-libtorch", fit)
        subprocess.run([self.programs / "simulate", "tributary", "get-libtorch"], check=True)
        model = fit()
        predicted = model.module.eval()(torch.from_numpy(x)).detach().numpy()
        numpy.testing.assert_allclose(model.predict(x).reshape(y.shape), predicted, atol=1e-5)
        self.assertLess(((predicted - y) ** 2).mean(), 0.5 * y.var())
