"""Checks exported tree models in the real XGBoost and SHAP: ``python test_xgboost.py``.

Runs the Rust executable that is installed with the package, or the one that ``TRIBUTARY_SIMULATE`` names.
"""

import contextlib
import io
import json
import re
import tempfile
import textwrap
import unittest
import warnings
from pathlib import Path

import numpy
import pandas
import polars
import shap
import tributary
import xgboost

GUIDE = Path(__file__).parents[2] / "docs/reference/training/models.md"
COUNTIES = ["Bernalillo", "Doña Ana", "Otero", "Évora", "東京"]


def patients(rows=2000):
    """The outcome depends on the first three columns, most of all on the first."""
    draw = numpy.random.default_rng(1)
    frame = pandas.DataFrame(
        {
            "weight [kg]": draw.gamma(9, 8, rows).round(1),
            "county": draw.choice(COUNTIES, rows),
            "größe <2m": (draw.random(rows) < 0.1) * 1,
            "year": draw.integers(2019, 2023, rows),
            "noise": draw.normal(size=rows),
        }
    )
    risk = (frame["weight [kg]"] - 72) / 12 + (frame["county"] == "Doña Ana") + frame["größe <2m"]
    return frame.assign(y=(risk + draw.logistic(size=rows) > 0.5) * 1)


def train(frame, **more):
    with contextlib.redirect_stderr(io.StringIO()) as told, warnings.catch_warnings():
        warnings.simplefilter("ignore")
        model = tributary.fit(frame, "y", **{"epsilon": None, "rounds": 15, "family": "trees", **more}, no_comparisons=True)
    return model, told.getvalue()


def exported(model):
    return xgboost.Booster(model_file=str(model.run.folder / "xgboost.json"))


def by_the_guide(model, frame):
    """Runs the example in `GUIDE` that uses XGBoost without tributary, and returns its `DMatrix` and predictions."""
    block = next(code for code in re.findall(r"```python\n(.*?)```", GUIDE.read_text("utf-8"), re.DOTALL) if "xgboost.json" in code)
    names = {"frame": frame.copy()}
    exec(textwrap.dedent(block).replace('"results/', f'"{model.run.folder}/'), names)  # noqa: S102
    return names["matrix"], names["predictions"]


