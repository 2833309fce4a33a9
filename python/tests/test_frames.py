"""Checks that `fit` and its models take the tables of other libraries: ``python test_frames.py``.

Runs the program that is installed with the package, or the one that ``TRIBUTARY_SIMULATE`` names.
"""

import contextlib
import datetime
import io
import subprocess
import sys
import tempfile
import unittest
import warnings
from pathlib import Path

import numpy
import pandas
import polars
import pyarrow
import tributary
from pyarrow import parquet
from tributary import _frames


def stays(rows=600):
    draw = numpy.random.default_rng(4)
    age, ward = draw.integers(20, 90, rows), draw.choice(["heart", 'lung, "east"', "skin"], rows)
    back = (age - 55) / 10 + 2 * (ward == "heart") + draw.logistic(size=rows) > 1
    return {"age": age.tolist(), "ward": ward.tolist(), "back": (back * 1).tolist()}


def fit(table, target="back", **more):
    with contextlib.redirect_stderr(io.StringIO()), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return tributary.fit(table, target, epsilon=None, rounds=5, progress=False, no_comparisons=True, **more)


def features(model):
    return {feature["column"]: feature for feature in model.run.model.description["data"]["features"]}


def written(table):
    with tempfile.TemporaryDirectory() as folder:
        return _frames.write_csv(Path(folder, "t.csv"), _frames.columns_of(table)).read_text("utf-8")


