"""Simulations of exported networks: what they report, and what their models predict. Needs torch, pyarrow and the programs."""

import contextlib
import io
import json
import shutil
import tempfile
import unittest
from pathlib import Path

import numpy
import pyarrow
import pyarrow.parquet
import torch
import tributary
from torch import nn

torch.set_num_threads(1)
PRIVATE = {"mode": "record", "epsilon": 4.0, "delta": 1e-5}


def columns(prefix, values):
    return {f"{prefix}{at}": column.tolist() for at, column in enumerate(values.T)}


def block(prefix, count, top=1):
    return {"kind": "block", "prefix": prefix, "count": count, "min": 0, "max": top}


class Runs(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder, self.random = Path(folder.name), numpy.random.default_rng(0)
        torch.manual_seed(0)

    def simulate(self, table, privacy=PRIVATE, partition=None, **job):
        """Returns the run, and the text of its warnings."""
        job = {"name": "j", "description": "A test.", "agencies": list("abc"), "dataset": "d", "privacy": privacy, **job}
        scenario = {"job": job, "seed": 1, "partition": {"table": table, "test": table, **(partition or {})}}
        with contextlib.redirect_stderr(io.StringIO()) as said:
            run = tributary.simulate(scenario, self.folder / "out", progress=False, no_comparisons=True)
        return run, said.getvalue()

    def test_an_own_loss_is_reported_beside_a_constant_and_predicts_arrays(self):
        x = self.random.random((3000, 6)).astype("float32")
        y = 0.1 + 0.8 * x[:, :4]
        table, inputs = self.folder / "table.parquet", self.folder / "inputs.parquet"
        pyarrow.parquet.write_table(pyarrow.table({"x": x.tolist(), "y": y.reshape(-1, 2, 2).tolist()}), table)
        pyarrow.parquet.write_table(pyarrow.table({"x": x.tolist()}), inputs)
        module = nn.Sequential(nn.Linear(6, 4), nn.Unflatten(1, (2, 2)))
        example = {"x": x[0], "y": y[0].reshape(2, 2)}
        metrics = {"distance": (nn.functional.l1_loss, 0, 1)}
        network = tributary.export(module, example, target="y", loss=nn.functional.mse_loss, loss_bounds=(0, 0.5), metrics=metrics)
        features = [{"kind": "array", "column": name, "shape": list(v.shape), "min": 0, "max": 1} for name, v in example.items()]
        job = {"model": network.to_dict(), "data": {"features": features}, "training": {"rounds": 200}, "evaluation": {"holdout": 0.3}}
        # At epsilon 4, the noise leaves this network with 13 to 43 % of the variance, depending on the seed.
        job["privacy"] = {**PRIVATE, "epsilon": 16.0}
        run, said = self.simulate(str(table), partition={"test": str(shutil.copy(table, self.folder / "test.parquet"))}, **job)
        self.assertNotIn("constant", said)

        predicted = run.model.predict(inputs)
        expected = tributary.load(module, run)(torch.from_numpy(x)).detach().numpy()
        numpy.testing.assert_allclose(predicted, expected, atol=1e-5)
        errors, variance = predicted.reshape(-1, 4) - y, y.var()
        truth = {"loss": (errors**2).mean(), "loss_of_a_constant": variance, "distance": abs(errors).mean()}
        self.assertLess(truth["loss"], 0.2 * variance)
        summary = run.summary
        found = [summary["own_loss"]["federated"], summary["calibration"]["loss"]["constant"], summary["metrics"]["distance"]]
        numpy.testing.assert_allclose(found, list(truth.values()), rtol=0.01)

        card = json.loads((run.folder / "model-card.json").read_text(encoding="utf-8"))
        figures = {figure["name"]: figure["interval"] for figure in card["quality"]["figures"]}
        self.assertEqual(list(figures), list(truth))
        for name, value in truth.items():
            self.assertTrue(figures[name]["low"] <= value <= figures[name]["high"], (name, value, figures[name]))
        self.assertLess(figures["loss"]["high"], figures["loss_of_a_constant"]["low"])

    def test_a_useless_regression_gets_a_warning_and_predicts_in_the_units_of_its_columns(self):
        x = self.random.random((900, 4))
        network = tributary.export(nn.Linear(4, 2), torch.rand(1, 4), target="features")
        days = {"kind": "numeric", "column": "days", "min": 0, "max": 90, "transform": "log1p"}
        table = {**columns("x", x), "y0": self.random.uniform(0, 40, 900).tolist(), "days": self.random.uniform(0, 80, 900).tolist()}
        data = {"features": [block("x", 4), block("y", 1, 50), days]}
        run, said = self.simulate(table, model=network.to_dict(), data=data, training={"rounds": 2, "learning_rate": 1e-4})
        self.assertIn("worse than a constant prediction", said)
        inputs = columns("x", x)
        outputs = tributary.load(nn.Linear(4, 2), run)(torch.from_numpy(run.model.inputs(inputs)))
        numpy.testing.assert_allclose(run.model.predict(inputs), run.model.numbers(outputs).to_numpy(), rtol=1e-4, atol=1e-4)

    def test_missing_targets_add_nothing_to_the_built_in_loss(self):
        x = self.random.random((600, 2))
        y = numpy.where(self.random.random(x.shape) < 0.6, numpy.nan, x)
        network = tributary.export(nn.Linear(2, 2), torch.rand(1, 2), target="features")
        data = {"features": [block("x", 2), block("y", 1), {"kind": "numeric", "column": "y1", "min": 0, "max": 1}]}
        training = {"rounds": 80, "learning_rate": 0.2, "optimiser": "adam", "momentum": 0.8}
        table = {**columns("x", x), **columns("y", y)}
        run, said = self.simulate(table, {"mode": "none"}, model=network.to_dict(), data=data, training=training)
        self.assertNotIn("imputed", said)
        numpy.testing.assert_allclose(run.model.predict(columns("x", x)), x, atol=0.05)

    def test_skipped_gradients_are_counted(self):
        class Root(nn.Module):
            def __init__(self):
                super().__init__()
                self.inner, self.head = nn.Linear(2, 2, bias=False), nn.Linear(1, 1)

            def forward(self, x):
                return self.head(self.inner(x).square().sum(1, keepdim=True).sqrt())

        x = self.random.random((90, 2))
        x[:20] = 0
        data = {"features": [block("x", 2)], "label": {"column": "y", "positive": "1"}}
        model = tributary.export(Root(), torch.rand(1, 2)).to_dict()
        table = {**columns("x", x), "y": [0, 1] * 45}
        _, said = self.simulate(table, {"mode": "none"}, model=model, data=data, training={"rounds": 3})
        self.assertIn("60 gradients or model updates were not finite", said)

    def test_fedavg_weights_agencies_by_their_records(self):
        site = numpy.repeat(list("abc"), [2000, 100, 100])
        y = self.random.random(2200) < numpy.where(site == "a", 0.1, 0.7)
        table = {**columns("x", self.random.random((2200, 1))), "y": y.astype(int).tolist(), "site": site.tolist()}
        data = {"features": [block("x", 1)], "label": {"column": "y", "positive": "1"}}

        def mean_prediction(**more):
            training = {"rounds": 15, "local": {"epochs": 5, "batch_size": 10, "learning_rate": 0.1}, **more}
            job = {"model": {"family": "mlp", "hidden": []}, "data": data, "training": training}
            return self.simulate(table, {"mode": "none"}, {"by": "column", "column": "site"}, **job)[0].model.predict(table).mean()

        self.assertAlmostEqual(mean_prediction(), y.mean(), delta=0.05)
        self.assertGreater(mean_prediction(weighting="equal"), y.mean() + 0.15)

    def test_a_short_private_regression_does_not_collapse(self):
        x = self.random.normal(size=(4000, 3))
        table = {**columns("x", x), "y": (50 + 5 * x[:, 0] + 4 * abs(x[:, 1]) + self.random.normal(size=4000)).tolist()}
        features = [{"kind": "numeric", "column": f"x{at}", "min": -5, "max": 5} for at in range(3)]
        data = {"features": features, "label": {"column": "y", "min": 25, "max": 90}}
        run, _ = self.simulate(table, model={"family": "mlp", "hidden": [8]}, data=data, training={"rounds": 20})
        self.assertGreater(run.summary["amounts"]["explained"]["federated"], 0.6)


if __name__ == "__main__":
    unittest.main()
