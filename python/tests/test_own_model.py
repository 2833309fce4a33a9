"""Runs what the guide says about a model of one's own, with small settings: ``python test_own_model.py``.

Takes the same program as ``test_run.py``, with ``tributary-trainer`` beside it. Needs PyTorch.
"""

import importlib.util
import os
import random
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
GUIDES = ROOT / "docs"
#: What makes it small.
SMALLER = {"seeds=10": "seeds=2", "[0.5, 1, 2, 4, 8]": "[1, 8], 'rounds': 2", '"records": 3000': '"records": 300'}


def code(page, title, language):
    """What stands in a section of a guide in this language, piece by piece."""
    section = ("\n" + (GUIDES / page).read_text(encoding="utf-8")).split(f"\n{title}\n")[1].split("\n## ")[0]
    return [piece.split("```")[0] for piece in section.split(f"```{language}\n")[1:]]


@unittest.skipUnless(importlib.util.find_spec("torch"), "PyTorch is not installed")
class OwnModel(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder.name)

    def test_the_guide_leads_to_its_curve(self):
        story, names = code("train/network.md", "# Train your own network", "python")[0], {}
        for usual, small in SMALLER.items():
            self.assertIn(usual, story)
            story = story.replace(usual, small)
        os.symlink(ROOT / "simulations", "simulations")
        exec(story, names)
        self.assertTrue(Path("residual.png").is_file())
        self.assertEqual(list(names["sweep"].table["seeds"]), [2, 2])

    def test_the_guide_leads_from_a_table_to_a_model(self):
        job, chance, names = code("reference/training/jobs.md", "# Jobs", "toml")[0], random.Random(1), {}
        Path("visits-job.toml").write_text(job.replace("[data]", "[training]\nrounds = 2\n\n[data]"), encoding="utf-8")
        wards, answers = ["surgery", "medicine"], ["yes", "no"]
        rows = [f"{chance.randrange(100)},{chance.choice(wards)},{chance.choice(answers)}\n" for _ in range(600)]
        Path("visits.csv").write_text("age,ward,back\n" + "".join(rows), encoding="utf-8")
        story = code("train/network.md", "## Train on your own table", "python")[0]
        # Comparisons take ten times as long as the run, and `simulations/simulator/tests/families.rs` has those of such a network.
        self.assertIn('"results")', story)
        story = story.replace('"results")', '"results", no_comparisons=True)')
        exec("import tributary\nfrom torch import nn, zeros\n" + story, names)
        self.assertEqual(names["run"].summary["training_rounds"], 2)
        self.assertEqual(len(names["run"].model.inputs("visits.csv")), len(rows))


if __name__ == "__main__":
    unittest.main()
