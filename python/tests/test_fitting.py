"""Checks `tributary.fit`, from a data frame to predictions: ``python test_fitting.py``.

Takes the same program as ``test_run.py``.
"""

import contextlib
import io
import os
import pickle
import shutil
import re
import subprocess
import sys
import tempfile
import unittest
import warnings
from pathlib import Path

import numpy
import pandas

import tributary
from tributary.example import build_tables

#: Quick, and without what a model is compared with.
OPTIONS = {"progress": False, "no_comparisons": True, "trainer": "reference"}


def loans(rows=3000):
    """Loans of four branches, with a column that only somebody has who knows how they ended."""
    chance = numpy.random.default_rng(5)
    income, kind = chance.normal(50, 15, rows).clip(5, 120), chance.choice(["car", "house", "other"], rows)
    bad = chance.random(rows) < 1 / (1 + numpy.exp((income - 45) / 6 + 2.0 * (kind == "house")))
    return pandas.DataFrame(
        {
            "number": numpy.arange(rows),
            "branch": chance.choice(["Nord", "Süd", "Ost & West", "Mitte"], rows),
            "income": income.round(1),
            "kind": kind,
            "written_off": numpy.where(bad, 100, 0),
            "defaulted": bad,
        }
    )


def first_block(page, language):
    """Returns the first code block in this language of a guide for researchers."""
    guide = Path(__file__).resolve().parents[2] / "docs" / page
    return guide.read_text(encoding="utf-8").split(f"```{language}\n")[1].split("```")[0]


