"""``tributary demo language`` with its real base and data, shortened to two rounds."""

import json
import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from tributary._program import find


class LanguageDemo(unittest.TestCase):
    def test_it_learns_and_shows_the_scores_of_its_cards(self):
        with tempfile.TemporaryDirectory() as folder:
            command = [find(), "demo", "language", "--rounds=2", "--out", folder]
            done = subprocess.run(command, env=os.environ | {"TRIBUTARY_PYTHON": sys.executable}, capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, 0, done.stderr)
            scores = json.loads(Path(folder, "adapted/model-card.json").read_bytes())["scores"]
            epsilon = json.loads(Path(folder, "shared/summary.json").read_bytes())["epsilon"]
        for name in ("base", "alone", "shared", "adapted"):
            self.assertRegex(done.stdout, rf"{name} +{scores[name]['perplexity']:.1f} ")
        self.assertLess(scores["adapted"]["perplexity"], scores["shared"]["perplexity"])
        self.assertLess(scores["shared"]["perplexity"], scores["base"]["perplexity"])
        self.assertIn(f"would cost epsilon {epsilon:.1f}.", done.stdout)
        self.assertEqual(len(re.findall(r"before: .+\n +after: .+", done.stdout)), 3)
