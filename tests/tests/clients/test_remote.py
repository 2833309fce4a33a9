"""``tributary.connect`` against real daemons. Agency south requires approval of every job outside a study."""

import contextlib
import datetime
import io
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path

import pandas
import steward
import tributary

UNTIL = datetime.datetime.now(datetime.timezone.utc).date() + datetime.timedelta(
    days=90
)
TODAY = pandas.DataFrame(
    {"age": [20, 88], "sex": ["female", "male"], "ward": ["01", "01"]}
)


def request(federation, title):
    return federation.request_study(
        "visits", title=title, purpose='Who comes "back"?', epsilon=10, until=UNTIL
    )


class Remote(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.plain = tributary.connect(
            identity=os.environ["TRIBUTARY_IDENTITY"], progress=False
        )
        with steward.deciding_once():
            cls.study = request(cls.plain, "-Returns").wait(120)
        cls.federation = cls.plain.using(cls.study)

    def test_the_catalogue_has_the_cards(self):
        datasets = self.federation.catalogue(search="-hospital")
        self.assertEqual(
            datasets[["title", "records"]].to_numpy().tolist(),
            [["Hospital visits", 8000]] * 3,
        )
        columns = self.federation.catalogue("visits").set_index("column")
        self.assertEqual(
            columns.loc["age", ["min", "max", "unit"]].tolist(), [18, 90, "years"]
        )
        self.assertEqual(columns.loc["ward", "values"], ["01", "02", "X1"])
        self.assertRaisesRegex(
            tributary.FederationError,
            "mean 'visits'",
            self.federation.catalogue,
            "vists",
        )

    def test_a_study_is_listed_and_found_again(self):
        found = tributary.connect().study(self.study.hash[:8])
        self.assertEqual(
            (found.title, set(found.status()["standing"])), ("-Returns", {"approved"})
        )
        listed = self.federation.studies().set_index("hash").loc[found.hash]
        self.assertEqual((listed["approved"], listed["until"].date()), (3, UNTIL))

    def test_a_study_that_is_refused_or_closed_ends_the_wait(self):
        with (
            steward.deciding_once("deny"),
            self.assertRaisesRegex(tributary.FederationError, "south: refused"),
        ):
            study = request(self.plain, "Refused")
            study.wait(120, at_least=3)
        study.close()
        self.assertRaisesRegex(tributary.FederationError, "has ended", study.wait)

    def test_questions_and_analyses_are_found_again_by_their_job(self):
        restarted = tributary.connect(progress=False)
        answer = self.federation.query(
            "SELECT ward, COUNT(*) AS n FROM visits GROUP BY ward"
        )
        self.assertEqual(
            (answer["ward"].tolist()[:3], answer.attrs["agencies"]),
            (["01", "02", "X1"], 3),
        )
        self.assertGreater(answer.attrs["row_account"]["read"]["sd"], 0)
        pandas.testing.assert_frame_equal(
            restarted.job(answer.attrs["job"]).wait(), answer
        )
        for result in [
            self.federation.regress(
                "back ~ age + sex", "visits", family="logistic", epsilon=1
            ),
            self.federation.survival("Surv(days, back) ~ sex", "visits", epsilon=1),
            self.federation.table1("visits", ["age", "ward"], by="sex", epsilon=1),
        ]:
            pandas.testing.assert_frame_equal(
                restarted.job(result.job).wait(show_withheld=True).summary(), result.summary()
            )
            self.assertIn("Rows (noisy", result.row_account["summary"])
        synthetic = self.federation.synthesize("visits", epsilon=1)
        self.assertIn("age", restarted.job(synthetic.job).wait().summary().index)
        in_study = restarted.using(self.study.hash)
        with self.assertRaisesRegex(tributary.FederationError, synthetic.job):
            in_study.synthesize("visits", epsilon=1)
        repeated = in_study.synthesize("visits", epsilon=1, job=synthetic.job)
        self.assertEqual(repeated.job, synthetic.job)
        pandas.testing.assert_frame_equal(repeated.to_frame(), synthetic.to_frame())
        done = restarted.jobs(dataset="visits", state="done").set_index("id")
        self.assertEqual(done.loc[synthetic.job, "kind"], "query")

    def test_a_regression_is_near_the_exact_one_on_the_same_files(self):
        arguments = {
            "formula": "back ~ age + ward",
            "table": "visits",
            "family": "logistic",
        }
        exact = tributary.local(os.environ["TEST_TABLES"], progress=False).regress(
            **arguments, epsilon=None
        )
        noisy = self.federation.regress(**arguments, epsilon=2)
        self.assertTrue(
            ((noisy.params - exact.params).abs() < 6 * noisy.bse).all(), noisy
        )

    def test_subgroups_cost_one_fit_and_another_plot_is_free(self):
        model = {"formula": "back ~ age + sex", "table": "visits", "by": "ward"}
        files = tributary.local(os.environ["TEST_TABLES"], progress=False)
        exact = files.regress(**model, family="logistic", epsilon=None).summary()
        noisy = self.federation.regress(**model, family="logistic", epsilon=1, term="age")
        again = self.federation.regress(**model, family="logistic", epsilon=1, term="sex=male", job=noisy.job)
        distances = (noisy.summary()["estimate"] - exact["estimate"]).abs()
        self.assertTrue((distances < 6 * noisy.summary()["std_error"]).all(), noisy)
        self.assertLessEqual(noisy.epsilon, 1)
        self.assertEqual(again.job, noisy.job)
        self.assertIn("sex=male by subgroup", again.figure.svg)

    def test_a_model_is_trained_and_predicts(self):
        options = {"target": "back", "epsilon": 2, "ignore": ["days"], "rounds": 10}
        before = len(self.federation.jobs())
        self.assertAlmostEqual(
            self.federation.fit("visits", **options, plan=True).epsilon, 2, delta=0.1
        )
        self.assertEqual(len(self.federation.jobs()), before)
        job = self.federation.fit("visits", **options)
        with contextlib.redirect_stderr(io.StringIO()) as shown:
            model = tributary.connect().job(job.id).wait(300)
        self.assertRegex(shown.getvalue(), r"(\d+) of \1  done")
        young, old = model.predict_proba(TODAY)[:, 1]
        self.assertLess(young + 0.2, old)
        self.assertIn("Predicts back", model.card)
        self.assertIn("Rows (noisy", model.row_account["summary"])
        (release,) = (each for each in self.federation.models() if each["job"] == job.id)
        self.assertEqual((release["state"], self.federation.job(release["model"]).id), ("current", job.id))
        with self.assertRaisesRegex(RuntimeError, "operator"):
            self.federation.recall(release["model"], reason="wrong labels")
        with self.assertRaisesRegex(RuntimeError, "operator"):
            self.federation.promote(release["model"])

        # The line on the portal's page of a model needs only the downloaded file.
        with tempfile.TemporaryDirectory() as folder:
            file, new = Path(folder, "model.safetensors"), Path(folder, "new.csv")
            file.write_bytes(Path(model, file.name).read_bytes())
            TODAY.to_csv(new, index=False)
            self.assertEqual(tributary.load_model(file).predict(new).tolist(), [young, old])

        table = self.federation.evaluate("visits", [model], epsilon=1)
        self.assertEqual((table["model"].tolist(), table.attrs["epsilon"]), ([job.id], 1))
        self.assertGreater(table["auc"][0], 0.55)
        self.assertLess(table["auc_low"][0], table["auc_high"][0])
        before = len(self.federation.jobs())
        with self.assertRaisesRegex(tributary.FederationError, "asked before") as repeated:
            self.federation.evaluate("visits", [job.id], epsilon=1)
        (earlier,) = (each for each in self.federation.jobs()["id"] if each in str(repeated.exception))
        self.assertTrue(table.equals(self.federation.evaluate("visits", [job.id], epsilon=1, job=earlier)))
        self.assertEqual(len(self.federation.jobs()), before)

    def test_a_waiting_job_survives_a_timeout_and_can_be_cancelled(self):
        job = self.plain.fit("visits", target="back", epsilon=1, rounds=3)
        self.assertRaises(TimeoutError, job.wait, 0.2)
        self.assertIn(job.id, self.plain.jobs(state="open")["id"].tolist())
        approval, deadline = {"cause": "approval", "agencies": ["south"]}, time.monotonic() + 120
        while job.status()["summary"]["waits"] != [approval]:
            self.assertLess(time.monotonic(), deadline, job.status())
            time.sleep(0.2)
        job.hold()
        self.assertEqual(job.status()["summary"]["waits"], [{"cause": "held", "agencies": []}, approval])
        self.assertIn("who must act: the job's submitter", job.status()["summary_text"])
        self.assertRaisesRegex(tributary.FederationError, "has not ended", job.continue_, without=["a", "b"])
        job.resume()
        self.assertFalse(job.status()["held"])
        job.cancel()
        with self.assertRaisesRegex(tributary.FederationError, "cancel") as caught:
            job.wait(120)
        self.assertEqual(caught.exception.error_code, "job_cancelled")

    def test_an_error_says_what_kind_it_is(self):
        for sql, code in [
            ("SELECT COUNT(*) FROM stays", "unknown_dataset"),
            ("SELECT AVG(no_such) FROM visits", "unknown_column"),
        ]:
            with self.assertRaises(tributary.FederationError) as caught:
                self.federation.query(sql)
            self.assertEqual((caught.exception.error_code, caught.exception.code), (code, 1))

    def test_ctrl_c_leaves_a_question_and_an_analysis_running(self):
        for call in [
            "query('SELECT AVG(age) AS age FROM visits')",
            "regress('days ~ age', 'visits', epsilon=1)",
        ]:
            with self.subTest(call):
                earlier = set(steward.waiting())
                code = f"import signal, tributary\nsignal.signal(2, signal.default_int_handler)\ntributary.connect().{call}"
                command = [sys.executable, "-c", code]
                with subprocess.Popen(
                    command, stderr=subprocess.PIPE, text=True, start_new_session=True
                ) as child:
                    next(line for line in child.stderr if "data steward" in line)
                    os.killpg(child.pid, signal.SIGINT)
                    said = child.stderr.read()
                self.assertIn("KeyboardInterrupt", said)
                job = self.plain.job(
                    re.search(r"federation\.job\('(.*?)'\)", said).group(1)
                )
                while not (requests := set(steward.waiting()) - earlier):
                    time.sleep(0.1)
                steward.decide("approve", requests.pop())
                self.assertIn("age", str(job.wait(120)))

    def test_a_token_creates_an_identity_once_and_projects_are_listed(self):
        operator = ["--data-dir", os.environ["TEST_AGGREGATOR_DIR"]]
        token = steward.call(
            "aggregator",
            "role",
            "token",
            "--role",
            "researcher",
            "--name",
            "bob",
            *operator,
        )
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "token").write_text(token.splitlines()[-1])
            Path(folder, "project.toml").write_text(
                'name = "heart"\ntitle = "Heart"\npurpose = "Returns."\nmembers = ["researcher/bob"]\n'
                f'datasets = ["toy"]\nepsilon = 1.0\nuntil = "{UNTIL}"\n'
            )
            for _ in range(2):
                url = os.environ["TEST_AGGREGATOR_URL"]
                bob = tributary.connect(
                    Path(folder, "bob"),
                    aggregator=url,
                    token_file=Path(folder, "token"),
                )
            steward.call(
                "project", "create", str(Path(folder, "project.toml")), *operator
            )
            self.assertEqual(
                bob.projects()[["name", "is_member"]].to_numpy().tolist(),
                [["heart", True]],
            )
            with self.assertRaisesRegex(tributary.FederationError, "lung"):
                bob.using(project="lung").query("SELECT COUNT(*) FROM visits")


if __name__ == "__main__":
    unittest.main()
