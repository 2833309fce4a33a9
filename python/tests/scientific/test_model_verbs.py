"""Every family crossed with predict, evaluate, export, load, continue and compare. Each cell works, or refuses by name.

The families are trained on coded tables with a card, and applied to tables without one. Those that need PyTorch
are in ``test_network_verbs.py``.
"""

from __future__ import annotations

import contextlib
import csv
import io
import pickle
import shutil
import subprocess
import tempfile
import unittest
import warnings
from pathlib import Path
from typing import Any

import numpy
import pandas
import tributary
from numpy.testing import assert_array_equal
from tributary._program import find
from tributary.federation import TrainedModel

QUICK: dict[str, Any] = {"epsilon": None, "rounds": 3, "progress": False, "no_comparisons": True}
CARD = """
columns.p0 = { number = { min = 0, max = 120 }, missing = ["99"] }
columns.p1.number = { min = 0, max = 120, coded = { "90+" = 90 } }
columns.ward.category = { values = ["east", "west"], codes = ["1", "2"] }
columns.y.category = { values = ["home", "died"], codes = ["4", "7"] }
"""
LABEL = {"column": "y", "positive": "died", "negative": "home"}
NO_STAGE = {"continue": "boosted trees cannot be the base of a stage"}


def make_rows(seed: int, count: int) -> pandas.DataFrame:
    """Rows in the codes of ``CARD``."""
    random = numpy.random.default_rng(seed)
    rows = pandas.DataFrame({f"p{at}": random.integers(0, 90, count) for at in range(4)})
    event, censoring = random.exponential(200 * numpy.exp(-rows["p0"] / 30)), random.exponential(90, count)
    rows["days"], rows["y"] = numpy.minimum(event, censoring).round(2), numpy.where(event < censoring, 7, 4)
    rows["ward"] = random.integers(1, 3, count)
    rows["text"] = [f"{a} {b}" for a, b in zip(rows["p0"], rows["p2"])]
    return rows.assign(p0=rows["p0"].where(rows.index % 7 > 0, 99), p1=rows["p1"].astype(str).where(rows.index % 9 > 0, "90+"))


def decode(rows: pandas.DataFrame) -> pandas.DataFrame:
    """The same rows without codes."""
    labels = {"ward": rows["ward"].map({1: "east", 2: "west"}), "y": rows["y"].map({4: "home", 7: "died"})}
    return rows.assign(p0=rows["p0"].where(rows["p0"] != 99), p1=rows["p1"].str.rstrip("+").astype(int), **labels)


