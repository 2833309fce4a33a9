"""Checks the estimators with scikit-learn's own tools: ``python test_estimators.py``.

Runs the Rust executable that is installed with the package, or the one that ``TRIBUTARY_SIMULATE`` names.
"""

import os
import pickle
import subprocess
import sys
import unittest
import warnings

import numpy
import pandas
import polars
import pyarrow
import tributary
from sklearn.base import clone
from sklearn.metrics import roc_auc_score
from sklearn.model_selection import cross_val_score
from sklearn.pipeline import make_pipeline
from sklearn.preprocessing import StandardScaler
from sklearn.utils.estimator_checks import (
    check_dataframe_column_names_consistency,
    check_estimator,
)
from tributary import FederatedClassifier, FederatedRegressor


def patients(rows=1500):
    draw = numpy.random.default_rng(7)
    frame = pandas.DataFrame(
        {
            "id": draw.permutation(rows),
            "age": numpy.where(draw.random(rows) < 0.05, numpy.nan, draw.normal(55, 15, rows)),
            "ward": pandas.Categorical(draw.integers(1, 5, rows)),
            "constant": 1.0,
        }
    )
    risk = (frame["age"].fillna(55) - 55) / 6 + 2 * (frame["ward"] == 3)
    return frame, risk.to_numpy(), numpy.where(risk + draw.logistic(size=rows) > 2, "died", "survived")


