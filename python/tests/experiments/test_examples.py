"""Checks the folders of ``examples/``, and runs each experiment with one seed and fewer rounds to check what it is meant to show.

Needs PyTorch, scikit-learn, matplotlib, Flower, TensorBoard and MLflow.
"""

import contextlib
import io
import os
import re
import runpy
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import numpy
import torch
import tributary

ROOT = Path(__file__).resolve().parents[3]
EXAMPLES = ROOT / "examples"
#: The most lines of each example's script, including blank ones.
LINE_LIMITS = {"paper-experiment": 20, "server-step": 40, "local-training": 40, "aggregation": 40, "flower-krum": 40, "live-logging": 40}
#: The same for each script of the examples that draw no figure, which ``test_workflow_examples.py`` runs.
WORKFLOW_LINE_LIMITS = {"real-daemons": 75, "language-model": 45, "mlflow-serving": 40}
#: The same for the scripts that ``test_recent_methods.py`` and ``test_flamby.py`` run.
BENCHMARK_LINE_LIMITS = {"recent-methods": 30, "flamby-heart": 25}
ENVIRONMENT = {"MPLBACKEND": "agg", "FLWR_TELEMETRY_ENABLED": "0", "MLFLOW_DISABLE_TELEMETRY": "true"}


def script_of(example):
    (script,) = (EXAMPLES / example).glob("*.py")
    return script


def readme_of(example):
    return (EXAMPLES / example / "README.md").read_text(encoding="utf-8")


def figures_of(example):
    return re.findall(r'(?:savefig\(|file=)"([^"]+)"', script_of(example).read_text(encoding="utf-8"))


def reduced(function, **smaller):
    return lambda *arguments, **options: function(*arguments, **{**options, **smaller, "progress": False})


def accuracies(names):
    table = names["results"].table
    return dict(zip(table["label"], table["accuracy"], strict=True))


class Folders(unittest.TestCase):
    def test_each_example_is_short_and_is_documented(self):
        limits = LINE_LIMITS | WORKFLOW_LINE_LIMITS | BENCHMARK_LINE_LIMITS
        self.assertEqual({script.parent.name for script in EXAMPLES.glob("*/*.py")} - {"notebooks"}, set(limits))
        for example, limit in limits.items():
            with self.subTest(example):
                scripts, readme = list((EXAMPLES / example).glob("*.py")), readme_of(example)
                for script in scripts:
                    lines = script.read_text(encoding="utf-8").splitlines()
                    self.assertLessEqual(len(lines), limit)
                    self.assertLessEqual(max(map(len, lines)), 120)
                    self.assertIn(script.name, readme)
                self.assertIn(f"({example}/README.md)", (EXAMPLES / "README.md").read_text(encoding="utf-8"))
                commands = set(re.findall(r"^python (\S+)", readme, re.MULTILINE))
                self.assertTrue(commands)
                self.assertLessEqual(commands, {script.name for script in scripts})

    def test_each_experiment_shows_its_figures(self):
        for example in LINE_LIMITS:
            with self.subTest(example):
                self.assertTrue(figures_of(example))
                for figure in figures_of(example):
                    self.assertIn(f"]({figure})", readme_of(example))
                    self.assertTrue((EXAMPLES / example / figure).is_file())

    def test_the_manual_has_the_plots_of_the_paper_experiment(self):
        for figure in figures_of("paper-experiment"):
            copy = ROOT / "docs/images" / f"experiment-{figure}"
            self.assertEqual(copy.read_bytes(), (EXAMPLES / "paper-experiment" / figure).read_bytes())


