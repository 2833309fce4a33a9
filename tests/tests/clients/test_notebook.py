"""Runs the study notebook ``federation.ipynb`` in a Jupyter kernel: on synthetic tables, and against real daemons.

Real nodes take no seed, so only their regressions are compared with R, within five standard errors. The other estimates come
from the same steps on the nodes' tables, with seeded noise.

``TRIBUTARY_PAPER`` names a folder that receives a copy of the notebook's results.
"""

import json
import math
import os
import shutil
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

import nbformat
import steward
from nbclient import NotebookClient

NOTEBOOK = Path(__file__).resolve().parents[3] / "examples/notebooks/federation.ipynb"

#: A last cell, which checks that a script finds the same names in the rehearsal and in the real results.
COMPARISON = """
for name in ("rates", "curves", "adjusted", "subgroups"):
    assert list(rehearsed[name].summary().index) == list(results[name].summary().index), name
    assert rehearsed[name].job is None and len(results[name].covered) == 5 and results[name].job, name
keys = ["column", "group"]
assert rehearsed["table1"].quartiles[keys].equals(results["table1"].quartiles[keys])
assert {"cohort", "persons", "deaths"} <= set(rehearsed["flow"].columns) & set(results["flow"].columns)
"""

#: A further cell, which repeats the analyses at their epsilons with a seed.
SEEDED = """
import functools

class Seeded:
    def __getattr__(self, verb):
        return functools.partial(getattr(tributary.local(os.environ["TEST_TABLES"]), verb), seed=1)

Path("seeded").mkdir()
for step in (table1, rates, curves, adjusted, subgroups):
    step(Seeded()).save(f"seeded/{step.__name__}.json")
"""


class Notebook(unittest.TestCase):
    def test_it_is_stored_without_outputs(self):
        for cell in json.loads(NOTEBOOK.read_text(encoding="utf-8"))["cells"]:
            self.assertFalse(cell.get("outputs") or cell.get("execution_count"))

    def test_it_reproduces_the_study(self):
        with tempfile.TemporaryDirectory() as folder:
            with steward.deciding_once():
                shown = execute(folder)
            paper = Path(folder, "paper")
            if copy := os.environ.get("TRIBUTARY_PAPER"):
                shutil.copytree(paper, copy, dirs_exist_ok=True)
            real, seeded = read_results(paper), read_results(Path(folder, "seeded"))
            self.assertEqual(real.keys(), seeded.keys())
            self.check_estimates(seeded)
            for results in (real, seeded):
                self.check_regressions(results)
            self.assertIn("age, median (Q1 to Q3)", (paper / "table1.md").read_text())
            for name in ("curves.svg", "adjusted.svg", "subgroups.svg"):
                self.assertTrue(ElementTree.parse(paper / name).getroot().tag.endswith("svg"))
        self.assertIn("data:image/svg+xml", shown["adjusted"]["text/html"])
        self.assertIn("<table", shown["table1"]["text/html"])
        budget = steward.call("node", "budget", "show", "--json", "--data-dir", os.environ["TEST_STEWARD_NODE"])
        spent = json.loads(budget)["nafld"]["spent"]
        print(f"The study cost epsilon {spent:.2f}.")
        self.assertTrue(3 < spent <= 4, spent)

    def check_estimates(self, results):
        """Compares with R's estimates on the pooled rows."""
        medians = {(row["column"], row["group"]): row["median"] for row in results["table1"]["quartiles"]}
        self.assertAlmostEqual(medians["age", "control"]["estimate"], 53, delta=2)
        self.assertAlmostEqual(medians["bmi", "NAFLD"]["estimate"], 33, delta=3)
        overall = results["rates"]["rates"][-1]
        self.assertAlmostEqual(overall["rate"], 11.78, delta=2)
        at_ten_years = next(point for point in results["curves"]["curves"][0]["points"] if point["time"] == 10)
        self.assertAlmostEqual(at_ten_years["survival"], 0.897, delta=0.02)

    def check_regressions(self, results):
        for fit, ratio in ((results["adjusted"], 1.454), (results["subgroups"]["groups"][1], 1.065)):
            term = fit["terms"][0]
            self.assertEqual(term["term"], "nafld=yes")
            self.assertAlmostEqual(term["estimate"], math.log(ratio), delta=5 * term["std_error"])


def read_results(folder):
    return {file.stem: json.loads(file.read_text()) for file in folder.glob("*.json")}


def execute(folder):
    """Runs the notebook with ``folder`` as its working directory, and returns each cell's last output."""
    notebook = nbformat.read(NOTEBOOK, 4)
    nbformat.validate(notebook)
    notebook["cells"] += [nbformat.v4.new_code_cell(source) for source in (COMPARISON, SEEDED)]
    NotebookClient(
        notebook, timeout=300, resources={"metadata": {"path": folder}}
    ).execute()
    return {
        cell["id"]: cell["outputs"][-1].get("data")
        for cell in notebook["cells"]
        if cell.get("outputs")
    }


if __name__ == "__main__":
    unittest.main()
