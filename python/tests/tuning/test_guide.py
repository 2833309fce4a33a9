"""The first example of the tuning guide, which downloads T5 and needs the transformers trainer."""

import subprocess
import sys
import tempfile
import unittest
from pathlib import Path


class Guide(unittest.TestCase):
    def test_the_first_example_prints_the_summary_that_it_shows(self):
        guide = (Path(__file__).resolve().parents[3] / "docs/train/tuning.md").read_text(encoding="utf-8")
        code, shown = (guide.split(f"```{kind}\n")[1].split("```")[0] for kind in ("python", "text"))
        with tempfile.TemporaryDirectory() as folder:
            subprocess.check_output([sys.executable, "-m", "tributary.example"], cwd=folder)
            printed = subprocess.check_output([sys.executable, "-c", code], cwd=folder, text=True)
        self.assertEqual(printed.splitlines()[-1], shown.splitlines()[-1])