class Export(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.frame = patients()
        cls.model, _ = train(cls.frame)
        cls.ours = cls.model.predict_proba(cls.frame)[:, 1]

    def test_the_guide_predicts_the_same_for_accents_and_brackets(self):
        self.assertGreater(self.ours.std(), 0.05)
        numpy.testing.assert_allclose(by_the_guide(self.model, self.frame)[1], self.ours, atol=1e-5)

    def test_categories_are_found_by_name_in_any_order(self):
        booster = exported(self.model)
        columns = self.frame.drop(columns="y").set_axis(booster.feature_names, axis=1)
        frame = polars.from_pandas(columns).with_columns(polars.col("county").cast(polars.Enum(COUNTIES[::-1])))
        numpy.testing.assert_allclose(booster.predict(xgboost.DMatrix(frame, enable_categorical=True)), self.ours, atol=1e-5)

    def test_values_whose_misread_spellings_collide_predict_the_same(self):
        frame = self.frame.assign(county=self.frame["county"].map(dict(zip(COUNTIES, "БВГДЖ"))))
        model, _ = train(frame)
        numpy.testing.assert_allclose(by_the_guide(model, frame)[1], model.predict_proba(frame)[:, 1], atol=1e-5)

    def test_shap_values_of_the_file_add_up_and_start_at_the_mean(self):
        booster, (matrix, _) = exported(self.model), by_the_guide(self.model, self.frame)
        margins = numpy.log(self.ours / (1 - self.ours))
        contributions = booster.predict(matrix, pred_contribs=True)
        numpy.testing.assert_allclose(contributions.sum(axis=1), margins, atol=1e-3)
        # Any positive covers (tree node weights) pass the sum check above. This base value check needs accurate ones.
        self.assertLess(abs(contributions[0, -1] - margins.mean()), 0.1 * margins.std())
        values = shap.TreeExplainer(booster).shap_values(matrix)
        numpy.testing.assert_allclose(values, contributions[:, :-1], atol=1e-5)
        weight, county, _, _, noise = abs(values).mean(axis=0)
        self.assertTrue(weight > county > noise, (weight, county, noise))

    def test_importances_are_those_of_xgboost(self):
        # With 2,000 rows, chance splits of the noise gain about as much as those of the county.
        model, _ = train(patients(10_000))
        booster = exported(model)
        gains = booster.get_score(importance_type="total_gain")
        shares = [gains.get(name, 0) / sum(gains.values()) for name in booster.feature_names]
        ours = model.run.model.importances()
        numpy.testing.assert_allclose(list(ours.values()), shares, atol=1e-4)
        self.assertGreater(ours["weight [kg]"], 0.5)
        self.assertGreater(ours["county"], ours["noise"])

    def test_the_helper_derives_the_parts_of_dates(self):
        draw = numpy.random.default_rng(3)
        days = pandas.Timestamp("2020-01-01") + pandas.to_timedelta(draw.integers(0, 730, 2000), "D")
        frame = pandas.DataFrame({"admitted": days, "x": draw.normal(size=2000)})
        risk = 3.0 * (days.month % 2) + 2.0 * (days >= "2021-02-15")
        model, _ = train(frame.assign(y=(risk + draw.logistic(size=2000) > 2.5) * 1), keep="admitted")
        booster, inputs = model.run.model.to_xgboost(frame)
        numpy.testing.assert_allclose(booster.predict(xgboost.DMatrix(inputs)), model.predict_proba(frame)[:, 1], atol=1e-5)
        effects = abs(shap.TreeExplainer(booster)(inputs).values).mean(axis=0)
        self.assertEqual(inputs.columns[effects.argmax()], "month(admitted)")

    def test_the_helper_reads_cells_as_the_product_does(self):
        draw = numpy.random.default_rng(2)
        day, ward = 20180101 + draw.integers(0, 30, 2000), draw.integers(1, 5, 2000)
        frame = pandas.DataFrame({"day": day, "ward": ward, "county": draw.choice(COUNTIES, 2000)})
        risk = 2.0 * (day >= 20180116) + 2.0 * (ward == 2) + (frame["county"] == "Otero")
        model, told = train(frame.assign(y=(risk + draw.logistic(size=2000) > 2) * 1), category="ward")
        self.assertRegex(told, 'XGBoost rounds the numbers in "day"')
        # One missing value makes pandas convert the integer ward codes to floats.
        new = frame.assign(ward=frame["ward"].where(frame.index > 0), county=" " + frame["county"].str.upper())
        booster, inputs = model.to_xgboost(new.set_axis(new.index + 7))
        self.assertEqual((inputs.index[0], inputs.notna().sum().tolist()), (7, [2000, 1999, 2000]))
        ours = model.predict_proba(new)[:, 1]
        numpy.testing.assert_allclose(booster.predict(xgboost.DMatrix(inputs)), ours, atol=1e-5)
        explanation = shap.TreeExplainer(booster)(inputs)
        margins = explanation.values.sum(axis=1) + explanation.base_values
        numpy.testing.assert_allclose(margins, numpy.log(ours / (1 - ours)), atol=1e-3)

    def test_shap_explains_noisy_trees_several_classes_and_numbers(self):
        grade = pandas.cut(self.frame["weight [kg]"] + 20 * self.frame["y"], 3, labels=False)
        for y, more in [(self.frame["y"], {"epsilon": 4}), (grade, {"kind": "classes"}), (grade + self.frame["noise"], {})]:
            with self.subTest(more=more):
                booster, inputs = train(self.frame.assign(y=y), **more)[0].to_xgboost(self.frame)
                explanation = shap.TreeExplainer(booster)(inputs[:200])
                margins = booster.predict(xgboost.DMatrix(inputs[:200]), output_margin=True)
                self.assertGreater(margins.std(), 0.05)
                numpy.testing.assert_allclose(explanation.values.sum(axis=1) + explanation.base_values, margins, atol=1e-3)

    def test_long_lists_of_values_are_stored_once_for_each_level(self):
        draw = numpy.random.default_rng(3)
        codes = draw.integers(0, 200, (3, 4000))
        frame = pandas.DataFrame({f"k{at}": [f"v{code}" for code in own] for at, own in enumerate(codes)})
        model, _ = train(frame.assign(y=(codes % 2).sum(axis=0) + draw.logistic(size=4000) > 1.5), depth=5, keep_all=True)
        file = json.loads((model.run.folder / "xgboost.json").read_bytes())
        self.assertLessEqual(max(len(tree["categories"]) for tree in file["learner"]["gradient_booster"]["model"]["trees"]), 5 * 200)
        numpy.testing.assert_allclose(by_the_guide(model, frame)[1], model.predict_proba(frame)[:, 1], atol=1e-5)

    def test_covers_count_missing_cells(self):
        draw = numpy.random.default_rng(4)
        is_missing = draw.random(6000) < 0.4
        frame = pandas.DataFrame({"lab": numpy.where(is_missing, numpy.nan, draw.normal(size=6000)), "x": draw.normal(size=6000)})
        y = 3.0 * is_missing + draw.logistic(size=6000) > 1.5
        for epsilon in (8, None):
            model, _ = train(frame.assign(y=y), epsilon=epsilon, rounds=40)
            booster, inputs = model.to_xgboost(frame)
            contributions = booster.predict(xgboost.DMatrix(inputs), pred_contribs=True)
            margins = contributions.sum(axis=1)
            self.assertLess(abs(contributions[0, -1] - margins.mean()), 0.1 * margins.std())
            self.assertGreater(model.run.model.importances()["lab"], 0.7)

    def test_a_network_is_refused(self):
        with tempfile.TemporaryDirectory() as out, self.assertRaisesRegex(tributary.SimulationError, "only trees"):
            train(self.frame, family="mlp", rounds=2, out=out, trainer="reference")[0].to_xgboost(self.frame)


if __name__ == "__main__":
    unittest.main()