class Verbs(unittest.TestCase):
    ROWS = 300

    def setUp(self) -> None:
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.enter_context(contextlib.redirect_stdout(io.StringIO()))
        stack.enter_context(warnings.catch_warnings())
        warnings.simplefilter("ignore", tributary.TributaryWarning)
        self.table, self.rows = self.folder / "stays.csv", make_rows(2, self.ROWS)
        make_rows(1, self.ROWS).to_csv(self.table, index=False)
        (self.folder / "stays.card.toml").write_text(CARD)
        self.rows.to_csv(self.folder / "today.csv", index=False)

    def fit(self, target: str = "y", **options: Any) -> tributary.Fitted:
        return tributary.fit(self.table, target, **{**QUICK, "ignore": "text", **options})

    def simulate(self, model: dict[str, Any], data: dict[str, Any]) -> tributary.Model:
        """Trains a family that ``fit`` does not draft."""
        job = {"name": "stays", "dataset": "stays", "agencies": ["a", "b", "c"], "model": model, "data": data}
        job.update(description="Stays", training={"rounds": 3, "learning_rate": 0.1}, privacy={"mode": "none"})
        scenario = {"job": job, "seed": 1, "partition": {"table": self.table}}
        return tributary.simulate(scenario, self.folder / "run", progress=False, no_comparisons=True).model

    def cross(self, model: Any, refusals: dict[str, str] | None = None) -> None:
        """Applies every verb. ``refusals`` has the message of each that the family lacks."""
        saved = model.save(self.folder / "saved")
        (self.folder / "empty").mkdir()
        alone = Path(shutil.copy(saved / "model.safetensors", self.folder / "empty/risk.safetensors"))
        loaded = tributary.load_model(saved)
        routes = [pickle.loads(pickle.dumps(model)), loaded, TrainedModel("job", saved), tributary.load_model(alone)]
        cells = {
            "export": lambda: self.assertEqual((saved / "model-card.md").read_text(), model.card),
            "load": lambda: self.assertEqual([route.description for route in routes], [model.description] * len(routes)),
            "predict": lambda: self.check_predictions(routes, alone),
            "evaluate": lambda: self.check_evaluation(model, loaded),
            "continue": lambda: self.check_stage(loaded),
            "compare": lambda: self.check_comparison(routes[-1]),
        }
        for verb, cell in cells.items():
            with self.subTest(verb):
                if refusals and verb in refusals:
                    self.assertRaisesRegex((tributary.SimulationError, tributary.FederationError), refusals[verb], cell)
                else:
                    cell()
        if refusals and "predict" in refusals:
            self.assertEqual(*(route.generate("12", max_new_tokens=4) for route in (model, routes[-1])))

    def check_predictions(self, routes: list[Any], file: Path) -> None:
        def outputs(model: Any, table: Any) -> Any:
            return model.predict(table) if model.classes_ is None else model.predict_proba(table)[:, 1]

        expected = outputs(routes[0], decode(self.rows))
        self.assertGreater(expected.std(), 0)
        for route in routes:
            assert_array_equal(outputs(route, self.rows), expected)
        command = [find(), "predict", self.folder / "today.csv", "--model", file, "--out", "-"]
        lines = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
        assert_array_equal(numpy.float32([row[-1] for row in csv.reader(lines[1:])]), expected.ravel())

    def check_evaluation(self, model: Any, loaded: tributary.Model) -> None:
        options = {"epsilon": None, "holdout": 1, "progress": False}
        coded, plain = loaded.evaluate(self.rows, **options), model.evaluate(decode(self.rows), **options)
        self.assertEqual(coded["records"][0], self.ROWS)
        pandas.testing.assert_frame_equal(coded.drop(columns="model"), plain.drop(columns="model"), rtol=1e-3, atol=1e-3)

    def check_stage(self, model: tributary.Model) -> None:
        stage = model.train_further(self.rows, **QUICK)
        before, after = model.description, stage.description
        self.assertEqual(after["from_job"], before["job_hash"])
        self.assertEqual(after["reading"]["card"], before["reading"]["card"])
        for key in ("label", "features", "text", "bounds_from"):
            self.assertEqual(after["data"].get(key), before["data"].get(key))
        self.assertTrue(any((stage.tensors[name] != tensor).any() for name, tensor in model.tensors.items()))

    def check_comparison(self, model: tributary.Model) -> None:
        found = model.compare(make_rows(3, self.ROWS), self.rows)
        self.assertEqual(found["records"]["test"], self.ROWS)
        self.assertAlmostEqual(abs(found["gain"]), abs(found["shared"]["score"] - found["alone"]["score"]))