class Scripts(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))
        self.enterContext(mock.patch.dict(os.environ, ENVIRONMENT))

    def run_example(self, example, rounds, ruins_runs=False):
        """Runs a script, and returns its variables."""
        from matplotlib import pyplot

        self.addCleanup(pyplot.close, "all")
        printed = io.StringIO()
        smaller = {"sweep": reduced(tributary.sweep, seeds=1, rounds=rounds), "fit": reduced(tributary.fit, rounds=rounds)}
        with mock.patch.multiple(tributary, **smaller), contextlib.redirect_stdout(printed), contextlib.redirect_stderr(printed):
            names = runpy.run_path(str(script_of(example)), run_name="__main__")
        # A sweep warns of each combination that it skips. Attacks and a small epsilon are meant to ruin some runs.
        warned = re.findall(r"(?:\bwarning|TributaryWarning):.*", printed.getvalue())
        self.assertEqual(any("worse than a constant prediction" in line for line in warned), ruins_runs, warned)
        self.assertEqual([line for line in warned if not (ruins_runs and re.search("the model is (worse than|miscalibrated)", line))], [])
        for figure in figures_of(example):
            self.assertGreater(pyplot.imread(figure).std(), 0.05)
        return names

    def test_the_paper_experiment_compares_algorithms_and_privacy_units(self):
        results = self.run_example("paper-experiment", rounds=12, ruins_runs=True)["results"]
        table = results.table
        rows = table.set_index(["algorithm", "privacy_unit", table["target"].fillna(0)])["accuracy"]
        expected = [("fedsgd", "record", epsilon) for epsilon in (2, 8, 32)]
        for algorithm in ("fedavg", "fedprox"):
            expected += [(algorithm, "none", 0), *((algorithm, "agency", epsilon) for epsilon in (2, 8, 32))]
            self.assertGreater(rows[algorithm, "none", 0], 0.8)
            self.assertGreater(rows[algorithm, "none", 0], rows[algorithm, "agency", 32])
            self.assertGreater(rows[algorithm, "agency", 32], rows[algorithm, "agency", 2] + 0.1)
            self.assertGreater(rows["fedsgd", "record", 2], rows[algorithm, "agency", 2])
        self.assertCountEqual(rows.index, expected)
        self.assertEqual(table["loss"].nunique(), len(table))
        private = table.dropna(subset="target")
        self.assertTrue((private["epsilon"] <= private["target"]).all())

    def test_the_server_step_is_pytorchs_nesterov_momentum_and_learns_faster(self):
        names = self.run_example("server-step", rounds=8)
        self.assertGreater(accuracies(names)["fedavg with Nesterov"], accuracies(names)["fedavg"] + 0.03)
        strategy, model, weight = names["Nesterov"](), {"w": numpy.zeros(3)}, torch.zeros(3, dtype=torch.float64)
        optimiser = torch.optim.SGD([weight], lr=0.7, momentum=0.9, nesterov=True)
        for update in numpy.random.default_rng(0).normal(size=(4, 3)):
            model, weight.grad = strategy.server_step(model, {"w": update}), torch.tensor(-update)
            optimiser.step()
        numpy.testing.assert_allclose(model["w"], weight.numpy())

    def test_fedlc_learns_is_fedavg_without_margins_and_leaves_absent_classes_alone(self):
        names = self.run_example("local-training", rounds=6)
        found = accuracies(names)
        self.assertGreater(found["fedavg with FedLC"], 0.4)
        # Only the order of the minibatches differs.
        self.assertAlmostEqual(found["fedavg with tau 0"], found["fedavg"], delta=0.05)
        module, x, y = names["network"](), names["x"].astype("float32") / 16, names["y"]
        model = {name: tensor.clone() for name, tensor in module.state_dict().items()}
        trained = names["FedLC"]().train(model, {"x": x[y < 2], "y": y[y < 2]}, {}, mock.Mock(build_module=lambda _: module))
        change = abs(trained["2.weight"] - model["2.weight"]).amax(1)
        self.assertGreater(change[:2].min(), 0.01)
        self.assertLess(change[2:].max(), 1e-6)

    def test_the_geometric_median_withstands_reversed_updates(self):
        names = self.run_example("aggregation", rounds=10, ruins_runs=True)
        self.assertGreater(accuracies(names)["fedavg with GeometricMedian"], 0.7)
        self.assertLess(accuracies(names)["fedavg"], 0.4)
        # On a line, the geometric median is the weighted median.
        updates = [{"w": numpy.array([value])} for value in (0.0, 1.0, 100.0)]
        for counts, median in (([1, 1, 1], 1), ([9, 1, 1], 0)):
            self.assertAlmostEqual(names["GeometricMedian"]().aggregate(updates, counts)["w"][0], median, delta=0.05)

    def test_flowers_krum_withstands_both_attacks(self):
        found = accuracies(self.run_example("flower-krum", rounds=10, ruins_runs=True))
        self.assertGreater(found["no attack"], 0.75)
        for attack in ("flipped signs", "flipped labels, scaled"):
            self.assertLess(found[attack], 0.5)
            self.assertGreater(found[f"{attack} with Krum"], 0.65)

    def test_tensorboard_and_mlflow_have_the_metrics_of_every_round(self):
        import mlflow
        from tensorboard.backend.event_processing import event_accumulator

        names = self.run_example("live-logging", rounds=8)
        events, logged = event_accumulator.EventAccumulator("runs/digits").Reload(), {}
        for name in ("accuracy", "loss", "epsilon"):
            history = mlflow.MlflowClient().get_metric_history(names["run"].info.run_id, name)
            logged[name] = [each.value for each in history]
            for log in (history, events.Scalars(name)):
                self.assertEqual([each.step for each in log], list(range(1, 9)))
            numpy.testing.assert_allclose([each.value for each in events.Scalars(name)], logged[name], rtol=1e-6)
        self.assertTrue(Path("mlflow.db").is_file())
        self.assertAlmostEqual(logged["accuracy"][-1], names["model"].run.summary["test_accuracy"])
        self.assertLess(logged["loss"][-1], logged["loss"][0])
        self.assertTrue((numpy.diff(logged["epsilon"]) > 0).all())
        self.assertLessEqual(logged["epsilon"][-1], 8)


if __name__ == "__main__":
    unittest.main()
