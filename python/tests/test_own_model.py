"""Runs what the guide says about a model of one's own, with small settings: ``python test_own_model.py``.

Takes the same program as ``test_run.py``, with ``tributary-trainer`` beside it. PyTorch is some gigabytes: where it is
not installed a mock stands in for it, and the network below for what ``tributary.export`` makes of the module.
"""

import importlib.util
import os
import random
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import tributary

ROOT = Path(__file__).resolve().parents[2]
GUIDES = ROOT / "docs"
#: What makes it small.
SMALLER = {"seeds=10": "seeds=2", "[0.5, 1, 2, 4, 8]": "[1, 8], 'rounds': 2", '"records": 3000': '"records": 300'}


def code(page, title, language):
    """What stands in a section of a guide in this language, piece by piece."""
    section = ("\n" + (GUIDES / page).read_text(encoding="utf-8")).split(f"\n{title}\n")[1].split("\n## ")[0]
    return [piece.split("```")[0] for piece in section.split(f"```{language}\n")[1:]]


def exported(_module, example):
    """The guide's first module, for as many inputs as the example has."""
    steps = [
        {"op": "linear", "x": 0, "weight": "first.weight", "bias": "first.bias"},
        {"op": "map", "x": 1, "f": "relu"},
        {"op": "linear", "x": 2, "weight": "second.weight", "bias": "second.bias"},
        {"op": "map", "x": 3, "f": "relu"},
        {"op": "combine", "x": 2, "f": "add", "y": 4},
        {"op": "linear", "x": 5, "weight": "last.weight", "bias": "last.bias"},
    ]
    shapes = {"first": [16, example[1]], "second": [16, 16], "last": [1, 16]}
    tensors = [
        {"name": f"{layer}.{name}", "shape": shape[: 2 if name == "weight" else 1], "initial": {"uniform": 0.3}}
        for layer, shape in shapes.items()
        for name in ("weight", "bias")
    ]
    return tributary.Network(inputs=[{"shape": list(example)}], steps=steps, tensors=tensors)


class OwnModel(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder.name)
        if importlib.util.find_spec("torch") is None:
            torch = mock.MagicMock(zeros=lambda *shape: shape)
            torch.nn.Module = object
            # Alone: `patch.dict` would forget what is imported meanwhile, and NumPy cannot be imported twice.
            sys.modules["torch"] = torch
            self.addCleanup(sys.modules.pop, "torch")
            self.enter(mock.patch.object(tributary, "export", exported))
            self.enter(mock.patch.object(tributary, "load"))

    def enter(self, patch):
        patch.start()
        self.addCleanup(patch.stop)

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