class Tables(Verbs):
    def check_comparison(self, model: tributary.Model) -> None:
        super().check_comparison(model)
        first, second = tributary.compare([model, model], self.rows)["scores"][:2]
        self.assertEqual((second["score"], second["difference"]), (first["score"], 0))

    def test_trees(self) -> None:
        self.cross(self.fit(), NO_STAGE)

    def test_trees_of_times_to_an_event(self) -> None:
        self.cross(self.fit(duration="days", event="died"), NO_STAGE)

    def test_mlp(self) -> None:
        self.cross(self.fit(family="mlp"))

    def test_mlp_of_a_number(self) -> None:
        self.cross(self.fit("days", family="mlp"))

    def test_cox(self) -> None:
        self.cross(self.fit(family="cox", duration="days", event="died"))

    def test_cnn(self) -> None:
        network = {"family": "cnn", "image": {"height": 2, "width": 2}, "channels": [8], "kernel": 1, "pool": 1}
        pixels = {"kind": "block", "prefix": "p", "count": 4, "min": 0, "max": 120}
        self.cross(self.simulate(network, {"label": LABEL, "features": [pixels]}))

    def test_concordance_is_close_to_harrells(self) -> None:
        model, rows = self.fit(family="cox", duration="days", event="died", rounds=20), make_rows(4, 3000)
        risk, days = model.predict_proba(rows)[:, 1], rows["days"].to_numpy()
        pairs = (days[:, None] < days) & (rows["y"].to_numpy() == 7)[:, None]
        exact = (numpy.sign(risk[:, None] - risk)[pairs].mean() + 1) / 2
        self.assertGreater(exact, 0.6)
        for epsilon, tolerance in [(None, 0.01), (4, 0.04)]:
            found = model.evaluate(rows, epsilon=epsilon, seed=1, progress=False)
            self.assertAlmostEqual(found["concordance"][0], exact, delta=tolerance)

    def test_scores_read_codes_and_count_other_labels_as_the_rest(self) -> None:
        model = tributary.load_model(self.fit(positive="died", settings={"data.label.negative": None}))
        expected = ((model.predict(self.rows) > 0.5) == (self.rows["y"] == 7)).mean()
        for table in (self.rows, decode(self.rows), self.folder / "today.csv"):
            self.assertAlmostEqual(model.score(table), expected)

    def test_a_stage_keeps_the_persons_and_refuses_other_inputs(self) -> None:
        model = self.fit(family="mlp", person="text", ignore=None, epsilon=8, missing={"p3": [0]})
        stage = model.train_further(self.rows, **{**QUICK, "epsilon": 8})
        self.assertEqual(stage.run.summary["mode"], "person")
        self.assertEqual(stage.description["reading"]["tables"]["missing"], ["p3=0"])
        for dropped, options, message in [([], {"target": "ward"}, "keeps the target"), ("p2", {}, '"p2"'), ("text", {}, "persons")]:
            with self.assertRaisesRegex(tributary.SimulationError, message):
                model.train_further(self.rows.drop(columns=dropped), **QUICK, **options)

    def test_a_federation_names_the_columns_on_which_its_cards_differ(self) -> None:
        for agency in "abc":
            folder = self.folder / "agencies" / agency
            folder.mkdir(parents=True)
            shutil.copy(self.table, folder)
            (folder / "stays.card.toml").write_text(CARD.replace('"99"', '"99", "98"') if agency == "a" else CARD)
        federation = tributary.local(self.folder / "agencies", progress=False, missing="-1")
        federation.jobs_folder = self.folder / "jobs"
        model = federation.fit("stays", "y", ignore="text", family="mlp", epsilon=None, rounds=3).wait()
        with self.assertWarnsRegex(tributary.TributaryWarning, r'markers for \["p0"\]'):
            coded = model.inputs(self.rows.assign(p2=-1))
        assert_array_equal(coded, model.inputs(decode(self.rows).assign(p2=None)))

    def test_a_model_of_release_0_6_keeps_its_summary(self) -> None:
        model = self.fit(family="mlp")
        expected, file = model.inputs(self.rows), model.run.folder / "model.safetensors"
        file.write_bytes(file.read_bytes().replace(b'"tributary.reading"', b'"something.ignored"'))
        saved = tributary.load_model(file).save(self.folder / "saved")
        assert_array_equal(tributary.load_model(saved).inputs(self.rows), expected)
        (saved / "README.md").write_text("My notes")
        model.save(saved)
        self.assertEqual(((saved / "README.md").read_text(), (saved / "summary.json").exists()), ("My notes", False))
