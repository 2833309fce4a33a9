"""A time span means the same in a frame and in Parquet files of every unit."""

import tempfile
import unittest
import warnings
from pathlib import Path

import numpy
import pandas
import tributary
from tributary.estimators import FederatedClassifier

UNITS = ("s", "ms", "us", "ns")


class Timedeltas(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(warnings.catch_warnings(action="ignore"))
        random = numpy.random.default_rng(0)
        self.hours = random.integers(0, 240, 600)
        stay = pandas.Series(pandas.to_timedelta(self.hours, "h")).mask(self.hours == 7)
        late = random.random(600) < numpy.where(self.hours > 150, 0.8, 0.1)
        self.frame = pandas.DataFrame({"stay": stay, "x": random.normal(size=600), "y": late.astype(int)})
        self.files = {unit: self.write(self.frame, unit, f"{unit}.parquet") for unit in UNITS}

    def write(self, frame, unit, name):
        frame.astype({"stay": f"timedelta64[{unit}]"}).to_parquet(self.folder / name, index=False)
        return self.folder / name

    def fit(self, table, name, target="y", **options):
        return tributary.fit(table, target, epsilon=None, rounds=10, seed=1, out=self.folder / name, no_comparisons=True, **options)

    def assert_same_for_every_unit(self, predict):
        expected = numpy.asarray(predict(self.frame))
        self.assertGreater(numpy.ptp(expected), 0.1)
        for unit, file in self.files.items():
            numpy.testing.assert_allclose(numpy.asarray(predict(file)), expected, rtol=1e-5, err_msg=unit)

    def test_predictions_do_not_depend_on_the_unit_of_either_table(self):
        (self.folder / "parts").mkdir()
        self.write(self.frame[:300], "s", "parts/0.parquet")
        self.write(self.frame[300:], "ns", "parts/1.parquet")
        for name, table in {"frame": self.frame, "file": self.files["us"], "folder": self.folder / "parts"}.items():
            model = self.fit(table, f"from-{name}")
            expected = model.predict_proba(self.frame)[:, 1]
            self.assertGreater(expected[self.hours > 160].mean(), expected[self.hours < 140].mean() + 0.3, name)
            for unit, file in self.files.items():
                numpy.testing.assert_allclose(model.predict_proba(file)[:, 1], expected, err_msg=f"{name}, {unit}")

    def test_a_card_in_the_stored_unit_keeps_its_meaning(self):
        (self.folder / "s.card.toml").write_text("columns.stay.number = { min = 0, max = 864000 }")
        with self.assertWarnsRegex(tributary.TributaryWarning, "in the unit that each file stores"):
            model = self.fit(self.files["s"], "with-card")
        in_seconds = model.predict_proba(self.frame.assign(stay=self.frame["stay"].dt.total_seconds()))[:, 1]
        numpy.testing.assert_allclose(model.predict_proba(self.files["s"])[:, 1], in_seconds)
        self.assertGreater(in_seconds[self.hours > 160].mean(), in_seconds[self.hours < 140].mean() + 0.3)
        with self.assertRaisesRegex(ValueError, "in the unit of its Parquet file"):
            model.predict_proba(self.frame)

    def test_a_card_in_days_or_with_a_hidden_column_allows_days(self):
        file = self.write(self.frame.assign(wait=self.frame["stay"]), "ms", "other.parquet")
        (self.folder / "other.card.toml").write_text("columns.wait.hidden = true")
        self.assert_same_for_every_unit(self.fit(file, "hidden").predict_proba)
        (self.folder / "other.card.toml").write_text("columns.stay.number = { min = 0, max = 10 }")
        self.assert_same_for_every_unit(self.fit(file, "in-days", timedeltas="days", ignore="wait").predict_proba)

    def test_a_target_is_predicted_in_days_unless_the_stored_unit_is_chosen(self):
        file = self.write(self.frame.dropna(), "s", "complete.parquet")
        for unit, per_hour in {None: 1 / 24, "stored": 3600}.items():
            model = self.fit(file, f"target-{unit}", "stay", kind="number", timedeltas=unit)
            self.assertAlmostEqual(model.predict(file).mean() / per_hour, self.hours.mean(), delta=10)

    def test_the_model_of_an_estimator_reads_days(self):
        estimator = FederatedClassifier(epsilon=None).fit(self.frame[["stay", "x"]], self.frame["y"])
        self.assert_same_for_every_unit(estimator.model_.predict_proba)

    def test_a_categorical_column_of_time_spans_is_read_in_days(self):
        self.frame["stay"] = self.frame["stay"].dt.round("2D")
        self.files = {"ms": self.write(self.frame, "ms", "rounded.parquet")}
        self.assert_same_for_every_unit(self.fit(self.frame.astype({"stay": "category"}), "categorical").predict_proba)

    def write_agencies(self):
        for at, unit in enumerate(UNITS):
            (self.folder / "agencies" / unit).mkdir(parents=True)
            self.write(self.frame[at::4], unit, f"agencies/{unit}/stays.parquet")
        return self.folder / "agencies"

    def test_a_query_does_not_mix_the_units_of_agencies(self):
        folder, sql = self.write_agencies(), "select count(*) from stays where stay > 7.5"
        federation = tributary.local(folder, progress=False)
        with self.assertRaisesRegex(RuntimeError, "in different units"):
            federation.query(sql, epsilon=None)
        with self.assertRaisesRegex(RuntimeError, "in different units"):
            federation.regress("y ~ stay", "stays", epsilon=None)
        self.assertEqual(federation.query("select count(*) from stays where y = 1", epsilon=None).iloc[0, 0], self.frame["y"].sum())
        in_days = tributary.local(folder, progress=False, timedeltas="days")
        self.assertEqual(in_days.query(sql, epsilon=None).iloc[0, 0], (self.hours > 180).sum())

    def test_agencies_with_different_units_are_pooled_in_days(self):
        federation = tributary.local(self.write_agencies(), progress=False)
        federation.jobs_folder = self.folder / "jobs"
        model = federation.fit("stays", "y", epsilon=None, rounds=10).wait()
        self.assert_same_for_every_unit(model.predict_proba)
        risks = numpy.asarray(model.predict_proba(self.frame))[:, 1]
        self.assertGreater(risks[self.hours > 160].mean(), risks[self.hours < 140].mean() + 0.3)

    def test_a_mapping_is_refused_for_a_frame_whose_unit_it_does_not_describe(self):
        model, mapping = self.fit(self.frame, "for-frames"), self.folder / "seconds.toml"
        mapping.write_text('file.timedeltas = "stored"\ncolumns.stay.expr = "stay / 86400"')
        with self.assertRaisesRegex(ValueError, "pass that file's path, or omit mapping"):
            model.predict_proba(self.frame, mapping=mapping)

    def test_a_mapping_must_state_the_unit_for_a_model_in_days(self):
        model, mapping = self.fit(self.frame, "for-mappings"), self.folder / "mapping.toml"
        mapping.write_text("")
        with self.assertRaisesRegex(tributary.SimulationError, 'add timedeltas = "days"'):
            model.predict_proba(self.files["s"], mapping=mapping)
        for text in ('file.timedeltas = "days"', 'file.timedeltas = "stored"\ncolumns.stay.expr = "stay / 86400"'):
            mapping.write_text(text)
            numpy.testing.assert_allclose(model.predict_proba(self.files["s"], mapping=mapping), model.predict_proba(self.frame))
