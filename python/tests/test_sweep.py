"""Checks `tributary.sweep`: ``python test_sweep.py``.

Takes the same program as ``test_run.py``. Plots need matplotlib.
"""

import hashlib
import io
import os
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import tributary
from toy import SCENARIO
from tributary import _program

#: One line without privacy, and one with two epsilons.
VARY = {"mode": ["none", "record"], "epsilon": [1, 8], "rounds": 2}


class Sweeps(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = tempfile.TemporaryDirectory()
        cls.addClassCleanup(folder.cleanup)
        scenario = {**SCENARIO, "compare": ["pooled"]}
        cls.sweep = tributary.sweep(scenario, folder.name, seeds=2, vary=VARY, progress=False, trainer="reference")

    def test_each_run_is_a_line_and_means_have_intervals(self):
        runs, table = self.sweep.runs, self.sweep.table
        self.assertEqual(list(runs["run"]), list(range(4 * 2)))
        self.assertTrue(runs["name"].is_unique and runs["name"].iloc[-1].endswith("-record-8-1"))
        private = runs[runs["target"] == 8]
        self.assertEqual(list(private["seed"]), [0, 1])
        mean = table[table["target"] == 8].iloc[0]
        self.assertAlmostEqual(mean["accuracy"], private["accuracy"].mean())
        self.assertLessEqual(mean["accuracy_low"], mean["accuracy"])
        self.assertEqual(mean["seeds"], 2)

    def test_a_plot_has_a_line_over_epsilon_and_levels_for_what_has_none(self):
        axes = self.sweep.plot("epsilon", "accuracy")
        names = [text.get_text() for text in axes.get_legend().get_texts()]
        self.assertEqual(names, ["pooled, no privacy", "federated, no privacy", "federated, record-level privacy"])
        (bars,) = axes.containers
        self.assertEqual(list(bars.lines[0].get_xdata()), [1, 8])
        self.assertRaisesRegex(KeyError, "there is no column epsilons; the columns are problem", self.sweep.plot, "epsilons")

    def test_a_legend_stays_within_its_picture(self):
        name = "none, defence.groups 10, defence.kind trimmed-mean-of-groups, defence.trim 0.3"
        sweep = tributary.Sweep(self.sweep.folder)
        sweep.table = sweep.table.assign(what=name, label=name)
        axes = sweep.plot("epsilon", "accuracy")
        axes.figure.draw_without_rendering()
        (text,) = axes.get_legend().get_texts()
        self.assertEqual(text.get_text().replace("\n", " "), name)
        legend, picture = axes.get_legend().get_window_extent(), axes.figure.bbox
        self.assertTrue(picture.x0 <= legend.x0 and legend.x1 <= picture.x1, legend)

    def test_another_file_s_scenario_varies_in_a_file_beside_the_results(self):
        with tempfile.TemporaryDirectory() as out:
            scenario = self.sweep.folder / "from-python" / "job.toml"
            with self.assertRaises(tributary.SimulationError):
                tributary.sweep(scenario, out, vary=[VARY], progress=False)
            written = Path(out, "from-python", "sweep.toml")
            text = written.read_text(encoding="utf-8")
            self.assertIn(f'scenario = "{scenario}"\nvary = [\n  {{ mode = ["none", "record"], ', text)
            self.assertRaises(FileNotFoundError, tributary.Sweep, out)
            # Nobody's own file is replaced by one that names it.
            with self.assertRaisesRegex(ValueError, "sweep.toml would be replaced"):
                tributary.sweep(written, out, vary=[VARY], progress=False)
            self.assertEqual(written.read_text(encoding="utf-8"), text)

    def test_what_comes_to_no_end_leaves_no_table_of_runs_but_somebody_s_own(self):
        with tempfile.TemporaryDirectory() as out:
            table, listed = Path(out, "results.csv"), Path(out, ".simulate", "sweep")
            listed.parent.mkdir()
            table.write_text("what,accuracy\n", encoding="utf-8")
            with mock.patch.dict(os.environ, {_program.VARIABLE: "/nowhere"}):
                self.assertRaises(FileNotFoundError, tributary.sweep, SCENARIO, out, progress=False)
                self.assertTrue(table.is_file())
                # As the program lists what it has written.
                digest = hashlib.sha256(table.read_bytes()).hexdigest()
                listed.write_text(f"\n{digest}  results.csv\n", encoding="utf-8")
                self.assertRaises(FileNotFoundError, tributary.sweep, SCENARIO, out, progress=False)
            self.assertFalse(table.exists())

    def test_what_cannot_be_trained_is_named_at_once_and_left_out(self):
        skipped = "skipping .*-0.0005, running the other cells: .*epsilon 0.0005 cannot be"
        with tempfile.TemporaryDirectory() as out, self.assertWarnsRegex(tributary.TributaryWarning, skipped):
            vary = {"epsilon": [0.0005, 8], "rounds": [1, 2], "clip_norm": [1, 2]}
            sweep = tributary.sweep(SCENARIO, out, seeds=1, vary=vary, progress=False, trainer="reference")
            self.assertEqual(list(sweep.table["target"]), [8] * 4)
            self.assertEqual(sweep.table.pivot(index="clip_norm", columns="rounds", values="accuracy").shape, (2, 2))

    def test_a_failure_leads_to_the_runs_that_have_not_failed(self):
        # Through so many layers a step of this size makes numbers that no computer holds.
        vary = {"mode": "none", "learning_rate": 1e30, "rounds": 3, "model.hidden": [[8, 8, 8, 8], [8]]}
        with self.assertRaisesRegex(tributary.SimulationError, "1 of 2 cells failed") as caught:
            tributary.sweep(SCENARIO, seeds=1, vary=vary, progress=False, trainer="reference")
        self.assertIn(repr(str(caught.exception.folder)), str(caught.exception))
        self.assertEqual(len(tributary.Sweep(caught.exception.folder).runs), 1)

    def test_seeds_may_be_listed(self):
        with tempfile.TemporaryDirectory() as out:
            options = {"vary": {"mode": "none", "training.rounds": [1, 2]}, "progress": False, "trainer": "reference"}
            sweep = tributary.sweep(SCENARIO, out, seeds=range(3, 5), **options)
            self.assertEqual(list(sweep.runs["seed"]), [3, 4, 3, 4])
            # The table calls it `rounds`.
            axes = sweep.plot("training.rounds", ax=mock.Mock())
            self.assertEqual(list(axes.errorbar.call_args.args[0]), [1, 2])
            self.assertEqual(axes.set.call_args.kwargs["xlabel"], "rounds")

    def test_mlflow_gets_every_run(self):
        mlflow = mock.MagicMock()  # A mock of MLflow, which takes minutes to install.
        mlflow.get_experiment_by_name.return_value = None
        mlflow.create_experiment.return_value = "7"
        with mock.patch.dict(sys.modules, {"mlflow": mlflow}):
            self.sweep.to_mlflow("toy")
        self.assertEqual(mlflow.start_run.call_count, len(self.sweep.runs))
        self.assertEqual(mlflow.start_run.call_args.kwargs["experiment_id"], "7")
        names = {call.kwargs["run_name"] for call in mlflow.start_run.call_args_list}
        self.assertEqual(len(names), len(self.sweep.runs))
        settings, figures = (call.call_args.args[0] for call in (mlflow.log_params, mlflow.log_metrics))
        self.assertEqual((settings["target"], settings["seed"], figures["accuracy"] > 0), (8, 1, True))
        self.assertNotIn("bits", figures)
        self.assertEqual(mlflow.log_metric.call_args.kwargs, {"step": 3})


if __name__ == "__main__":
    unittest.main()
