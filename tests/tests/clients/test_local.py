"""``tributary.local`` with the Rust program: data frames and dtypes, errors, results, and jobs that outlive Python."""

import csv
import os
import pickle
import subprocess
import sys
import tempfile
import unittest
import warnings
from pathlib import Path
from unittest import mock

import numpy
import pandas
import tributary
import visits
from tributary.federation import Regression
from tributary.federation._waiting import poll

TODAY = pandas.DataFrame(
    {"age": [20, 88], "sex": ["female", "male"], "ward": ["01", "01"]}
)


class Local(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        temporary = tempfile.TemporaryDirectory()
        cls.addClassCleanup(temporary.cleanup)
        cls.root = Path(temporary.name)
        os.environ["XDG_CACHE_HOME"] = str(cls.root / "cache")
        # An identity in the environment must not redirect calls to real agencies.
        os.environ["TRIBUTARY_IDENTITY"] = str(cls.root / "no-identity")
        cls.folder = cls.root / "-tables"
        visits.write(cls.folder, 600)
        for agency in visits.AGENCIES:
            text = "-x,zip,flag,day\n1,01001,true,2020-01-05\n2,02002,false,2020-03-01\n,1001,true,2020-02-01\n"
            (cls.folder / agency / "-odd.csv").write_text(text)
        cls.rows = pandas.concat(map(pandas.read_csv, cls.folder.glob("*/visits.csv")))
        cls.federation = tributary.local(cls.folder, progress=False)

    def setUp(self):
        warnings.simplefilter("ignore", tributary.TributaryWarning)

    def test_the_catalogue_lists_datasets_and_columns(self):
        datasets = self.federation.catalogue(search="ward")
        self.assertEqual(
            datasets[["dataset", "records", "columns"]].to_numpy().tolist(),
            [["visits", 600, 5]] * 3,
        )
        self.assertEqual(
            list(self.federation.catalogue(search="nothing").columns),
            list(datasets.columns),
        )
        columns = self.federation.catalogue("-odd").set_index("column")
        self.assertEqual(
            columns.loc["-x", ["type", "min", "max", "agencies"]].tolist(),
            ["number", 1, 2, 3],
        )
        self.assertEqual(columns.loc["zip", "values"], ["01001", "02002", "1001"])
        self.assertEqual(columns.loc["day", "last"], pandas.Timestamp("2020-03-01"))
        self.assertEqual(len(self.federation.catalogue("-odd", by_agency=True)), 12)

    def test_a_stored_fit_gives_contrasts_tests_and_curves(self):
        fit = self.federation.regress("back ~ ns(age, df=2) * sex", "visits", family="logistic", epsilon=None)
        fit = tributary.load_fit(fit.save(self.root / "fit.json"))
        self.assertEqual(fit.knots["ns(age)"], self.rows["age"].quantile([0, 0.5, 1]).tolist())
        men = {"sex": "male"}
        contrast = fit.contrast("age=70 vs age=50", at=men).loc["age=70 vs age=50, at sex=male"]
        curve = fit.curve("age", reference=50, limits=(30, 70), at=men)
        self.assertEqual(curve.summary().loc[70.0, "ratio_high"], contrast["ratio_high"])
        self.assertIn("relative to age=50, at sex=male", curve.figure.svg)
        terms = ["ns(age)1:sex=male", "ns(age)2:sex=male"]
        values = fit.params[terms].to_numpy()
        statistic = values @ numpy.linalg.solve(fit.cov_params().loc[terms, terms], values)
        self.assertAlmostEqual(fit.wald_test().loc["age:sex", "statistic"], statistic)
        self.assertAlmostEqual(fit.wald_test(contrasts=terms)["statistic"].item(), statistic)
        with self.assertRaisesRegex(tributary.FederationError, "depends on sex"):
            fit.contrast("age=70 vs age=50")

    def test_the_warnings_of_a_subgroup_name_arguments_also_after_saving(self) -> None:
        rows = "".join(f"{'fm'[row % 2]},{row % 97},{10**6 // row}\n" for row in range(1, 601))
        for agency in "abc":
            folder = self.root / "long-tail" / agency
            folder.mkdir(parents=True)
            (folder / "costs.csv").write_text("sex,days,cost\n" + rows)
        federation = tributary.local(self.root / "long-tail", progress=False)
        fit = federation.regress("days ~ cost", "costs", by="sex", epsilon=8, seed=1).groups["f"]
        self.assertIn("where=", " ".join(fit.warnings))
        self.assertEqual(tributary.load_fit(fit.save(self.root / "subgroup.json")).warnings, fit.warnings)

    def test_answers_keep_their_types(self):
        sql = '-- a comment first\nSELECT zip, "-x", flag, COUNT(*) AS n FROM "-odd" GROUP BY 1, 2, 3 ORDER BY 1'
        with self.assertWarnsRegex(
            tributary.TributaryWarning, "nothing is protected"
        ) as warned:
            answer = self.federation.query(sql, noise=0)
        self.assertEqual(warned.filename, __file__)
        self.assertEqual(sorted(answer["zip"]), ["01001", "02002", "1001"])
        self.assertEqual(
            [str(answer[name].dtype) for name in ("-x", "flag", "n")],
            ["Int64", "bool", "int64"],
        )
        empty = self.federation.query(
            "SELECT sex, COUNT(*) AS n FROM visits GROUP BY sex HAVING n > 9999",
            noise=0,
        )
        self.assertEqual((list(empty.columns), len(empty)), (["sex", "n"], 0))

    def test_a_noisy_answer_has_intervals_and_the_cost_of_its_plan(self):
        sql = "SELECT COUNT(*) AS n FROM visits"
        answer, plan = (
            self.federation.query(sql, seed=1),
            self.federation.query(sql, plan=True),
        )
        self.assertEqual(
            answer.dtypes.to_dict(),
            dict.fromkeys(["n", "n_low", "n_high"], numpy.dtype(float)),
        )
        self.assertAlmostEqual(answer.attrs["epsilon"], plan.epsilon)
        self.assertEqual(answer.attrs["row_account"]["read"], {"count": 1800, "sd": 0})
        self.assertAlmostEqual(
            plan.widths["half_width"][0], (answer["n_high"] - answer["n"])[0], delta=1
        )

    def test_errors_have_the_commands_message(self):
        for call, words in [
            (lambda: self.federation.query("SELECT AVG(agee) FROM visits"), "agee"),
            (lambda: self.federation.catalogue("vists"), "did you mean visits"),
            (
                lambda: self.federation.regress("back ~ agee", "visits", epsilon=1),
                "agee",
            ),
            (lambda: self.federation.query("SELECT 1", nois=1), "nois"),
            (lambda: self.federation.fit("visits", target="--help"), "--help"),
            (
                lambda: self.federation.fit(
                    "visits", target="back", settings={"model.dept": 1}
                ),
                "dept",
            ),
            (lambda: self.federation.query("SELECT COUNT(*) FROM visits", periods=2026), "remove periods='2026'"),
            (lambda: self.federation.fit("visits", target="back", periods=["..2025", 2026]), "2025,2026"),
            (lambda: self.federation.job("../x"), "no job"),
            (lambda: tributary.local(self.root / "none"), "is not a folder"),
            (tributary.connect, "no-identity"),
        ]:
            with (
                self.subTest(words),
                self.assertRaisesRegex(tributary.FederationError, words) as raised,
            ):
                call()
            self.assertNotIn("Usage:", str(raised.exception))
            self.assertEqual(
                pickle.loads(pickle.dumps(raised.exception)).code, raised.exception.code
            )

    def test_a_cox_model_reports_its_events_strata_and_test(self):
        formula = "Surv(days, back) ~ age + sex + strata(ward)"
        fit = self.federation.regress(formula, "visits", epsilon=None, ph_test=True)
        by_ward = self.rows.groupby("ward")["back"].sum()
        self.assertEqual(fit.events, by_ward.sum())
        self.assertEqual(list(fit.strata["events"]), list(by_ward))
        self.assertEqual(list(fit.ph_test.index), ["age", "sex", "GLOBAL"])
        self.assertEqual(list(fit.ph_test["degrees_of_freedom"]), [1, 1, 2])
        self.assertIn("proportional hazards", repr(fit))
        with self.assertRaisesRegex(tributary.FederationError, "mixed model"):
            self.federation.regress("days ~ age + (1 | ward)", "visits")

    def test_a_subgroup_has_the_fit_of_its_own_rows(self):
        model = {"formula": "days ~ age + sex", "table": "visits", "epsilon": None}
        wards = self.federation.regress(**model, by="ward", term="sex=male")
        alone = self.federation.regress(**model, where="ward = '02'")
        numpy.testing.assert_allclose(wards.groups["02"].bse, alone.bse, rtol=1e-6)
        self.assertEqual(list(wards.summary().index), ["01", "02", "X1"])
        self.assertAlmostEqual(
            wards.summary().loc["02", "estimate"], alone.params["sex=male"]
        )
        ages = wards.summary("age")
        weights = ages["std_error"] ** -2
        mean = numpy.average(ages["estimate"], weights=weights)
        self.assertAlmostEqual(
            wards.heterogeneity.loc["age", "statistic"],
            (weights * (ages["estimate"] - mean) ** 2).sum(),
        )
        self.assertIn("ward=X1", wards.figure.svg)
        self.assertIn("p-value for heterogeneity", repr(wards))

    def test_an_exact_regression_is_least_squares_with_robust_errors(self):
        fit = self.federation.regress(
            "days ~ age + sex", "visits", epsilon=None, where="-5 < age"
        )
        design = numpy.column_stack(
            [numpy.ones(len(self.rows)), self.rows["age"], self.rows["sex"] == "male"]
        )
        bread = numpy.linalg.inv(design.T @ design)
        expected = bread @ design.T @ self.rows["days"].to_numpy()
        scores = design * (self.rows["days"].to_numpy() - design @ expected)[:, None]
        numpy.testing.assert_allclose(fit.params, expected, rtol=1e-5)
        numpy.testing.assert_allclose(
            fit.cov_params(), bread @ scores.T @ scores @ bread, rtol=1e-2
        )
        numpy.testing.assert_allclose(
            fit.conf_int(0.1)[1], fit.params + 1.644854 * fit.bse, rtol=1e-5
        )
        numpy.testing.assert_allclose(
            fit.conf_int()[0], fit.params - 1.959964 * fit.bse, rtol=1e-5
        )
        self.assertEqual((fit.nobs, fit.epsilon, fit.job), (1800, None, None))
        self.assertLess(fit.pvalues["age"], 1e-6)
        self.assertIn("<svg", fit.figure._repr_svg_())
        self.assertEqual(repr(pickle.loads(pickle.dumps(fit))), repr(fit))

    def test_withheld_terms_are_nan_and_names_stay_text(self):
        name = "=<script>"
        terms = [{"term": name, "estimate": None, "withheld": "noise dominates"}]
        data = {
            "family": "linear",
            "formula": name,
            "ratio_name": None,
            "references": {},
            "records": 5,
        }
        fit = Regression({**data, "terms": terms, "covariance": [None]})
        self.assertTrue(
            numpy.isnan([fit.params[name], fit.cov_params().loc[name, name]]).all()
        )
        self.assertNotIn("<script>", fit.save(self.root / "fit.html").read_text())
        with fit.save(self.root / "fit.csv").open() as file:
            self.assertEqual(list(csv.reader(file))[1][:2], [f"'{name}", ""])
        for file in ("fit.svg", "fit.png"):
            self.assertRaises(ValueError, fit.save, self.root / file)

    def test_descriptive_results_agree_with_pandas(self):
        table = self.federation.table1(
            "visits", ["age", "ward"], by="sex", epsilon=None
        )
        means = table.statistics.query("column == 'age'")["mean"]
        expected = [self.rows["age"].mean(), *self.rows.groupby("sex")["age"].mean()]
        numpy.testing.assert_allclose(sorted(means), sorted(expected), rtol=1e-6)
        self.assertIn("01", table.statistics["level"].tolist())
        self.assertEqual(table.differences["smd"].dtype, float)
        self.assertIn("<table", table._repr_html_())
        curves = self.federation.survival(
            "Surv(days, back) ~ sex", "visits", breaks=[100, 365], epsilon=None
        )
        last = curves.curves.groupby("group")["survival"].last()
        numpy.testing.assert_allclose(
            last, 1 - self.rows.groupby("sex")["back"].mean(), atol=0.02
        )
        self.assertEqual(curves.summary()["n"].sum(), 1800)
        self.assertLess(curves.log_rank["p_value"], 1e-3)

    def test_a_default_event_is_a_warning(self):
        with self.assertWarnsRegex(tributary.TributaryWarning, "sex == 'male'"):
            fit = self.federation.regress(
                "sex ~ age", "visits", family="logistic", epsilon=None
            )
        self.assertIn("taken as the event", fit.warnings[0])
        self.assertIn("Warning: No card says", fit.data["svg"])

    def test_every_analysis_has_a_plan(self):
        for plan in [
            self.federation.regress(
                "back ~ age", "visits", family="logistic", epsilon=1, plan=True
            ),
            self.federation.survival(
                "Surv(days, back) ~ sex", "visits", epsilon=1, plan=True
            ),
            self.federation.table1("visits", "age", by="sex", epsilon=1, plan=True),
            self.federation.synthesize("visits", epsilon=1, plan=True),
            self.federation.fit("visits", target="back", epsilon=1, plan=True),
        ]:
            self.assertAlmostEqual(plan.epsilon, 1, delta=0.05)
            self.assertTrue(plan.job_file or len(plan.widths), plan.data)
            self.assertIn("Nothing was submitted", plan._repr_html_())

    def test_synthetic_tables_are_a_federation_and_a_frame(self):
        synthetic = self.federation.synthesize("visits", from_cards=True)
        rows = synthetic.to_frame()
        self.assertEqual(
            (set(rows["ward"]), rows["age"].dtype.kind in "if"),
            ({"01", "02", "X1"}, True),
        )
        copy = tributary.local(synthetic.save(self.root / "kept"), progress=False)
        self.assertEqual(
            copy.query("SELECT COUNT(*) AS n FROM visits", noise=0)["n"][0], len(rows)
        )

    def test_a_job_outlives_the_process_that_started_it(self):
        start = "print(tributary.local(sys.argv[1]).fit('visits', target='back', epsilon=None, rounds=5, ignore='days').id)"
        command = [sys.executable, "-c", f"import sys, tributary; {start}", self.folder]
        id = subprocess.run(
            command, capture_output=True, text=True, check=True
        ).stdout.strip()
        job = self.federation.job(id)
        model = pickle.loads(pickle.dumps(job.wait()))
        probabilities = model.predict_proba(TODAY)
        self.assertEqual(
            (probabilities.shape, model.predict(TODAY).tolist()), ((2, 2), ["0", "1"])
        )
        self.assertEqual(self.federation.jobs(state="done")["id"].tolist(), [id])
        self.assertIn(
            'agencies = ["east", "north", "south"]',
            (job.folder / "job.toml").read_text(),
        )
        self.assertFalse((job.folder / "table.csv").exists())
        saved = tributary.load_model(model.save(self.root / "model"))
        numpy.testing.assert_array_equal(saved.predict(TODAY), probabilities[:, 1])

    def test_models_are_evaluated_into_one_row_each(self):
        federation = tributary.local(self.folder, progress=False)
        federation.jobs_folder = self.root / "evaluated"
        options = {"target": "back", "epsilon": None, "rounds": 5, "settings": {"evaluation.holdout": 0.3}}
        informed = federation.fit("visits", ignore="days", **options)
        blind = federation.fit("visits", ignore=["days", "age"], **options).wait()
        table = federation.evaluate("visits", models=[blind, informed], epsilon=None)
        self.assertEqual(table["model"].tolist(), [blind.job, informed.id])
        self.assertTrue(numpy.isnan(table["auc_difference"][0]))
        self.assertAlmostEqual(table["auc_difference"][1], table["auc"][1] - table["auc"][0])
        self.assertLess(table["auc_difference_low"][1], table["auc_difference"][1])
        self.assertGreater(table["auc_difference"][1], 0)
        self.assertLess(table["records"].max(), 0.4 * len(self.rows))
        plan = federation.evaluate("visits", [blind.job, informed.id], epsilon=1, plan=True)
        self.assertEqual((plan.epsilon, len(plan.widths)), (1, 2))
        self.assertRaises(TypeError, federation.evaluate, "visits", [3])
        # The same rows in memory are split among other agencies, and have the same score.
        whole = {"models": [informed], "epsilon": None, "holdout": 1}
        with self.assertWarnsRegex(tributary.TributaryWarning, "may have been trained on"):
            at_agencies = federation.evaluate("visits", **whole)
            in_memory = tributary.evaluate(self.rows, progress=False, **whole)
        self.assertEqual(in_memory["records"][0], at_agencies["records"][0])
        self.assertAlmostEqual(in_memory["log_loss"][0], at_agencies["log_loss"][0], places=4)

    def test_a_job_survives_a_timeout_and_can_be_cancelled(self):
        job = self.federation.fit(
            "visits", target="back", family="mlp", rounds=5000, epsilon=None
        )
        self.assertRaises(TimeoutError, job.wait, 0)
        with mock.patch("time.sleep", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, job.wait)
        self.assertEqual(self.federation.jobs(state="open")["id"].tolist(), [job.id])
        job.cancel()
        self.assertRaisesRegex(tributary.FederationError, "cancelled", job.wait)

    def test_a_wait_outlasts_a_mock_outage_but_not_a_first_failure(self):
        outage = tributary.FederationError("no connection")
        statuses = poll(mock.Mock(side_effect=["waiting", outage, "done"]), None, "")
        self.assertEqual([next(statuses), next(statuses)], ["waiting", "done"])
        statuses = poll(mock.Mock(side_effect=outage), None, "")
        self.assertRaises(tributary.FederationError, next, statuses)

    def test_a_script_for_real_agencies_runs_unchanged(self):
        study = self.federation.request_study(
            "visits", title="T", purpose="P", epsilon=1, until="2030-01-01"
        )
        scoped = self.federation.using(study.wait(), project="heart")
        self.assertEqual(
            len(scoped.query("SELECT COUNT(*) FROM visits", again=True)), 1
        )
        self.assertEqual(
            (scoped.studies()["approved"].tolist(), len(scoped.projects())), ([3], 0)
        )


if __name__ == "__main__":
    unittest.main()
