"""Checks texts, several targets and lists of codes in ``fit`` and ``local(...).fit``: ``python test_coding.py``.

Takes the same program as ``test_run.py``.
"""

from __future__ import annotations

import contextlib
import io
import tempfile
import unittest
import warnings
from pathlib import Path
from typing import Any

import numpy
import pandas
import tributary

PARTS = {810: "knee", 850: "hand", 2210: "eye"}


def reports(rows: int = 450) -> pandas.DataFrame:
    """Reports whose texts name the injured part and whether the worker died."""
    chance = numpy.random.default_rng(3)
    codes, died = chance.choice(list(PARTS), rows), chance.random(rows) < 0.3
    stories = [f"hurt his {PARTS[code]} on day {day}{' and died' * int(dead)}" for day, (code, dead) in enumerate(zip(codes, died))]
    tags = [[PARTS[code], *["fatal"] * int(dead)] for code, dead in zip(codes, died)]
    return pandas.DataFrame({"story": stories, "code": codes, "died": died, "tags": tags})


def fit(table: Any, target: Any, **options: Any) -> tributary.Fitted:
    with contextlib.redirect_stdout(io.StringIO()), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return tributary.fit(table, target, epsilon=8, rounds=8, progress=False, no_comparisons=True, **options)


class Coding(unittest.TestCase):
    def test_titles_give_a_class_that_no_row_has(self) -> None:
        titles = {"0810": "knee", "0850": "hand", "2210": "eye", "0007": "sprained shoulder"}
        model = fit(reports()[["story", "code"]], "code", text="story", codes=titles)
        new = pandas.DataFrame({"story": ["hurt her hand", "sprained shoulder"]})
        self.assertEqual(list(model.predict(new)), [850, 7])
        with self.assertWarnsRegex(tributary.TributaryWarning, "no words in 1 of"):
            coded = model.code(pandas.DataFrame({"story": ["hurt her hand", "N/A"]}, index=["a", "b"]), top=2, review_below=0.3)
        self.assertEqual(coded.loc["a", ["code", "title", "code_1", "review"]].tolist(), [850, "hand", 850, False])
        self.assertEqual(coded.loc["b", ["code", "title_2", "review", "review_reason"]].tolist(), [None, None, True, "blank"])
        self.assertEqual(coded.loc["a", "confidence"], model.predict_proba(new)[0].max())

    def test_an_agency_adapts_the_model_to_its_own_code_and_target(self) -> None:
        table = reports()
        shared = fit(table[["story", "code"]], "code", text="story")
        own = table.assign(code=table["code"].replace(850, 999))
        with contextlib.redirect_stdout(io.StringIO()), tempfile.TemporaryDirectory() as folder:
            adapted = shared.adapt(own[:200], validation=own[200:300], test=own[300:], target=["died"], progress=False)
            new = pandas.DataFrame({"story": ["hurt her hand and died"]})
            answers, loaded = adapted.predict(new), tributary.load_model(adapted.save(folder)).predict(new)
        self.assertTrue(adapted.predict_proba(new).equals(loaded))
        coded = adapted.code(new, review_below={"died": 0.5})
        self.assertEqual(coded.loc[0, ["code.code", "died.code", "died.review"]].tolist(), [999, True, False])
        self.assertNotIn("code.review", coded)
        self.assertEqual(coded.loc[0, "code.confidence"], loaded.loc[0, "code=999"])
        code, died = adapted.scores["tasks"]
        self.assertEqual((code["adapted"], died["adapted"], died["shared"]), (1, 1, None))
        self.assertLess(code["shared"], 0.8)
        self.assertEqual(answers.to_dict("list"), {"code": [999], "died": [True]})

    def test_a_list_of_names_or_a_frame_gives_several_targets(self) -> None:
        table = reports()
        for features, target in [(table.drop(columns="code"), ["died", "tags"]), (table[["story"]], table[["died", "tags"]])]:
            died, tags = fit(features, target, text=["story"]).description["data"]["label"]["targets"]
            self.assertEqual((died["positive"], tags["codes"]), ("True", ["eye", "fatal", "hand", "knee"]))

    def test_a_list_with_a_value_for_each_row_is_one_target(self) -> None:
        table = reports(60)
        labels = ["story" if dead else "code" for dead in table["died"]]
        label = fit(table[["story", "code"]], labels, text="story").description["data"]["label"]
        self.assertEqual({label["positive"], label["negative"]}, {"story", "code"})

    def test_an_agency_may_lack_a_target(self) -> None:
        with tempfile.TemporaryDirectory() as folder, contextlib.redirect_stderr(io.StringIO()) as printed:
            for agency, columns in [("east", ["code"]), ("north", ["died", "code"]), ("west", ["died"])]:
                (Path(folder) / agency).mkdir()
                reports(90)[["story", *columns]].to_csv(Path(folder) / agency / "reports.csv", index=False)
            plan = tributary.local(folder, progress=True).fit("reports", ["code", "died"], text="story", plan=True)
        self.assertIn("The labels of died come from 2 of 3 agencies: north, west.", printed.getvalue())
        self.assertIn('kind = "words"', plan.job_file or "")


if __name__ == "__main__":
    unittest.main()
