"""Local commands on a stand-in GPU: each uses it, names it, asks a runtime once, and has one process on it at a time."""

from __future__ import annotations

import contextlib
import io
import json
import os
import shutil
import sys
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import numpy
import transformers
import tributary

from ..test_merged import ANSWERS, FAMILIES, QUESTION, publish
from . import stand_in
from .federation import PROGRAMS

ROWS = [{"question": f"what hit the {part} {number}", "answer": bird} for number in range(30) for part, bird in ANSWERS.items()]
LABELLED = [{"text": row["question"], "label": row["answer"]} for row in ROWS]

#: Logs each question for the runtime, and each start at which the previous trainer is still alive.
WRAPPER = """#!/bin/sh
if [ $# = 0 ]; then
    [ -e "$0.pid" ] && [ -e "/proc/$(cat "$0.pid")" ] && echo second copy >> "$0.log"
    echo $$ > "$0.pid"
else
    echo "$1" >> "$0.log"
fi
STAND_IN_METERS="$0.meters" {command} "$@"
"""


class Commands(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.decoder, self.encoder, programs = (self.folder / name for name in ["decoder", "encoder", "bin"])
        publish(FAMILIES["gpt_neox"], self.decoder)
        tokens = json.loads((self.decoder / "config.json").read_text())["vocab_size"]
        transformers.set_seed(0)
        config = transformers.BertConfig(vocab_size=tokens, hidden_size=16, intermediate_size=16, num_hidden_layers=1, num_attention_heads=2)
        transformers.BertModel(config).save_pretrained(self.encoder)
        shutil.copy(self.decoder / "tokenizer.json", self.encoder)
        programs.mkdir()
        self.trainers = {"libtorch": programs / "tributary-trainer", "transformers": programs / "tributary-transformers-trainer"}
        self.install("libtorch", f"LD_PRELOAD='{stand_in.compile_library()}' exec '{PROGRAMS}/tributary-trainer'")
        variables = {
            "TRIBUTARY_SIMULATE": str(shutil.copy(PROGRAMS / "simulate", programs)),
            "TRIBUTARY_TRANSFORMERS_TRAINER": "",
            # The trainer must inherit this to find the package. A user's own folder on it may contain the results.
            "PYTHONPATH": f"{Path(tributary.__file__).parents[1]}:{self.folder}",
        }
        self.enterContext(mock.patch.dict(os.environ, variables))

    def install(self, trainer: str, command: str) -> None:
        self.trainers[trainer].write_text(WRAPPER.format(command=command))
        self.trainers[trainer].chmod(0o755)

    @contextlib.contextmanager
    def assert_on_gpu(self, trainer: str) -> Iterator[None]:
        log, meters = (self.trainers[trainer].with_suffix(suffix) for suffix in [".log", ".meters"])
        for path in log, meters:
            path.unlink(missing_ok=True)
        with contextlib.redirect_stderr(io.StringIO()) as printed:
            yield
        self.assertEqual(printed.getvalue().count(f"computing on a GPU with the {trainer} trainer"), 1, printed.getvalue())
        self.assertEqual(log.read_text(), "runtime\n")
        self.assertGreater(stand_in.Meters.from_buffer_copy(meters.read_bytes()).operations, 1000)

    def test_a_language_model_without_the_transformers_trainer(self) -> None:
        with self.assert_on_gpu("libtorch"):
            tuned = tributary.tune(ROWS, self.decoder, epsilon=8, rounds=2, context=32)
        with self.assert_on_gpu("libtorch"):
            tributary.evaluate(ROWS, [self.decoder, tuned], epsilon=None, device="cuda")
        with self.assert_on_gpu("libtorch"):
            text = tuned.generate(QUESTION, max_new_tokens=12, device="cuda")
        self.assertEqual(tuned.generate(QUESTION, max_new_tokens=12, device="cpu"), text)

    def test_a_classifier_prefers_the_transformers_trainer_and_predicts_alike_everywhere(self) -> None:
        texts = [row["text"] for row in LABELLED]
        self.install("transformers", f"exec '{sys.executable}' '{stand_in.__file__}'")
        with self.assert_on_gpu("transformers"):
            fitted = tributary.tune(LABELLED, self.encoder, target="label", epsilon=8, rounds=3, out=self.folder / "out")
        expected = fitted.predict_proba(texts, device="cpu")
        for trainer in ["transformers", "libtorch"]:
            with self.assert_on_gpu(trainer):
                numpy.testing.assert_allclose(fitted.predict_proba(texts, device="cuda"), expected, atol=1e-4)
            self.trainers[trainer].unlink()
