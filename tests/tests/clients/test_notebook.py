"""Runs the notebook ``federation.ipynb`` in a Jupyter kernel, against real daemons."""

import csv
import json
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

import nbformat
import steward
from nbclient import NotebookClient

NOTEBOOK = Path(__file__).resolve().parents[3] / "python/notebooks/federation.ipynb"


class Notebook(unittest.TestCase):
    def test_it_is_stored_without_outputs(self):
        for cell in json.loads(NOTEBOOK.read_text(encoding="utf-8"))["cells"]:
            self.assertFalse(cell.get("outputs") or cell.get("execution_count"))

    def test_it_publishes_a_table_and_a_figure(self):
        with tempfile.TemporaryDirectory() as folder:
            with steward.deciding_once():
                shown = execute(folder)
            paper = Path(folder, "paper")
            with (paper / "odds-ratios.csv").open() as file:
                terms = {row["term"]: row for row in csv.DictReader(file)}
            # The odds rise by about 4 % per year of age.
            self.assertAlmostEqual(float(terms["age"]["ratio"]), 1.04, delta=0.015)
            self.assertIn("female", (paper / "table1.md").read_text())
            for name in ("odds-ratios.svg", "survival.svg"):
                self.assertTrue(
                    ElementTree.parse(paper / name).getroot().tag.endswith("svg")
                )
        self.assertIn("data:image/svg+xml", shown["regression"]["text/html"])
        self.assertIn("<table", shown["table1"]["text/html"])


def execute(folder):
    """Runs the notebook with ``folder`` as its working directory, and returns each cell's last output."""
    notebook = nbformat.read(NOTEBOOK, 4)
    nbformat.validate(notebook)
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
