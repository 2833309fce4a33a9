"""``tributary demo language`` with its real base and data, shortened to two rounds."""

from __future__ import annotations

import csv
import json
import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from tributary import demo
from tributary._program import find


def read_remarks(path: Path) -> set[str]:
    with path.open(encoding="utf-8", newline="") as file:
        return {row["remark"] for row in csv.DictReader(file)}


class LanguageDemo(unittest.TestCase):
    def test_it_learns_and_shows_the_scores_of_every_airline(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            command = [str(find()), "demo", "language", "--rounds=2", "--out", folder]
            done = subprocess.run(command, env=os.environ | {"TRIBUTARY_PYTHON": sys.executable}, capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assert_results(Path(folder), done.stdout)

    def assert_results(self, out: Path, printed: str) -> None:
        adapted, learned = list((out / "adapted").iterdir()), read_remarks(out / "remarks.csv")
        self.assertEqual(len(adapted), 10)
        for folder in adapted:
            own, test = (read_remarks(out / "airlines" / f"{folder.name}{suffix}.csv") for suffix in ("", "-test"))
            self.assertLessEqual(own, learned)
            self.assertFalse(test & learned)
            scores = json.loads((folder / "model-card.json").read_bytes())["scores"]
            perplexity = {name: scores[name]["perplexity"] for name in ("adapted", "alone", "shared", "base")}
            cells = [folder.name.replace("-", " "), str(len(own)), str(len(test)), *(f"{value:.1f}" for value in perplexity.values())]
            self.assertRegex(printed.lower(), " +".join(cells))
            self.assertLess(perplexity["adapted"], perplexity["shared"])
            self.assertLess(perplexity["shared"], perplexity["base"])
        epsilon = json.loads((out / "shared/summary.json").read_bytes())["epsilon"]
        self.assertIn(f"would cost epsilon {epsilon:.1f}.", printed)
        self.assertEqual(len(re.findall(r"before: .+\n +after: .+", printed)), 3)

    def test_only_a_significant_difference_counts_as_a_gain_or_a_loss(self) -> None:
        def score(low: float, high: float) -> demo.Scores:
            ratio = {"value": (low + high) / 2, "interval": [low, high]}
            return {model: {"perplexity": 90.0, "accuracy": 0.3, "ratio_to_alone": ratio} for model in demo.MODELS}

        scores = [score(0.8, 0.99), score(1.01, 1.2), score(0.8, 1.01), score(0.99, 1.2)]
        lines = demo.format_results(dict(zip(demo.AIRLINES, scores)), [], [])
        self.assertEqual(lines[0], "The adapted model is better than training alone at 1 of 4 airlines, worse at 1, and within noise at 2.")
        self.assertEqual(re.findall(r"\d\) (.+)", "\n".join(lines)), ["better", "worse", "within noise", "within noise"])