class Fitting(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def test_the_guide_prints_the_output_it_shows(self):
        example = first_block("start/first-model.md", "python")
        expected, printed = first_block("start/first-model.md", "text"), io.StringIO()
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.folder)
        for name in ("small-clinics.csv", "later.csv", "today.csv"):
            Path(name).write_text(build_tables()[name], encoding="utf-8")
        with contextlib.redirect_stdout(printed), contextlib.redirect_stderr(printed), warnings.catch_warnings():
            warnings.simplefilter("always", tributary.TributaryWarning)
            warnings.showwarning = lambda message, category, *_: print(f"{category.__name__}: {message}")
            exec(example, {})
        self.assertEqual(re.sub(r"(?m)^(results +)/.*/", r"\1.../", printed.getvalue()), expected)

    def test_columns_with_one_reason_share_a_line_unless_verbose(self):
        frame = loans().assign(**{f"constant{at}": at for at in range(6)})
        for at in range(5):
            frame[f"gap{at}"] = pandas.Series(numpy.arange(len(frame)) % (7 + at) / 3).where(frame["branch"] != frame["branch"].iloc[0])
        for verbose, constants, gaps in ((False, 1, 1), (True, 6, 5)):
            with contextlib.redirect_stderr(io.StringIO()) as printed, warnings.catch_warnings(record=True) as warned:
                warnings.simplefilter("always")
                model = tributary.fit(frame, target="defaulted", site="branch", verbose=verbose, **OPTIONS)
            self.assertEqual(len(re.findall(r'(?m)^Column "constant', printed.getvalue())), constants)
            self.assertEqual(sum("is missing at" in str(each.message) for each in warned), gaps)
            self.assertEqual("\nrisk " in printed.getvalue(), verbose)
            self.assertTrue(printed.getvalue().endswith(f"results    {model.report}\n"))
            self.assertEqual(sum("is missing at" in text for text in model.run.summary["table_warnings"]), 5)

    def test_a_test_table_with_known_persons_or_unknown_sites_is_reported(self):
        frame = loans()
        frame["client"] = [f"c{row // 2}" for row in range(len(frame))]
        test = frame.tail(100).astype({"branch": str})
        test.iloc[:30, test.columns.get_loc("branch")] = "elsewhere"
        with warnings.catch_warnings(record=True) as warned:
            warnings.simplefilter("always")
            tributary.fit(frame.iloc[:-60], target="defaulted", site="branch", person="client", test=test, **OPTIONS)
        said = "\n".join(str(each.message) for each in warned)
        self.assertIn("in 40 of 100 rows, client is a person who also has training rows", said)
        self.assertIn("30 of 100 rows name a site that the training table lacks", said)

    def test_the_example_tables_overwrite_no_other_table(self):
        command = [sys.executable, "-m", "tributary.example", self.folder]
        for _ in range(2):
            subprocess.run(command, check=True, capture_output=True)
        (self.folder / "visits.csv").write_text("mine\n")
        refused = subprocess.run(command, check=False, capture_output=True, text=True)
        self.assertEqual((refused.returncode, (self.folder / "visits.csv").read_text()), (1, "mine\n"))
        self.assertIn("visits.csv exists and is not the example table", refused.stderr)

    def test_a_data_frame_becomes_a_model_with_the_usual_methods(self):
        frame = loans()
        model = tributary.fit(frame, target="defaulted", site="branch", epsilon=4, out=self.folder / "out", **OPTIONS)
        self.assertEqual(model.classes_.tolist(), [False, True])
        chances = model.predict_proba(frame.drop(columns="defaulted"))
        self.assertEqual(chances.shape, (len(frame), 2))
        numpy.testing.assert_allclose(chances.sum(axis=1), 1, atol=1e-6)
        right = (model.predict(frame) == frame["defaulted"]).mean()
        self.assertGreater(right, max(frame["defaulted"].mean(), 1 - frame["defaulted"].mean()) + 0.05)
        job = model.job.read_text(encoding="utf-8")
        for line in ('agencies = ["mitte", "nord", "ost-west", "sued"]', "#   number: ", "#   written_off: "):
            self.assertIn(line, job)
        self.assertTrue(model.report.is_file())
        self.assertLessEqual(model.run.summary["epsilon"], 4)

    def test_files_and_several_classes_do_too(self):
        frame = loans()
        frame.to_csv(self.folder / "loans.csv", index=False)
        model = tributary.fit(self.folder / "loans.csv", "kind", epsilon=None, rounds=3, **OPTIONS)
        self.assertEqual(model.classes_.tolist(), ["car", "house", "other"])
        self.assertEqual(model.predict_proba(frame).shape, (len(frame), 3))
        self.assertLessEqual(set(model.predict(frame)), {"car", "house", "other"})
        self.assertEqual(model.run.summary["training_rounds"], 3)

    def test_counts_are_expected_in_an_exposure(self):
        frame = loans()
        draw = numpy.random.default_rng(3)
        frame["years"] = draw.uniform(0.5, 4, len(frame))
        frame["calls"] = draw.poisson(frame["years"] * numpy.where(frame["defaulted"], 3, 0.5))
        model = tributary.fit(frame, "calls", exposure="years", epsilon=None, rounds=20, **OPTIONS)
        self.assertIsNone(model.classes_)
        self.assertIn("counts = true", model.job.read_text(encoding="utf-8"))
        # Far below the label's bound.
        short, shorter = (model.predict(frame.assign(years=frame["years"] / part)) for part in (4, 8))
        numpy.testing.assert_allclose(short, shorter * 2, rtol=1e-3)

    def test_the_program_says_what_is_wrong(self):
        with self.assertRaisesRegex(tributary.SimulationError, "defaulted"):
            tributary.fit(loans(50), "default", **OPTIONS)

    def told(self, table, target="defaulted", **more):
        """A quick model, what `fit` printed, and its warnings."""
        with contextlib.redirect_stderr(io.StringIO()) as printed, warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            model = tributary.fit(table, target, **{"epsilon": None, "rounds": 5, **OPTIONS, **more})
        return model, printed.getvalue(), "\n".join(str(warning.message) for warning in caught)

    def test_decisions_are_shown_with_the_arguments_that_change_them(self):
        model, printed, warned = self.told(loans(), epsilon=2)
        for text in ("keep=['number']", "keep=['written_off']", "positive='False'", "protects nobody"):
            self.assertIn(text, printed + warned)
        self.assertNotRegex(printed + warned, "note:|--[a-z]")
        self.assertEqual(model.run.model.columns, ["branch", "income", "kind"])
        model, printed, _ = self.told(loans(), keep="written_off", ignore=["branch", "kind"], positive=False)
        self.assertEqual((model.run.model.columns, model.classes_.tolist()), (["income", "written_off"], [True, False]))
        self.assertRegex(printed, r"(?s)\ntest AUC   \d\.\d+ federated\n.*\nprivacy    no differential privacy guarantee\n")

    def test_every_labelled_test_row_is_scored_as_by_scikit_learn(self):
        from sklearn import metrics

        chance = numpy.random.default_rng(2)
        for count in (2, 3):
            codes = chance.integers(count, size=600)
            frame = pandas.DataFrame({"x": (codes + chance.normal(0, 0.4, 600)).round(2), "code": [f"c{code}" for code in codes]})
            frame["site"] = ["a", "b", "c"] * 200
            frame.loc[:59, "code"] = [f"rare{row}" for row in range(60)]
            with self.subTest(classes=count), tempfile.TemporaryDirectory() as folder:
                printed, out = io.StringIO(), Path(folder) / "out"
                with contextlib.redirect_stderr(printed), self.assertWarnsRegex(Warning, "never predicts"):
                    model = tributary.fit(frame, target="code", site="site", epsilon=None, progress=False, out=out)
                run = model.run
                test = pandas.read_csv(run.folder / "data" / "test.csv")
                predicted, scores = model.predict(test), run.summary["classification"]["test"]
                is_right, is_confident = predicted == test["code"], model.predict_proba(test).max(axis=1) >= 0.8
                self.assertEqual((scores["records"], scores["unlisted"]), (120, test["code"].str.startswith("rare").sum()))
                self.assertAlmostEqual(run.summary["test_accuracy"], is_right.mean())
                self.assertAlmostEqual(model.score(test), is_right.mean())
                self.assertAlmostEqual(scores["macro_f1"], metrics.f1_score(test["code"], predicted, average="macro"))
                recall = metrics.recall_score(test["code"], predicted, labels=run.classes["class"], average=None)
                numpy.testing.assert_allclose(run.classes["recall"], recall)
                automatic = run.automation.set_index("confidence").loc[0.8, ["share", "accuracy"]]
                numpy.testing.assert_allclose(automatic, [is_confident.mean(), is_right[is_confident].mean()])
                numpy.testing.assert_allclose(run.gains["accuracy"], is_right.groupby(test["site"]).mean())
                alone = numpy.average(run.gains["accuracy_alone"], weights=run.gains["test_records"])
                self.assertAlmostEqual(run.automation["accuracy_alone"][0], alone)
                self.assertRegex(printed.getvalue(), r"(?m)^On the agencies' own test records, the shared model's \w+ is")

    def test_a_question_names_the_argument_that_answers_it(self):
        frame = loans().assign(status=lambda rows: 1 + rows["defaulted"], days=lambda rows: rows["number"] % 90 + 1)
        frame = frame[["income", "status", "days"]]
        with self.assertRaisesRegex(tributary.SimulationError, "event="):
            self.told(frame, "status", duration="days")
        self.assertEqual(self.told(frame, "status", duration="days", event=2)[0].classes_.tolist(), [1, 2])

    def test_format_options_hold_for_training_and_predictions(self):
        frame = loans()[["income", "defaulted"]]
        frame.loc[::9, "income"] = -99
        frame.to_csv(self.folder / "loans.csv", index=False, sep=":", decimal=",")
        model, _, _ = self.told(self.folder / "loans.csv", missing=-99, delimiter=":", decimal=",")
        self.assertGreaterEqual(model.run.model.description["data"]["features"][0]["min"], 0)
        coded, empty = (model.predict_proba({"income": [cell, 50.0]}).tolist() for cell in (-99, None))
        self.assertEqual(coded, empty)

    def test_settings_reach_job_and_scenario(self):
        frame, settings = loans(), {"partition.agencies": 4, "card": {"limits": "None [known]."}}
        usual, _, _ = self.told(frame)
        model, _, _ = self.told(frame, depth=2, learning_rate=0.5, test_share=0.5, random_state=3, settings=settings)
        self.assertEqual(model.run.model.description["model"]["depth"], 2)
        self.assertEqual(len(pandas.read_csv(model.run.folder / "data" / "test.csv")), 1500)
        self.assertEqual(len(model.run.rounds["survivors"][0]), 4)
        self.assertIn("learning_rate = 0.5", model.job.read_text(encoding="utf-8"))
        self.assertIn("None [known].", (model.run.folder / "model-card.json").read_text(encoding="utf-8"))
        self.assertNotEqual(self.told(frame, seed=3)[0].predict_proba(frame).tolist(), usual.predict_proba(frame).tolist())
        for weights in ({1: 5}, "balanced"):
            weighted, _, _ = self.told(frame, class_weight=weights, rounds=20)
            self.assertGreater(weighted.predict_proba(frame)[:, 1].mean(), frame["defaulted"].mean() + 0.03)
        with self.assertRaisesRegex(tributary.SimulationError, "depht"):
            self.told(frame, settings={"model.depht": 2})
        with self.assertRaisesRegex(tributary.SimulationError, "(?s)depht.*settings="):
            self.told(frame, depht=2)

    def test_the_job_file_is_the_job_that_ran(self):
        for options in ({"epsilon": 2}, {"epsilon": 2, "family": "mlp", "rounds": 7}, {"epsilon": None, "hidden": [4]}):
            with self.subTest(options):
                model, _, _ = self.told(loans(600), **{"rounds": None, **options})
                self.assertRegex(model.job.read_text(), r"(?m)^rounds = \d+$")
                with contextlib.redirect_stderr(io.StringIO()) as told:
                    again = tributary.simulate(model.job.with_name("scenario.toml"), **OPTIONS)
                self.assertEqual(again.summary["job_hash"], model.run.summary["job_hash"])
                self.assertNotIn("learning_rate =", told.getvalue())

    def test_a_harmed_site_is_named_for_every_kind_of_target(self):
        draw = numpy.random.default_rng(1)
        site, x = draw.choice(["north", "south", "harbour"], 3000, p=[0.6, 0.25, 0.15]), draw.normal(size=3000).round(2)
        effect = numpy.where(site == "harbour", -1.5, 1.5) * x
        noisy = effect + draw.logistic(size=3000)
        targets = {
            "AUC": ({"y": noisy > 0}, {}),
            "accuracy": ({"y": numpy.array(["a", "b", "c"])[numpy.digitize(noisy, [-1, 1])]}, {}),
            "R": ({"y": noisy.round(2)}, {}),
            "explained deviance": ({"y": draw.poisson(numpy.exp(effect / 2))}, {"kind": "count"}),
            "concordance": ({"y": draw.random(3000) < 0.8, "days": 1 + draw.exponential(50 / numpy.exp(effect)).round()}, {"duration": "days"}),
        }
        for metric, (columns, options) in targets.items():
            for no_comparisons, reference in [(False, r"against \d\.\d+ alone"), (True, "worse than guessing")]:
                with self.subTest(metric, no_comparisons=no_comparisons):
                    table = {"site": site, "x": x, **columns}
                    model, printed, warned = self.told(table, "y", site="site", rounds=20, no_comparisons=no_comparisons, **options)
                    self.assertRegex(warned, rf"harms harbour \({metric}[^)]*, {reference}\)")
                    self.assertIn("The shared model harms harbour", printed)
                    # The compromise with the harbour may leave other agencies behind their own models too.
                    harmed = model.run.sites.query("is_harmed")["agency"].tolist()
                    self.assertTrue(harmed == ["harbour"] if no_comparisons else "harbour" in harmed, harmed)

    def test_chance_differences_at_small_sites_are_no_harm(self):
        draw = numpy.random.default_rng(2)
        x = draw.normal(size=(3, 3000)).round(2)
        table = {"site": draw.integers(30, size=3000), "a": x[0], "b": x[1], "c": x[2], "y": x[0] / 2 + draw.logistic(size=3000) > 0}
        model, printed, warned = self.told(table, "y", site="site", rounds=20, no_comparisons=False)
        self.assertGreater((model.run.sites["alone"] - model.run.sites["shared"]).max(), 0.05)
        self.assertNotIn("harms", printed + warned)

    def test_a_model_outlives_its_folder(self):
        frame, out = loans(), self.folder / "out"
        frame.loc[::9, "income"] = -99
        expected = self.told(frame, missing=-99)[0].predict_proba(frame)
        first, _, _ = self.told(frame, missing=-99, out=out)
        pickled, job = pickle.dumps(first), first.job.read_bytes()
        self.told(frame.assign(defaulted=~frame["defaulted"]), out=out, rounds=2)
        numpy.testing.assert_array_equal(first.predict_proba(frame), expected)
        self.assertEqual((first.job.read_bytes(), len(first.run.rounds)), (job, first.run.summary["rounds"]))
        shutil.rmtree(out)
        numpy.testing.assert_array_equal(pickle.loads(pickled).predict_proba(frame), expected)
        self.assertTrue(pickle.loads(pickled).report.is_file())

    def test_the_names_of_other_libraries_train_the_same_model(self):
        frame = loans(600)
        ours = tributary.fit(frame, "defaulted", depth=2, rounds=9, test_share=0.3, **OPTIONS)
        theirs = tributary.fit(frame, "defaulted", max_depth=2, n_estimators=9, test_size=0.3, **OPTIONS)
        self.assertEqual(theirs.run.model.description["model"]["depth"], 2)
        self.assertRegex(theirs.job.read_text(), r"(?m)^rounds = 9$")
        numpy.testing.assert_array_equal(ours.predict_proba(frame), theirs.predict_proba(frame))
        with self.assertRaisesRegex(TypeError, "depth and max_depth are the same setting"):
            tributary.fit(frame, "defaulted", depth=2, max_depth=3, **OPTIONS)
        with self.assertRaisesRegex(TypeError, "n_estimators and max_iter are the same setting"):
            tributary.fit(frame, "defaulted", n_estimators=2, max_iter=3, **OPTIONS)
        boosted = tributary.fit(frame, "defaulted", depth=2, num_boost_round=9, test_share=0.3, **OPTIONS)
        numpy.testing.assert_array_equal(ours.predict_proba(frame), boosted.predict_proba(frame))
        network = tributary.fit(frame, "defaulted", hidden_layer_sizes=(4,), max_iter=2, **OPTIONS)
        self.assertEqual(network.run.model.description["model"]["hidden"], [4])

    def test_an_unknown_name_gets_advice_that_works(self):
        frame = loans(600).drop(columns="written_off")
        for name, advice in [("subsample", "sampling_rate"), ("max_bin", "histogram_bins"), ("max_dept", "mean max_depth")]:
            with self.assertRaisesRegex(tributary.SimulationError, f"'{name}': .*{advice}"):
                tributary.fit(frame, "defaulted", **{name: 1}, **OPTIONS)
        tributary.fit(frame, "defaulted", rounds=2, sampling_rate=0.8, settings={"model.histogram_bins": 32}, **OPTIONS)
        columns = {"model.method": "greedy", "model.candidates": 2}
        model = tributary.fit(frame, "defaulted", rounds=9, epsilon=None, settings=columns, **OPTIONS)
        self.assertEqual(model.feature_names_in_[model.feature_importances_.argmax()], "income")

    def test_a_file_is_scored_by_its_own_target_column(self):
        frame = loans(600).drop(columns="written_off")
        frame["income"] -= 50
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "loans.csv")
            frame.to_csv(file, index=False)
            for target in ["defaulted", "income"]:
                model = tributary.fit(file, target, epsilon=None, rounds=9, **OPTIONS)
                self.assertAlmostEqual(model.score(file), model.score(frame))
                saved = tributary.load_model(model.save(Path(folder, target)))
                self.assertAlmostEqual(saved.score(frame), model.score(frame))
            Path(folder, "config.json").write_text("{}")
            self.assertRaisesRegex(ValueError, "pretrained or merged model", model.save, folder)
            # A built-in transformer's own export has a configuration too.
            Path(folder, target, "config.json").write_text("{}")
            model.save(Path(folder, target))
            frame.assign(income=frame["income"].where(frame.index > 0)).to_csv(file, index=False)
            with self.assertRaisesRegex(ValueError, "missing values"):
                model.score(file)

    def test_markers_for_missing_targets_are_not_scored(self):
        frame = loans(600).drop(columns="written_off")
        marked = frame.assign(income=frame["income"].where(frame.index % 9 > 0, -9))
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "loans.csv")
            marked.to_csv(file, index=False)
            by_option = tributary.fit(file, "income", missing=-9, epsilon=None, rounds=2, **OPTIONS)
            unmarked = tributary.fit(frame, "income", epsilon=None, rounds=2, **OPTIONS)
            card = '[columns.income]\nnumber = { min = 0, max = 200 }\nmissing = ["-9"]\n'
            file.with_name("loans.card.toml").write_text(card)
            by_card = tributary.fit(file, "income", epsilon=None, rounds=2, **OPTIONS)
            file.with_name("loans.card.toml").unlink()
            for model, options in [(by_option, {}), (by_card, {}), (unmarked, {"missing": -9})]:
                for table in [file, marked]:
                    with self.assertRaisesRegex(ValueError, "has missing values"):
                        model.score(table, **options)
                self.assertLess(model.score(marked[marked["income"] != -9], **options), 1)

    def test_scores_are_accuracy_and_r_squared(self):
        frame = loans(600).drop(columns="written_off")
        model = tributary.fit(frame, "defaulted", epsilon=None, rounds=9, **OPTIONS)
        right = (model.predict(frame) == frame["defaulted"]).mean()
        self.assertAlmostEqual(model.score(frame), right)
        self.assertAlmostEqual(model.score(frame.drop(columns="defaulted"), ~frame["defaulted"]), 1 - right)
        for spellings in [{False: 0, True: 1}, {False: "FALSE", True: "yes"}]:
            self.assertAlmostEqual(tributary.load_model(model).score(frame, frame["defaulted"].map(spellings)), right)
        with self.assertWarnsRegex(tributary.TributaryWarning, "count as wrong"):
            self.assertEqual(model.score(frame, ["paid"] * len(frame)), 0)
        with self.assertRaisesRegex(ValueError, "pass the true values as y"):
            model.score(frame.drop(columns="defaulted"))
        with self.assertRaisesRegex(ValueError, "missing values"):
            model.score(frame, [None] * len(frame))
        model = tributary.fit(frame, "income", epsilon=None, rounds=9, **OPTIONS)
        error = ((model.predict(frame) - frame["income"]) ** 2).mean()
        self.assertAlmostEqual(model.score(frame), 1 - error / frame["income"].var(ddof=0))
        stays = frame.assign(days=1 + frame["number"] * 7 % 90)
        model = tributary.fit(stays, "defaulted", duration="days", epsilon=None, rounds=9, **OPTIONS)
        with self.assertRaisesRegex(ValueError, "censoring"):
            model.score(stays)

    def test_a_saved_model_predicts_without_its_run(self):
        frame = loans(600)
        model = tributary.fit(frame, "defaulted", rounds=9, out=self.folder / "out", **OPTIONS)
        expected = model.predict_proba(frame)[:, 1]
        shutil.rmtree(self.folder / "out")
        saved = model.save(self.folder / "saved")
        names = ["README.md", "model-card.json", "model-card.md", "model.safetensors", "privacy-statement.json", "xgboost.json"]
        self.assertEqual(sorted(file.name for file in saved.iterdir()), names)
        numpy.testing.assert_array_equal(tributary.load_model(saved).predict(frame), expected)
        with self.assertRaisesRegex(ValueError, "give a folder"):
            model.save(self.folder / "model.safetensors")
        tributary.fit(frame, "defaulted", rounds=10, out=self.folder / "out", **OPTIONS)
        with self.assertRaisesRegex(ValueError, "another run"):
            model.save(self.folder / "out")

    def test_unreliable_inputs_are_warnings_at_the_callers_line(self):
        frame = loans()
        model, _, _ = self.told(frame)
        with self.assertWarnsRegex(tributary.TributaryWarning, '"income": 3000 of 3000 values are outside') as caught:
            model.predict(frame.assign(income=frame["income"] * 1000), show_withheld=True)
        self.assertEqual(caught.filename, __file__)


if __name__ == "__main__":
    unittest.main()
