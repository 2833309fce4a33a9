"""Runs the example notebook as readers have it: ``python test_notebook.py``.

With ``TRIBUTARY_ALL`` in a kernel, as people do; without it its cells in order, with fewer runs.
"""

import ast
import json
import os
import tempfile
import unittest
from pathlib import Path

NOTEBOOK = Path(__file__).resolve().parents[2] / "examples" / "notebooks" / "first-model.ipynb"
#: What makes it small.
SMALLER = {"rounds, seeds = 40, 5": "rounds, seeds = 10, 2", "[0.5, 1, 2, 4, 8]": "[1, 8]"}


class Notebook(unittest.TestCase):
    def setUp(self):
        os.environ.update(MPLBACKEND="Agg")

    def test_it_is_stored_without_what_a_run_leaves(self):
        notebook = json.loads(NOTEBOOK.read_text(encoding="utf-8"))
        self.assertEqual((notebook["nbformat"], notebook["nbformat_minor"]), (4, 5))
        identifiers = {cell["id"] for cell in notebook["cells"]}
        self.assertEqual(len(identifiers), len(notebook["cells"]))
        for cell in notebook["cells"]:
            left = (cell.get("outputs"), cell.get("execution_count"), cell["metadata"])
            self.assertIn(left, [([], None, {}), (None, None, {})], cell["id"])

    def test_its_cells_run(self):
        if not os.environ.get("TRIBUTARY_ALL"):
            shown = run_cells()
        else:
            import nbformat
            from nbclient import NotebookClient

            notebook = nbformat.read(NOTEBOOK, 4)
            nbformat.validate(notebook)
            with tempfile.TemporaryDirectory() as folder:
                NotebookClient(notebook, timeout=600, resources={"metadata": {"path": folder}}).execute()
            shown = {cell["id"]: cell.get("outputs") for cell in notebook["cells"]}
        for name, column in {"run": "survivors", "cost": "adversary", "table": "accuracy_low"}.items():
            self.assertIn(column, str(shown[name]))


def run_cells():
    """Runs the code of all cells; returns what each would show: the value of its last line."""
    names, shown = {}, {}
    text = NOTEBOOK.read_text(encoding="utf-8")
    for usual, small in SMALLER.items():
        assert usual in text, usual
        text = text.replace(usual, small)
    for cell in json.loads(text)["cells"]:
        if cell["cell_type"] == "code":
            code = ast.parse("".join(cell["source"]), cell["id"])
            last = code.body.pop() if isinstance(code.body[-1], ast.Expr) else None
            exec(compile(code, cell["id"], "exec"), names)
            if last is not None:
                value = eval(compile(ast.Expression(last.value), cell["id"], "eval"), names)
                shown[cell["id"]] = list(getattr(value, "columns", []))
    return shown


if __name__ == "__main__":
    unittest.main()