class Tables(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.columns = stays()
        cls.frame = pandas.DataFrame(cls.columns)
        cls.model = fit(cls.frame)
        cls.expected = cls.model.predict_proba(cls.frame)

    def test_every_kind_of_table_gives_the_same_model(self):
        self.assertGreater(self.expected[:, 1].std(), 0.01)
        tables = [self.columns, polars.DataFrame(self.columns).lazy(), pyarrow.table(self.columns)]
        for table in [*tables, self.frame.to_dict("records"), self.frame.to_records(index=False)]:
            with self.subTest(type(table)):
                model = fit(table)
                self.assertEqual(model.classes_.tolist(), [0, 1])
                numpy.testing.assert_array_equal(model.predict_proba(table), self.expected)

    def test_the_target_may_be_values_a_position_an_index_or_in_other_capitals(self):
        array, levels = self.frame.to_numpy(), self.frame.set_axis([("a", "age"), ("a", "ward"), ("b", "back")], axis=1)
        levels.columns = pandas.MultiIndex.from_tuples(levels.columns)
        for table, target, new in [
            (self.frame.drop(columns="back"), self.frame["back"], array[:, :2]),
            (self.frame, self.frame["back"], self.frame),
            (array[:, :2], array[:, 2:].astype(int), array[:, :2]),
            (array[:, [2, 0, 1]], 0, array[:, :2]),
            (self.frame.set_index("back"), "BACK", self.frame),
            (levels, ("b", "back"), levels),
        ]:
            with self.subTest(target=type(target), table=type(table)):
                model = fit(table, target)
                self.assertEqual(model.classes_.tolist(), [0, 1])
                # Different column names give a different job, which rounds its sums differently.
                self.assertEqual(len(model.run.model.columns), 2)
                self.assertGreater(numpy.corrcoef(model.predict_proba(new)[:, 1], self.expected[:, 1])[0, 1], 0.9)

    def test_labels_keep_the_type_that_the_frame_has(self):
        for given, kept in [("Int8", "int8"), ("float32", "float32"), ("boolean", "bool"), ("str", "<U1")]:
            self.assertEqual(fit(self.frame.astype({"back": given})).classes_.dtype, kept)

    def test_rows_without_any_value_are_predicted_in_their_place(self):
        rows = {"age": [None, 25, None, 85, None], "ward": [None, "skin", None, "heart", None]}
        with tempfile.TemporaryDirectory() as folder:
            parquet.write_table(pyarrow.table(rows), Path(folder, "t.parquet"))
            polars.DataFrame(rows).write_csv(Path(folder, "t.csv"))
            pandas.DataFrame(rows).to_json(Path(folder, "t.jsonl"), orient="records", lines=True)
            found = []
            for table in [rows, pandas.DataFrame(rows), polars.DataFrame(rows), *Path(folder).iterdir()]:
                with self.assertWarnsRegex(tributary.TributaryWarning, "empty in 3 of the rows"):
                    found.append(self.model.predict_proba(table)[:, 1].tolist())
        self.assertEqual(found, [found[0]] * 6)
        self.assertEqual(found[0][1::2], self.model.predict_proba({"age": [25, 85], "ward": ["skin", "heart"]})[:, 1].tolist())

    def test_categoricals_stay_categories_and_durations_become_days(self):
        code = [age // 10 for age in self.columns["age"]]
        stay = [datetime.timedelta(hours=12 * (age % 9)) for age in self.columns["age"]]
        columns = {"code": code, "stay": stay, "back": self.columns["back"]}
        for table in [
            pandas.DataFrame(columns).astype({"code": "category"}),
            polars.DataFrame(columns).with_columns(polars.col("code").cast(polars.String).cast(polars.Categorical)),
            pyarrow.table({**columns, "code": pyarrow.array(code).dictionary_encode()}),
        ]:
            with self.subTest(type(table)):
                found = features(fit(table))
                self.assertEqual(found["code"]["values"], list("2345678"))
                self.assertEqual((found["stay"]["min"], found["stay"]["max"]), (0, 4))

    def test_a_number_is_never_written_like_grouped_thousands(self):
        numbers = [1.234, -12.345, 0.125, 1234.567, 1.234e-05]
        for values in [numbers, numpy.array(numbers)]:
            self.assertEqual(_frames.Column("x", values).texts(), ["1.2340", "-12.3450", "0.125", "1234.567", "1.2340e-05"])
        self.assertEqual(_frames.Column("x", ["1.234"]).texts(), ["1.234"])

    def test_every_collection_of_codes_is_written_whole(self):
        for cell, text in [
            (numpy.array(["I10", "E11.9"]), "['I10', 'E11.9']"),
            (numpy.array([], dtype=str), "[]"),
            (numpy.array([123456789]), "[123456789]"),
            ([numpy.str_("a"), pandas.NA, "b\xa0\\"], "['a', None, \"b\xa0\\\\\"]"),
            (("a",), "('a',)"),
            ((numpy.int64(1), 25), "(1, 25)"),
            ((1, 2, 3), "[1, 2, 3]"),
            ((), "()"),
            ({"b", "c", "a"}, "{'a', 'b', 'c'}"),
            (frozenset(), "{}"),
        ]:
            self.assertEqual(_frames.cell_text(cell), text)
        self.assertNotIn("...", _frames.cell_text(numpy.arange(2000).astype(str)))

    def test_lists_of_codes_are_inputs_and_targets(self):
        codes = [[["I10", "E11.9"], ["E11.9"], ["J45", "I10"], []][age % 4] for age in self.columns["age"]]
        labels = [[[123456789, 7], [7], [], [123456788]][age % 4] for age in self.columns["age"]]
        lists = {"codes": codes, "back": labels}
        joined = pandas.DataFrame({"codes": [";".join(cell) for cell in codes], "back": [";".join(map(str, cell)) or "none" for cell in labels]})
        sets = pandas.DataFrame({name: list(map(frozenset, cells)) for name, cells in lists.items()})
        for table in [pyarrow.table(lists), polars.DataFrame(lists), pyarrow.table(lists).to_pandas(), sets, joined, joined.astype("category")]:
            with self.subTest(type(table)):
                data = fit(table).description["data"]
                self.assertEqual([feature["kind"] for feature in data["features"]], ["words"])
                self.assertEqual(data["label"]["targets"][0]["codes"], ["123456788", "123456789", "7"])

    def test_flags_need_their_format(self):
        table = {"age": self.columns["age"], "back": [[age % 2, int(age > 50), int(age % 3 == 0)] for age in self.columns["age"]]}
        with self.assertRaisesRegex(tributary.SimulationError, "list_format={'back': 'flags'}"):
            fit(table)
        model = fit(table, list_format={"back": "flags"})
        self.assertEqual(model.description["data"]["label"]["targets"][0]["codes"], ["1", "2", "3"])

    def test_categories_keep_their_order_and_texts_stay_texts(self):
        levels = ["severe", "None", "NA", "mild"]
        pain = [[*levels, None][age % 5] for age in self.columns["age"]]
        codes = [["345.10", "345.1", "10001"][age % 3] for age in self.columns["age"]]
        columns = {"pain": pain, "words": pain, "code": codes, "back": [int(each == "None") for each in pain]}
        columns["age"] = ["85+" if age >= 85 else str(age) for age in self.columns["age"]]
        ordered = pandas.DataFrame(columns).astype({"pain": pandas.CategoricalDtype(levels, ordered=True)})
        for table in [ordered, polars.DataFrame(columns).cast({"pain": polars.Enum(levels)}), pyarrow.table(ordered)]:
            with self.subTest(type(table)):
                model = fit(table, keep=["pain", "words"])
                found = features(model)
                self.assertEqual(found["pain"]["values"], levels)
                self.assertEqual(sorted(found["words"]["values"]), sorted(levels))
                self.assertEqual(sorted(found["code"]["values"]), ["10001", "345.1", "345.10"])
                self.assertEqual(found["age"]["kind"], "numeric")
                self.assertIn('bounds_from = "table"', model.job.read_text("utf-8"))
                self.assertEqual(model.predict(table).tolist(), columns["back"])
        self.assertIn("number=['code']", [each["option"] for each in model.decisions if each["warning"]])
        self.assertEqual(features(fit(ordered, number=["code"]))["code"]["kind"], "numeric")

    def test_a_total_row_can_be_skipped(self):
        total = {"age": sum(self.columns["age"]), "ward": "Total", "back": sum(self.columns["back"])}
        frame = pandas.DataFrame({name: [*cells, total[name]] for name, cells in self.columns.items()})
        for table in [frame, frame.astype({"ward": "category"})]:
            for rule in ["ward=Total", "totals"]:
                self.assertEqual(features(fit(table, skip_rows=rule)), features(fit(self.columns)))
        levels = ["None", "Mild", "Severe"]
        frame["pain"] = pandas.Categorical([levels[age % 3] for age in frame["age"]], levels, ordered=True)
        self.assertEqual(features(fit(frame, skip_rows="ward=Total", keep=["pain"]))["pain"]["values"], levels)

    def test_a_column_of_arrays_is_read_as_vectors(self):
        # numpy would print only six of so many numbers.
        vectors = numpy.random.default_rng(4).normal(size=(100, 1001)).astype("float32")
        labels = [0, 1] * 50
        vectors[:, :500] += numpy.where(labels, 3, -3)[:, None]
        cells = [None, vectors[1][:9], *vectors[2:]]
        frame = pandas.DataFrame({"embedding": cells, "back": labels})
        with tempfile.TemporaryDirectory() as folder:
            frame.to_parquet(Path(folder, "t.parquet"))
            model, from_file = fit(frame), fit(Path(folder, "t.parquet"))
            self.assertEqual(features(model), features(from_file))
        for account in (model.row_account, from_file.row_account):
            self.assertEqual({entry["reason"] for entry in account["left_out"]}, {"missing", "invalid"})
        self.assertEqual(model.predict(vectors).tolist(), labels)
        with self.assertWarns(tributary.TributaryWarning) as warned:
            self.assertEqual(model.predict(frame).tolist(), [None, None, *labels[2:]])
            self.assertEqual(model.score(frame), 1)
        self.assertIn("leaves out 2 of 100 rows", str(warned.warnings[-1].message))
        numpy.testing.assert_allclose(model.predict_proba(100 * vectors), from_file.predict_proba(vectors), atol=1e-4)

    def test_cells_are_written_as_they_are_shown(self):
        frame = pandas.DataFrame(
            {
                "single": numpy.array([0.1, numpy.nan], "float32"),
                "whole": pandas.array([2**60 + 1, None], "Int64"),
                "code": pandas.Categorical([7, None]),
                "day": pandas.to_datetime(["2020-01-02", None]),
                "wait": pandas.to_timedelta(["36h", None]),
                "a;b": ['x\n"y"', None],
                "": [True, None],
            }
        )
        header = 'single,whole,code,day,wait,"a;b","Unnamed: 6"\n'
        self.assertEqual(written(frame), header + '0.1,1152921504606846977,7,2020-01-02,1.5,"x\n""y""",True\n,,,,,,\n')
        self.assertEqual(written(pandas.Series([None, 1.5], name="x")), 'x\n""\n1.5\n')

    def test_what_is_no_table_is_refused_with_the_reason(self):
        for table, error, reason in [
            (7, TypeError, "a table must be a file name"),
            ({"age": 30, "ward": "skin"}, TypeError, "'age' must be a one-dimensional"),
            ({"age": [30], "ward": []}, ValueError, "differ in length"),
            (numpy.zeros(2), ValueError, "reshape"),
            (numpy.zeros((2, 5)), ValueError, r"5 columns.*\['age', 'ward'\]"),
        ]:
            with self.subTest(reason), self.assertRaisesRegex(error, reason):
                self.model.predict(table)
        self.assertRaisesRegex(ValueError, "target has 2 values", fit, self.frame, [0, 1])

    def test_the_package_imports_without_other_libraries(self):
        code = (
            "import sys; sys.modules.update(dict.fromkeys(['numpy', 'pandas', 'sklearn'])); from tributary import *;"
            "print(fit.__name__); import tributary; tributary.FederatedClassifier"
        )
        done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
        self.assertEqual(done.stdout, "fit\n")
        self.assertIn("tributary-federated[sklearn]", done.stderr)


if __name__ == "__main__":
    unittest.main()
