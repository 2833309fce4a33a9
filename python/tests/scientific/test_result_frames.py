"""Checks that results have the index of their table and the types of its labels: ``python test_result_frames.py``.

Takes the same program as ``test_run.py``.
"""

from __future__ import annotations

import contextlib
import dataclasses
import importlib.util
import io
import pickle
import shutil
import tempfile
import unittest
import warnings
from pathlib import Path

import numpy
import pandas
import pyarrow
import tributary
from pandas.testing import assert_frame_equal, assert_index_equal
from tributary._models.labels import find_labels
from tributary.federation.trained import TrainedModel

QUICK = {"epsilon": 8, "rounds": 8, "progress": False, "no_comparisons": True}
DTYPES = {"died": "bool", "code": "int64", "flag": "int8", "known": "bool", "grade": "int64", "dose": "float64", "ward": "int64"}
TARGETS = [*DTYPES, "zip", "word", "tags"]


def reports(rows=450):
    """Reports whose texts determine a target of each type."""
    chance = numpy.random.default_rng(3)
    part, died, gaps = chance.integers(0, 3, rows), chance.random(rows) < 0.4, chance.random(rows) < 0.1
    return pandas.DataFrame({
        "story": [f"hurt his {['knee', 'hand', 'eye'][at]} and {'died' if dead else 'recovered'}" for at, dead in zip(part, died)],
        "died": died,
        "code": numpy.array([810, -1, 7])[part],
        "flag": died.astype("int8"),
        "known": pandas.Series(died, dtype="boolean").mask(gaps),
        "grade": pandas.Series(part, dtype="Int64").mask(gaps),
        "dose": pandas.Series(part * 1.0).mask(gaps),
        "ward": pandas.Categorical(numpy.array([30, 10, 20])[part]),
        "zip": numpy.array(["007", "7", "08"])[part],
        "word": numpy.where(died, "True", "False"),
        "tags": [[int(at) + 1, *[99] * int(dead)] for at, dead in zip(part, died)],
    })