class Estimators(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.X, cls.risk, cls.y = patients()
        cls.model = FederatedClassifier(epsilon=None, rounds=30).fit(cls.X, cls.y)
        cls.expected = cls.model.predict_proba(cls.X)

    def setUp(self):
        context = warnings.catch_warnings()
        context.__enter__()
        self.addCleanup(context.__exit__, None, None, None)
        warnings.simplefilter("ignore", tributary.TributaryWarning)

    def test_xgboosts_names_set_the_depth_and_the_rounds(self):
        model = clone(FederatedClassifier(epsilon=None, n_estimators=30)).fit(self.X, self.y)
        numpy.testing.assert_array_equal(model.predict_proba(self.X), self.expected)
        model.set_params(max_depth=2, n_estimators=5).fit(self.X, self.y)
        self.assertEqual(model.model_.description["model"]["depth"], 2)
        with self.assertRaisesRegex(TypeError, "same setting"):
            model.set_params(rounds=5).fit(self.X, self.y)

    def test_an_unknown_name_gets_advice(self):
        with self.assertRaisesRegex(TypeError, "FederatedClassifier .* 'scale_pos_weight': the closest is class_weight"):
            FederatedClassifier(scale_pos_weight=3)
        with self.assertRaisesRegex(TypeError, "'hidden_layer_sizes': use settings={'model.hidden'"):
            FederatedRegressor(hidden_layer_sizes=[8])

    def test_a_clamped_target_is_a_warning(self):
        costs = numpy.random.default_rng(1).lognormal(4, 1.3, len(self.X))
        costs[9] = 40_000
        with self.assertWarnsRegex(tributary.TributaryWarning, "heavy tail"):
            FederatedRegressor(epsilon=1, rounds=5).fit(self.X, costs)

    def test_the_category_none_is_not_a_missing_value(self):
        insurance = numpy.random.default_rng(2).choice(numpy.array(["private", "None", "NA", None]), 600)
        for dtype in ("category", object):
            with self.subTest(dtype):
                X = pandas.DataFrame({"insurance": insurance, "age": numpy.arange(600) % 70}).astype({"insurance": dtype})
                y = X["insurance"].isin(["None", "NA"])
                model = FederatedClassifier(epsilon=None, rounds=20).fit(X, y)
                self.assertEqual(model.predict(X).tolist(), y.tolist())

    def test_classes_are_sorted_and_keep_their_type(self):
        self.assertEqual(self.model.classes_.tolist(), ["died", "survived"])
        self.assertGreater(roc_auc_score(self.y, self.expected[:, 1]), 0.85)
        grades = numpy.digitize(self.risk, [-1, 2])
        for labels in (numpy.array([10, 9, -1], "int8")[grades], numpy.array(["NA", " na", ""])[grades], grades > 0):
            model = clone(self.model).fit(self.X, labels)
            predicted = model.predict(self.X)
            self.assertEqual((model.classes_.tolist(), predicted.dtype), (sorted(set(labels.tolist())), labels.dtype))
            self.assertGreater((predicted == labels).mean(), 0.85)

    def test_all_rows_and_columns_are_used(self):
        self.assertEqual(self.model.feature_names_in_.tolist(), list(self.X))
        self.assertIn('kind = "category", column = "ward"', self.model.job_)
        identifier, age, ward, constant = self.model.feature_importances_
        self.assertTrue(age > ward > identifier >= constant == 0, self.model.feature_importances_)
        self.assertAlmostEqual(self.model.feature_importances_.sum(), 1)

    def test_other_frames_and_arrays_give_the_same_model(self):
        numbers = self.X.astype(float).set_axis(["x0", "x1", "x2", "x3"], axis=1)
        expected = clone(self.model).fit(numbers, self.y).predict_proba(numbers)
        for X in (polars.from_pandas(numbers), pyarrow.table(numbers), numbers.to_dict("list"), numbers.to_numpy()):
            with self.subTest(type(X)):
                model = clone(self.model).fit(X, polars.Series(self.y))
                numpy.testing.assert_array_equal(model.predict_proba(X), expected)
        with self.assertRaisesRegex(ValueError, "feature names should match"):
            self.model.predict(polars.from_pandas(numbers[numbers.columns[::-1]]))

    def test_a_pickle_predicts_in_another_process(self):
        code = "import pickle, sys; m, X = pickle.load(sys.stdin.buffer); pickle.dump(m.predict_proba(X), sys.stdout.buffer)"
        done = subprocess.run([sys.executable, "-c", code], input=pickle.dumps((self.model, self.X)), capture_output=True, check=True)
        numpy.testing.assert_array_equal(pickle.loads(done.stdout), self.expected)

    def test_the_seed_decides_the_noise_which_protects_nobody(self):
        with self.assertWarnsRegex(tributary.SimulatedPrivacyWarning, "protects nobody"):
            models = [FederatedClassifier(epsilon=4, rounds=10, random_state=seed).fit(self.X, self.y) for seed in (1, 1, 2)]
        first, again, other = (model.predict_proba(self.X).tolist() for model in models)
        self.assertEqual(first, again)
        self.assertNotEqual(first, other)

    def test_sites_and_persons_reach_the_job_through_a_pipeline(self):
        site, person = numpy.array(["north", "east", "south"])[self.X.index % 3], self.X.index // 2
        pipeline = make_pipeline(StandardScaler(), FederatedClassifier(epsilon=8, rounds=5))
        pipeline.fit(self.X, self.y, federatedclassifier__site=site, federatedclassifier__person=person)
        for line in ('agencies = ["east", "north", "south"]', 'mode = "person"', "rounds = 5"):
            self.assertIn(line, pipeline[-1].job_)
        self.assertFalse({"site", "person"} & set(pipeline[-1].model_.columns))
        self.assertRaisesRegex(ValueError, "site has 2 values", pipeline[-1].fit, self.X, self.y, site=[1, 2])

    def test_a_site_that_the_model_harms_is_a_warning(self):
        draw = numpy.random.default_rng(1)
        site, x = draw.choice(["north", "south", "harbour"], 2000, p=[0.6, 0.25, 0.15]), draw.normal(size=(2000, 1))
        y = numpy.where(site == "harbour", -1.5, 1.5) * x[:, 0] + draw.logistic(size=2000)
        for estimator, target in [(FederatedClassifier, y > 0), (FederatedRegressor, y)]:
            with self.assertWarnsRegex(tributary.TributaryWarning, r"harms harbour \([^)]*\)[;.].* that column in X"):
                estimator(epsilon=None, rounds=20).fit(x, target, site=site)

    def test_a_date_column_is_a_feature(self):
        draw = numpy.random.default_rng(3)
        days = pandas.Timestamp("2020-01-01") + pandas.to_timedelta(draw.integers(0, 730, 1000), "D")
        X = pandas.DataFrame({"admitted": days, "noise": draw.normal(size=1000)})
        y = X["admitted"].dt.day_of_week >= 5
        model = FederatedClassifier(epsilon=None, rounds=20).fit(X, y)
        self.assertEqual(model.model_.columns, ["admitted", "noise"])
        self.assertGreater(model.score(X, y), 0.99)
        self.assertGreater(model.feature_importances_[0], 0.9)

    def test_a_regressor_is_cross_validated(self):
        pipeline = make_pipeline(StandardScaler(), FederatedRegressor(epsilon=None, rounds=60))
        self.assertGreater(cross_val_score(pipeline, self.X, self.risk, cv=2).min(), 0.8)


class Conformance(unittest.TestCase):
    maxDiff = None

    def check(self, estimator):
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            results = check_estimator(estimator, on_fail=None)
            check_dataframe_column_names_consistency(type(estimator).__name__, estimator)
        self.assertGreater(len(results), 40)
        self.assertEqual({each["check_name"]: each["exception"] for each in results if each["status"] == "failed"}, {})

    def test_every_check_passes(self):
        for estimator in (FederatedClassifier, FederatedRegressor):
            with self.subTest(estimator):
                self.check(estimator(epsilon=None, rounds=30))
                if os.environ.get("TRIBUTARY_ALL"):
                    self.check(estimator())


if __name__ == "__main__":
    unittest.main()
