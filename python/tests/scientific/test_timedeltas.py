"""A time span means the same in a frame and in Parquet files of every unit."""

import tempfile
import unittest
import warnings
from pathlib import Path

import numpy
import pandas
import tributary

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

    def fit(self, table, name):
        return tributary.fit(table, "y", epsilon=None, rounds=10, seed=1, out=self.folder / name, no_comparisons=True)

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
        model = self.fit(self.files["s"], "with-card")
        in_seconds = model.predict_proba(self.frame.assign(stay=self.frame["stay"].dt.total_seconds()))[:, 1]
        numpy.testing.assert_allclose(model.predict_proba(self.files["s"])[:, 1], in_seconds)
        self.assertGreater(in_seconds[self.hours > 160].mean(), in_seconds[self.hours < 140].mean() + 0.3)