class Quiet(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        stack = contextlib.ExitStack()
        cls.addClassCleanup(stack.close)
        cls.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(contextlib.redirect_stdout(io.StringIO()))
        stack.enter_context(contextlib.redirect_stderr(io.StringIO()))
        stack.enter_context(warnings.catch_warnings())
        warnings.simplefilter("ignore", tributary.TributaryWarning)
        cls.table = reports()
        cls.shuffled = cls.table.sample(40, random_state=1)


class SeveralTargets(Quiet):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.model = tributary.fit(cls.table, TARGETS, text="story", multilabel="tags", **QUICK)
        cls.saved = cls.model.save(cls.folder / "saved")
        cls.table.to_csv(cls.folder / "reports.csv", index=False)

    def check_labels(self, model, **other_dtypes):
        answers, coded = model.predict(self.shuffled), model.code(self.shuffled, top=1)
        self.assertEqual(answers[list(DTYPES)].dtypes.astype(str).to_dict(), DTYPES | other_dtypes)
        for name in TARGETS:
            truth = self.shuffled[name].dropna()
            self.assertEqual(answers.loc[truth.index, name].tolist(), truth.tolist(), name)
            if name != "tags":
                self.assertEqual(coded.loc[truth.index, f"{name}.code"].tolist(), truth.tolist(), name)
        self.assertEqual(coded["tags.code"].tolist(), [";".join(map(str, tags)) for tags in self.shuffled["tags"]])
        self.assertLessEqual(set(coded["tags.code_1"]), {1, 2, 3, 99})

    def test_every_kind_of_index_is_kept(self):
        rows = self.shuffled[:6]
        tables = {
            "shuffled": rows,
            "filtered": self.table[self.table["died"]],
            "duplicated": rows.set_axis([3, 3, 1, 1, 0, 3]),
            "strings": rows.set_axis(pandas.Index(list("fedcba"), name="case")),
            "levels": rows.set_index(["zip", "code"]),
            "empty": rows[:0],
        }
        for kind, table in tables.items():
            for form in (table, table["story"], {"story": table["story"]}):
                for verb in (self.model.predict, self.model.predict_proba, self.model.code):
                    with self.subTest(kind, form=type(form).__name__, verb=verb.__name__):
                        assert_index_equal(verb(form).index, table.index)
            self.assertTrue(table.assign(answer=self.model.predict(table)["died"]).eval("answer == died").all())

    def test_models_from_files_keep_the_index_and_have_texts(self):
        loaded, trained = tributary.load_model(self.saved), TrainedModel("job", self.saved)
        for verb in (loaded.predict, loaded.predict_proba, self.model.run.model.predict, trained.predict_proba):
            assert_frame_equal(verb(self.shuffled), self.model.predict_proba(self.shuffled))
        for answers in (loaded.code(self.shuffled)["died.code"], trained.predict(self.shuffled)["died"]):
            self.assertTrue((answers == self.shuffled["word"]).all())

    def test_rows_without_an_index_are_numbered(self):
        rows = self.shuffled[["story"]]
        rows.to_csv(self.folder / "new.csv", index=False)
        forms = [self.folder / "new.csv", rows.to_dict("list"), rows.to_dict("records"), rows["story"].to_numpy(), list(rows["story"])]
        forms.append(pyarrow.table(rows.to_dict("list")))
        if importlib.util.find_spec("polars"):
            frame = importlib.import_module("polars").DataFrame(rows.to_dict("list"))
            forms += [frame, frame.lazy(), frame["story"]]
        expected = self.model.predict(rows).reset_index(drop=True)
        for form in forms:
            with self.subTest(type(form).__name__):
                assert_frame_equal(self.model.predict(form), expected)

    def test_skipped_rows_are_not_given_the_index_of_others(self):
        rows = self.shuffled[:3].assign(unit=["a", "Total", "b"])
        with self.assertWarnsRegex(tributary.TributaryWarning, "the result has 2 rows and the table has 3"):
            self.model.predict(rows, skip_rows="unit=Total")

    def test_labels_keep_their_types_in_a_pickle(self):
        self.check_labels(self.model)
        self.check_labels(pickle.loads(pickle.dumps(self.model)))

    def test_a_pickle_of_an_earlier_release_has_texts(self):
        earlier = dataclasses.replace(self.model)
        del vars(earlier)["_typed_labels"]
        self.assertTrue((pickle.loads(pickle.dumps(earlier)).predict(self.shuffled)["died"] == self.shuffled["word"]).all())

    def test_an_empty_table_gives_the_same_types(self):
        assert_frame_equal(self.model.predict(self.shuffled[:0]), self.model.predict(self.shuffled)[:0])

    def test_a_row_without_a_prediction_makes_the_types_nullable(self):
        outputs = self.model.predict_proba(self.shuffled[:2])
        outputs.iloc[1] = numpy.nan
        answers = pandas.DataFrame(tributary._models.targets.answers(self.model.description, outputs, self.model._labels()))
        self.assertEqual(answers.dtypes[["died", "code", "flag", "dose"]].astype(str).tolist(), ["boolean", "Int64", "Int8", "float64"])
        self.assertEqual(answers.isna().to_numpy().tolist(), [[False] * len(TARGETS), [True] * len(TARGETS)])

    def test_codes_keep_their_types_under_distinct_names(self):
        coded = self.model.code(self.shuffled.assign(**{"died.code": "x"}), id="died.code")
        self.assertTrue((coded["predicted.died.code"] == self.shuffled["died"]).all())

    def test_later_models_take_the_types_of_their_table_or_else_of_their_base(self):
        for base, data in [(tributary.load_model(self.saved), self.table), (self.model, self.folder / "reports.csv")]:
            with self.subTest(type(base).__name__):
                self.check_labels(base.train_further(data, **QUICK))
                adapted = base.adapt(data, alone=False, progress=False)
                pickled = pickle.dumps(adapted)
                shutil.rmtree(adapted.folder)
                self.check_labels(pickle.loads(pickled))

    def test_tune_keeps_the_types(self):
        self.check_labels(tributary.tune(self.table, self.saved, **QUICK), flag="int64")


class OneTarget(Quiet):
    def test_an_adapted_model_keeps_the_types(self):
        table = self.table[["story", "code", "died"]]
        shared = tributary.fit(table[["story", "code"]], "code", text="story", **QUICK)
        adapted = shared.adapt(table.replace({"code": {7: 999}}), alone=False, progress=False)
        self.assertEqual(sorted(adapted.classes_.tolist()), [-1, 7, 810, 999])
        self.assertEqual(adapted.score(table[table["code"] != 7]), 1)
        answers = shared.adapt(table, target="died=True", alone=False, progress=False).predict(self.shuffled)
        assert_frame_equal(answers, self.shuffled[["code", "died"]])
        assert_index_equal(shared.code(self.shuffled["story"]).index, self.shuffled.index)

    @unittest.skipUnless(importlib.util.find_spec("xgboost") and importlib.util.find_spec("sklearn"), "needs xgboost and scikit-learn")
    def test_the_inputs_of_a_booster_have_the_index(self):
        from tributary.estimators import FederatedClassifier

        estimator = FederatedClassifier(epsilon=None, family="trees", rounds=2).fit(self.table[["code"]], self.table["died"])
        for model, rows in [(estimator, self.shuffled[["code"]]), (estimator.model_, self.shuffled["code"])]:
            inputs = model.to_xgboost(rows)[1]
            assert_index_equal(inputs.index, self.shuffled.index)
            self.assertEqual(inputs["code"].tolist(), self.shuffled["code"].tolist())


class Spellings(unittest.TestCase):
    def test_texts_become_the_values_of_the_table(self):
        cases = [
            ({"classes": ["0810", "0007", "X9"]}, [810], [810, 7, "X9"]),
            ({"classes": ["1.0", "2.0"]}, [1, None], [1, 2]),
            ({"classes": ["1", "2", "1.1250"]}, [1.0, 1.125, numpy.nan], [1.0, 2.0, 1.125]),
            ({"classes": ["9007199254740993", "5"]}, [5], [9007199254740993, 5]),
            ({"classes": ["007", "7", "a"]}, ["007", "a "], ["007", "7", "a "]),
            ({"classes": ["(1, 5)", "(1,)"]}, [(1, 5), (1,)], [(1, 5), (1,)]),
            ({"classes": ["north", "south"]}, [1, 2], ["north", "south"]),
            ({"negative": "false", "positive": "true"}, [True], [False, True]),
            ({"negative": "no", "positive": "yes"}, [0, 1], [0, 1]),
            ({"positive": "False"}, [True, False], [True, False]),
            ({"positive": "2"}, [0, 1, 2], ["not 2", 2]),
            ({"codes": ["1", "02"]}, [numpy.array([1, 2]), None, []], [1, 2]),
            ({"codes": ["1", "2"]}, ["1;2", "1"], ["1", "2"]),
        ]
        for target, cells, expected in cases:
            with self.subTest(target):
                labels = find_labels({"data": {"label": {"targets": [{"column": "y", **target}]}}}, [{"Y": cells}])
                self.assertEqual(repr(labels["y"].tolist()), repr(expected))


if __name__ == "__main__":
    unittest.main()
