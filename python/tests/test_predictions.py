"""Checks what a released model says about a table: ``python test_predictions.py``.

Takes the same program as ``test_run.py``.
"""

import dataclasses
import tempfile
import unittest
from pathlib import Path

import numpy
import pandas

import tributary
from toy import JOB, SCENARIO

#: One feature of each kind, and a layer between.
FEATURES = [
    {"kind": "numeric", "column": "x1", "min": -4, "max": 4},
    {"kind": "numeric", "column": "x2", "min": 0, "max": 4, "scaling": "unit", "transform": "log1p"},
    {"kind": "category", "column": "kind", "values": ["red", "green", "blue"]},
]


class Predictions(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = tempfile.TemporaryDirectory()
        cls.addClassCleanup(folder.cleanup)
        data, model = {**JOB["data"], "features": FEATURES}, {"family": "mlp", "hidden": [4]}
        scenario = {**SCENARIO, "job": {**JOB, "data": data, "model": model}}
        options = {"progress": False, "trainer": "reference", "no_comparisons": True, "show_withheld": True}  # x2 is often clamped.
        cls.run_ = tributary.simulate(scenario, folder.name, **options)
        cls.test = Path(folder.name, "data", "test.csv")
        cls.rows = pandas.read_csv(cls.test)

    def test_they_are_what_the_run_was_measured_by(self):
        said = self.run_.model.predict(self.rows.drop(columns="y"))
        right = self.rows["y"].to_numpy() == 1
        self.assertEqual(((said >= 0.5) == right).mean(), self.run_.summary["test_accuracy"])
        loss = -numpy.log(numpy.where(right, said, 1 - said.astype(float))).mean()
        self.assertAlmostEqual(loss, self.run_.summary["learning_curve"][-1]["test_log_loss"], 6)

    def test_an_unusable_column_is_an_error_unless_the_caller_insists(self):
        rows = self.rows.assign(kind=self.rows["kind"].str[0])
        with self.assertRaisesRegex(tributary.SimulationError, '(?s)"kind".*show_withheld') as caught:
            self.run_.model.predict(rows)
        self.assertEqual(caught.exception.error_code, "result_withheld")
        with self.assertWarns(tributary.TributaryWarning):
            self.assertEqual(len(self.run_.model.predict(rows, show_withheld=True)), len(rows))

    def test_several_targets_have_named_columns_and_the_scores_of_the_summary(self):
        kinds = FEATURES[2]["values"]
        targets = [{"column": "y", "positive": "1", "negative": "0"}, {"column": "kind", "classes": kinds}]
        data = {"features": FEATURES[:2], "label": {"targets": targets}}
        scenario = {**SCENARIO, "job": {**JOB, "data": data}}
        with tempfile.TemporaryDirectory() as folder:
            run = tributary.simulate(scenario, folder, progress=False, trainer="reference", no_comparisons=True, show_withheld=True)
            table = self.rows[["x1", "x2"]]
            said, scores = run.model.predict_proba(table), run.targets.set_index("name")
            answers = tributary.Fitted(run, None).predict(table)
        self.assertEqual(list(said.columns), ["y", *(f"kind={kind}" for kind in kinds)])
        self.assertAlmostEqual((answers["kind"] == self.rows["kind"]).mean(), scores.accuracy["kind"])
        loss = -numpy.log(numpy.where(self.rows["y"] == 1, said["y"], 1 - said["y"].astype(float))).mean()
        self.assertAlmostEqual(loss, scores.loss["y"], 6)

    def test_inputs_are_those_that_the_network_reads(self):
        model = self.run_.model
        inputs, tensors = model.inputs(self.test), model.tensors
        self.assertEqual((inputs.shape, inputs.dtype), ((len(self.rows), 5), numpy.float32))
        hidden = numpy.maximum(inputs @ tensors["layers.0.weight"].T + tensors["layers.0.bias"], 0)
        logits = hidden @ tensors["layers.1.weight"].T + tensors["layers.1.bias"]
        said = model.predict(self.test)
        numpy.testing.assert_allclose(1 / (1 + numpy.exp(-logits[:, 0])), said, atol=1e-6)
        # A data frame is the same table, also with a column as its index, and a folder its model.
        numpy.testing.assert_array_equal(model.inputs(self.rows), inputs)
        again = tributary.load_model(self.run_.folder)
        numpy.testing.assert_array_equal(again.inputs(self.rows.set_index("x2")), inputs)

    def test_numbers_that_are_learned_get_the_units_of_their_columns_back(self):
        model = self.run_.model
        self.assertRaisesRegex(ValueError, "predicts a label", model.numbers, model.inputs(self.test))

        def learning(**network):
            return dataclasses.replace(model, description={**model.description, "model": network})

        rows = self.rows.dropna()
        told = learning(target="inputs", inputs=[{"shape": [1, 5]}]).numbers(model.inputs(rows))
        self.assertEqual(list(told), ["x1", "x2"])
        numpy.testing.assert_allclose(told["x1"], rows["x1"].clip(-4, 4), atol=1e-5)
        numpy.testing.assert_allclose(told["x2"], rows["x2"].clip(0, 4), atol=1e-5)
        steps = [{"op": "permute", "x": 0, "to": [0, 3, 1, 2]}, {"op": "permute", "x": 1, "to": [0, 2, 3, 1]}]
        colour = learning(target="inputs", inputs=[{"shape": [1, 1, 2, 3]}], steps=steps)
        colour.description["data"] = {"features": [{"kind": "block", "prefix": "p", "count": 6, "min": 0, "max": 1}]}
        self.assertEqual(colour.numbers(numpy.arange(6).reshape(1, 3, 1, 2)).values.tolist(), [[0, 2, 4, 1, 3, 5]])
        signal = {"kind": "block", "prefix": "s", "count": 3, "min": 10, "max": 20}
        forecast = learning(target="features", inputs=[{"shape": [1, 6]}])
        forecast.description["data"] = {"features": [*FEATURES, signal]}
        told = forecast.numbers(numpy.array([[0.0, 0.5], [1.0, 2.0]]))
        self.assertEqual(told.to_dict("list"), {"s1": [10, 20], "s2": [15, 30]})

    def test_numbers_and_counts_are_predicted_in_the_unit_of_their_column(self):
        rows = self.rows.assign(days=numpy.arange(len(self.rows)) % 9 + 1)
        rows["visits"] = (rows["x1"].fillna(0).abs() * rows["days"]).round()
        rows["weight"] = 60 + 10 * rows["x1"].fillna(0)
        weight = {"column": "weight", "min": 0, "max": 150}
        visits = {"column": "visits", "counts": True, "max": 40, "exposure": "days"}
        for label, name in ((weight, "squared_error"), (visits, "deviance")):
            job = {**JOB, "data": {"label": label, "features": FEATURES}, "model": {"family": "mlp", "hidden": []}}
            scenario = {"job": job, "seed": 1, "partition": {"table": rows, "test": rows.head(99)}}
            with self.subTest(label=label), tempfile.TemporaryDirectory() as folder:
                options = {"rounds": 5, "progress": False, "trainer": "reference", "no_comparisons": True, "show_withheld": True}
                run = tributary.simulate(scenario, folder, **options)
                test = pandas.read_csv(Path(folder, "data", "test.csv"))
                said = run.model.predict(test.drop(columns=label["column"]))
                error = numpy.abs(said - test[label["column"]].clip(upper=label["max"])).mean()
                self.assertAlmostEqual(error, run.summary["amounts"]["absolute_error"]["federated"], 4)
                self.assertIn(f"test_{name}", run.curve)

    def test_tables_are_read_as_those_of_the_run(self):
        with tempfile.TemporaryDirectory() as folder:
            table = Path(folder, "own.csv")
            self.rows.assign(x1=self.rows["x1"].where(self.rows.index > 4, "-99")).to_csv(table, index=False)
            scenario = {"job": self.run_.folder / "from-python" / "job.toml", "seed": 1, "partition": {"table": table}}
            scenario["tables"] = {"missing": ["-99"]}
            options = {"rounds": 1, "progress": False, "trainer": "reference", "no_comparisons": True, "show_withheld": True}
            model = tributary.simulate(scenario, Path(folder, "results"), **options).model
            self.assertFalse(model.inputs(table)[:5, 0].any())
            self.assertTrue(model.inputs(table, missing="unknown")[:5, 0].all())

    def test_mistakes_are_told_in_the_words_of_the_program(self):
        with self.assertRaisesRegex(tributary.SimulationError, 'no column "x2"'):
            self.run_.model.predict(self.rows.drop(columns="x2"))
        with self.assertRaisesRegex(ValueError, "not read from a file"):
            tributary.Model({}, {}).predict(self.rows)


if __name__ == "__main__":
    unittest.main()
