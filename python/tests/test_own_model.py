"""Trains modules with ``fit``, and runs the guide to custom networks: ``python test_own_model.py``.

Takes the same program as ``test_run.py``, with ``tributary-trainer`` beside it. Needs PyTorch.
"""

import contextlib
import functools
import io
import json
import os
import pickle
import random
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import numpy
import pandas
import torch
import tributary
from torch import nn
from torch.nn import functional
from tributary._network_data import as_file
from tributary.export.base import complete

GUIDES = Path(__file__).resolve().parents[2] / "docs"
GUIDE, REFERENCE = "train/network.md", "reference/training/fitting-networks.md"
QUICK = {"epsilon": None, "rounds": 40, "progress": False}


def code(page, title, language="python"):
    """The first block of code in this language in a section of a page."""
    section = (GUIDES / page).read_text(encoding="utf-8").split(f"\n{title}\n")[1].split("\n## ")[0]
    return section.split(f"```{language}\n")[1].split("```")[0]


def without_reading_rules(folder):
    """Gives a saved model the metadata of release 0.6.0."""
    file = folder / "model.safetensors"
    file.write_bytes(file.read_bytes().replace(b'"tributary.reading"', b'"something.ignored"'))
    return folder


def stages(folder):
    return json.loads(Path(folder, "model-card.json").read_text(encoding="utf-8"))["stages"]["jobs"]


class OwnModel(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder.name)
        os.environ["XDG_CACHE_HOME"], cache = folder.name, os.environ.get("XDG_CACHE_HOME", "")
        self.addCleanup(os.environ.__setitem__, "XDG_CACHE_HOME", cache)
        self.shared_cache = {**os.environ, "XDG_CACHE_HOME": cache}
        torch.manual_seed(0)
        self.x = numpy.random.default_rng(0).normal(size=(600, 4)).astype("float32")
        self.classes = self.x[:, :3].argmax(1)

    def test_the_guide_pretrains_an_encoder_and_adds_a_head(self):
        title = "## Pre-train an encoder, and add a head"
        command, script, names = code(GUIDE, title, "sh").split(), code(GUIDE, title), {}
        subprocess.run([sys.executable, "-m", *command], check=True, env=self.shared_cache)
        self.assertLess(len(script.splitlines()), 40)
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            exec(script, names)
        wet, dry = map(float, printed.getvalue().split("dry periods:\n")[1].split()[:2])
        self.assertGreater(wet, 2 * dry)
        # The probabilities are better than the constant one of 13 %, whose log loss is 0.384.
        logits, rain = torch.tensor(names["logits"]), torch.tensor(names["test"]["rain"])
        self.assertLess(functional.binary_cross_entropy_with_logits(logits, rain), 0.38)
        epsilons = [stage["guarantee"]["epsilon"] for stage in stages(names["model"].save("head"))]
        numpy.testing.assert_allclose(epsilons, [2, 2], atol=0.2)
        # The saved folder needs no other file.
        numpy.testing.assert_array_equal(tributary.load_model("head").predict(names["test"]["hours"]), names["logits"])

        exec(code(GUIDE, "## At real agencies"), names)
        self.assertEqual([stage["mode"] for stage in stages(names["own"].save("own"))], ["record", "none"])

    def test_every_form_of_the_records_gives_the_same_model(self):
        net, x, y = nn.Linear(4, 3), self.x, self.classes
        before = net.weight.detach().clone()
        numpy.savez("records.npz", x=x, y=y)
        accuracy = {"accuracy": (lambda output, y: (output.argmax(1) == y).float().mean(), 0, 1)}
        options = {"model": net, "loss": functional.cross_entropy, "metrics": accuracy, **QUICK}
        model = tributary.fit({"x": x, "y": y}, "y", **options)
        self.assertGreater(model.run.summary["metrics"]["accuracy"], 0.85)
        self.assertTrue(torch.equal(net.weight, before))
        outputs = model.module(torch.from_numpy(x)).detach().numpy()
        numpy.testing.assert_allclose(pickle.loads(pickle.dumps(model)).predict(x), outputs, atol=1e-5)
        for data, target in [
            (x, y),
            (torch.utils.data.TensorDataset(torch.from_numpy(x), torch.from_numpy(y)), None),
            (pandas.DataFrame({"x": list(x), "y": y}), "y"),
            ("records.npz", "y"),
        ]:
            with self.subTest(type(data).__name__):
                numpy.testing.assert_allclose(tributary.fit(data, target, **options).predict(x), outputs, atol=1e-4)

    def test_columns_of_numbers_fill_one_argument(self):
        frame = pandas.DataFrame(self.x, columns=[*"dcba"]).assign(ill=self.x[:, 0] > 0, clinic=["north", "east", "west"] * 200)
        model = tributary.fit(frame, "ill", site="clinic", model=nn.Linear(4, 1), **QUICK)
        logits = model.predict(frame[[*"abcd"]])
        self.assertGreater(((logits[:, 0] > 0) == frame["ill"]).mean(), 0.9)
        numpy.testing.assert_allclose(logits, model.module(torch.from_numpy(self.x)).detach(), atol=1e-5)

    def test_copied_weights_are_still_a_stage(self):
        first = tributary.fit(self.x, model=nn.Linear(4, 4), epsilon=3, rounds=3, out="results", progress=False)
        head = nn.Sequential(nn.Linear(4, 4), nn.Linear(4, 3))
        head[0].load_state_dict(first.module.state_dict())
        second = tributary.fit(self.x, self.classes, model=head, epsilon=1, rounds=3, out="results", progress=False)
        self.assertEqual([round(stage["guarantee"]["epsilon"]) for stage in stages("results")], [3, 1])
        tributary.fit(self.x, self.classes, model=second.module, epsilon=2, rounds=3, out="results", progress=False)
        self.assertEqual([round(stage["guarantee"]["epsilon"]) for stage in stages("results")], [3, 1, 2])

    def test_a_loss_can_penalise_the_callers_module(self):
        net = nn.Linear(4, 1)
        model = tributary.fit(self.x, self.x[:, :1], model=net, loss=lambda o, y: (o - y) ** 2 + 100 * net.weight.square().sum(), **QUICK)
        self.assertLess(model.module.weight.abs().max(), 0.1)

    def test_whole_numbers_are_a_regression_whose_loss_has_wide_enough_bounds(self):
        days = (3 * self.x[:, 0]).round().astype(int)
        model = tributary.fit(self.x, days, model=nn.Linear(4, 1), learning_rate=0.2, **QUICK)
        self.assertLess(numpy.mean((model.predict(self.x)[:, 0] - days) ** 2), 0.5)
        self.assertGreater(model.run.model.description["model"]["loss"]["max"], 4 * days.var())

    def test_a_skewed_regression_without_noise_is_unbiased_at_any_scale_of_the_loss(self):
        rain = numpy.where(numpy.arange(600) % 20 == 0, 20, 0).astype("float32")[:, None] + self.x[:, :1]
        records = {"x": self.x, "y": rain}
        for scale in (1e-4, 1e7):
            options = {**QUICK, "rounds": 80, "loss": lambda out, y, scale=scale: scale * functional.mse_loss(out, y)}
            model = tributary.fit(records, "y", model=nn.Linear(4, 1), test=records, **options)
            mean = model.run.summary["calibration"]["means"][0]["overall"]
            numpy.testing.assert_allclose([mean["predicted"], mean["observed"]], [model.predict(self.x).mean(), rain.mean()], rtol=1e-3)
            self.assertAlmostEqual(mean["predicted"], mean["observed"], delta=0.1)
        again = tributary.simulate(model.job.with_name("scenario.toml"), no_comparisons=True, progress=False)
        self.assertEqual(again.summary["job_hash"], model.run.summary["job_hash"])

    def test_a_later_period_is_scored_against_its_real_targets(self):
        later = {"x": 2 * self.x, "y": self.x[:, :2] + 10}
        with self.assertWarnsRegex(tributary.TributaryWarning, "test table: y is beyond the bounds"):
            model = tributary.fit(self.x, self.x[:, :2], model=nn.Linear(4, 2), test=later, **{**QUICK, "rounds": 3})
        error = numpy.mean((model.predict(later["x"]) - later["y"]) ** 2)
        self.assertAlmostEqual(model.run.summary["test_log_loss"], error, delta=0.01)

    def test_a_default_classifier_gets_neither_a_mean_of_logits_nor_advice_to_use_the_defaults(self):
        net = nn.Sequential(nn.Linear(4, 400), nn.Linear(400, 8), nn.Linear(8, 1))
        labels = (self.x[:, :1] > 0).astype("float32")
        summary = tributary.fit(self.x, labels, model=net, loss=nn.BCEWithLogitsLoss(), epsilon=8, progress=False).run.summary
        self.assertEqual((summary["calibration"]["means"], summary["default_training"]), ([], True))

    def test_defaults_learn_a_rare_class_at_any_scale_of_the_loss(self):
        draw = numpy.random.default_rng(1)
        x = draw.normal(size=(3000, 4)).astype("float32")
        y = (draw.random(3000) < 1 / (1 + numpy.exp(3 - x[:, 0]))).astype("float32")[:, None]
        norms = []
        for scale in (0.001, 1000):
            loss = functools.partial(lambda scale, o, y: scale * functional.binary_cross_entropy_with_logits(o, y), scale)
            model = tributary.fit(x, y, model=nn.Linear(4, 1), loss=loss, epsilon=4, progress=False)
            norms.append(model.run.summary["clip_norm"] / scale)
            logits = torch.from_numpy(model.predict(x))
            constant = functional.binary_cross_entropy(torch.full_like(logits, y.mean()), torch.from_numpy(y))
            self.assertLess(functional.binary_cross_entropy_with_logits(logits, torch.from_numpy(y)), constant)
        self.assertTrue(all(1.5 < norm < 10 for norm in norms), norms)

    def test_records_without_a_target_do_not_lower_the_clip_norm(self):
        draw = numpy.random.default_rng(1)
        x = draw.normal(size=(4000, 4)).astype("float32")
        y = (draw.random(4000) < 1 / (1 + numpy.exp(2.5 - x[:, 0]))).astype("float32")[:, None]
        y[draw.random(4000) < 0.7] = numpy.nan
        model = tributary.fit(x, y, model=nn.Linear(4, 1), loss=nn.BCEWithLogitsLoss(), epsilon=8, progress=False)
        self.assertGreater(model.run.summary["clip_norm"], 1)
        numpy.testing.assert_allclose(model.module.weight.detach()[0], [1, 0, 0, 0], atol=0.4)

    def test_a_wholly_ignored_record_is_not_scored(self):
        classes = numpy.where(numpy.arange(600) % 4 == 0, -100, self.classes)
        model = tributary.fit(self.x, classes, model=nn.Linear(4, 3), loss=nn.CrossEntropyLoss(), **QUICK)
        self.assertGreater((model.predict(self.x).argmax(1) == self.classes).mean(), 0.85)

    def test_fill_values_of_the_card_apply_to_later_records(self):
        is_gap = numpy.random.default_rng(2).random(self.x.shape) < 0.2
        filled, with_gaps = ({"x": numpy.where(is_gap, mark, self.x), "y": numpy.where(is_gap[:, 0], mark, self.x[:, 1])} for mark in (-99.9, numpy.nan))
        Path("site").mkdir()
        for name in ("site/records.npz", "new.npz"):
            numpy.savez(name, **filled)
        columns = {"x": "array = { shape = [4], min = -5, max = 5 }", "y": "number = { min = -5, max = 5 }"}
        card = "".join(f'[columns.{name}]\n{kind}\nmissing = ["-99.9"]\n' for name, kind in columns.items())
        Path("records.card.toml").write_text(card, encoding="utf-8")
        options = {**QUICK, "rounds": 3, "target": "y"}
        model = tributary.fit("site/records.npz", model=nn.Sequential(nn.Linear(4, 2), nn.Linear(2, 1)), **options)
        expected = model.predict(with_gaps)
        for records in (filled, "new.npz"):
            numpy.testing.assert_array_equal(tributary.load_model(model.save("saved")).predict(records), expected)
        tributary.write_table(filled, "new.parquet")
        numpy.testing.assert_array_equal(model.predict("new.parquet"), expected)
        earlier = without_reading_rules(model.save("earlier"))
        (earlier / "fill-values.json").write_text('{"x": [-99.9]}')
        numpy.testing.assert_array_equal(tributary.load_model(earlier).predict(filled), expected)
        with self.assertWarnsRegex(tributary.TributaryWarning, r"fill values \[-99.9\] of column 'x'"):
            tributary.load_model(earlier).predict("new.parquet")
        head = nn.Sequential(model.module[0].requires_grad_(False), nn.Linear(2, 1))
        heads = [model.adapt(records, head=head, target="y", rounds=3, progress=False) for records in (filled, with_gaps)]
        self.assertIn("One agency adapted the model", heads[0].report.read_text(encoding="utf-8"))
        self.assertEqual(*(own.run.model.description["data"] for own in heads))
        self.assertEqual(*((own.run.folder / "data/test.csv").read_bytes() for own in heads))

    def test_a_head_reads_gaps_as_its_encoder_did(self):
        is_gap = numpy.random.default_rng(2).random(self.x.shape) < 0.2
        filled = numpy.where(is_gap, -99, self.x + 6)
        numpy.savez("records.npz", depth=filled)
        card = '[columns.depth]\narray = { shape = [4], min = 1, max = 21 }\nmissing = ["-99"]\n'
        Path("records.card.toml").write_text(card, encoding="utf-8")
        model = tributary.fit("records.npz", model=nn.Linear(4, 4), **{**QUICK, "rounds": 1})
        head = nn.Sequential(model.module.requires_grad_(False), nn.Linear(4, 1))
        options = {"head": head, "target": self.x[:, :1], "rounds": 1, "progress": False}
        own = model.adapt(filled, **options)
        expected = own.module(torch.from_numpy(numpy.where(is_gap, 11, filled))).detach()
        numpy.testing.assert_allclose(own.predict(filled), expected, atol=1e-4)
        without_reading_rules(model.save("release"))
        with self.assertWarnsRegex(tributary.TributaryWarning, "from -99 to .* read 1 to 21"):
            tributary.adapt("release", {"depth": filled}, **options)

    def test_an_earlier_stage_is_not_sought_on_the_hub(self):
        with self.assertRaisesRegex(ValueError, "builds on that of job 0123456789ab"):
            complete({"base": {"name": "model-of-job-0123456789ab"}}, {})

    def test_a_card_does_not_choose_the_loss_of_a_mask(self):
        tributary.write_table({"x": self.x, "mask": self.x > 0}, "masks.parquet")
        with self.assertRaisesRegex(ValueError, "classes or amounts"):
            tributary.fit("masks.parquet", "mask", model=nn.Linear(4, 4))

    def test_what_a_job_cannot_keep_is_named(self):
        class Flipping(nn.Linear):
            def forward(self, x):
                return super().forward(x.flip(1) if self.training and random.random() < 1e-9 else x)

        with self.assertRaisesRegex(tributary.ExportError, "with Python or NumPy"):
            tributary.export(Flipping(4, 3), {"x": torch.rand(4), "y": 1}, target="y")
        with self.assertWarnsRegex(tributary.TributaryWarning, "y goes up to 3"):
            tributary.fit(self.x, self.classes + 1, model=nn.Linear(4, 3), **{**QUICK, "rounds": 1})

    def test_vectors_of_a_file_have_their_real_bounds(self):
        kelvins = 290 + numpy.random.default_rng(0).random((600, 32))
        frame = pandas.DataFrame({"x": kelvins.tolist(), "y": kelvins.mean(1)})
        frame.to_parquet("table.parquet")
        column = as_file("table.parquet", Path("unused.parquet"), None, {})[1]["x"]
        self.assertEqual((column.min, column.max), (kelvins.min(), kelvins.max()))
        frame.to_json("table.jsonl", orient="records", lines=True)
        with self.assertRaisesRegex(ValueError, r"array = \{ shape = \[32\]"):
            tributary.fit("table.jsonl", "y", model=nn.Linear(32, 1))

    def test_a_network_reads_a_folder_of_pictures_with_named_classes(self):
        from PIL import Image

        pictures = numpy.random.default_rng(0).integers(0, 50, (120, 4, 6, 3), "uint8")
        for at, picture in enumerate(pictures):
            picture[..., at // 40] += 200
            folder = Path("scans", ["None", "mild", "severe"][at // 40])
            folder.mkdir(parents=True, exist_ok=True)
            Image.fromarray(picture).save(folder / f"{at:03}.png")
        module = nn.Sequential(nn.GroupNorm(1, 3), nn.Conv2d(3, 3, (4, 6)), nn.Flatten())
        model = tributary.fit("scans", "label", model=module, seed=1, **QUICK)
        self.assertEqual(model.description["data"]["class_names"], {"label": ["None", "mild", "severe"]})
        outputs = model.predict("scans")
        self.assertEqual(outputs.argmax(1).tolist(), [at // 40 for at in range(120)])
        expected = model.module(torch.tensor(pictures).permute(0, 3, 1, 2).float())
        numpy.testing.assert_allclose(outputs, expected.detach().numpy(), atol=1e-3)
        Path("scans/mild").rename("elsewhere")
        adapted = tributary.adapt(model, "scans", head=model.module, target="label", rounds=1, progress=False)
        self.assertEqual(adapted.description["data"]["class_names"], {"label": ["None", "mild", "severe"]})

    def test_unclear_columns_are_refused(self):
        data = {"scan": self.x, "noise": self.x, "animal": ["cat", "dog"] * 300, "class": self.classes}
        with self.assertRaisesRegex(ValueError, r"inputs=\["):
            tributary.fit(data, "class", model=nn.Linear(4, 3))
        with self.assertRaisesRegex(ValueError, "numbers from 0"):
            tributary.fit(data, "animal", model=nn.Linear(4, 2), inputs="scan")
        with self.assertRaisesRegex(TypeError, "fill values by NaN"):
            tributary.fit(self.x, self.classes, model=nn.Linear(4, 3), missing=-9999)
        with self.assertRaisesRegex(TypeError, "model must take no arguments"):
            tributary.fit(data, "class", model=nn.Linear)

    def write_sites(self, targets_by_agency):
        """Writes the guide's folder, in which ``fever`` is the sign of the first input, and ``rash`` that of the second."""
        for (agency, targets), x in zip(targets_by_agency.items(), numpy.split(self.x.clip(-3, 3), len(targets_by_agency))):
            labels = {name: (x[:, ["fever", "rash"].index(name)] > 0).astype("float32") for name in targets}
            os.makedirs(f"sites/{agency}")
            tributary.write_table({"x": x, **labels}, f"sites/{agency}/reports.parquet", bounds={"x": (-3, 3), **dict.fromkeys(labels, (0, 1))})

    def test_the_guide_learns_targets_that_some_agencies_lack(self):
        self.write_sites({"east": ["fever"], "isle": [], "north": ["fever", "rash"], "south": ["rash"], "west": ["rash"]})
        names = {"tributary": tributary, "nn": nn}
        with contextlib.redirect_stdout(io.StringIO()) as printed, contextlib.redirect_stderr(printed):
            with self.assertWarnsRegex(Warning, "isle is left out, because it does not offer fever or rash"):
                exec(code(GUIDE, "## Several targets"), names)
        found = re.findall(r"(\w+): test AUC ([\d.]+), test loss [\d.]+, (\d+) training labels, (\d+) test labels", printed.getvalue())
        self.assertEqual([(name, int(training) + int(test)) for name, _, training, test in found], [("fever", 240), ("rash", 360)])
        self.assertGreater(min(float(auc) for _, auc, _, _ in found), 0.9)
        self.assertIn("The labels of fever come from 2 of 4 agencies: east, north.", printed.getvalue())

    def test_an_agency_is_left_out_if_the_loss_needs_a_target_that_it_lacks(self):
        both = ["fever", "rash"]
        self.write_sites({"east": ["fever"], "north": both, "south": both, "west": both})
        def weighted(logits, fever, rash):
            return (logits[:, 0] - fever) ** 2 * (1 + rash)
        with self.assertWarnsRegex(Warning, "east is left out, because it does not offer rash, and the loss needs the targets together"):
            plan = tributary.local("sites", progress=False).fit("reports", both, model=nn.Linear(4, 1), loss=weighted, plan=True)
        self.assertIn('agencies = ["north", "south", "west"]', plan.job_file)

    def test_each_target_is_scored_against_the_output_that_its_loss_reads(self):
        def loss(output, first, second, kind):
            terms = [functional.binary_cross_entropy_with_logits(output[:, at], labels) for at, labels in ((4, first), (3, second))]
            return sum(terms) + functional.cross_entropy(output[:, :3], kind)
        x = torch.tensor(self.x)
        data = {"x": x, "first": (x[:, 0] > 0).float(), "second": (x[:, 1] + x[:, 3] > 0).float(), "kind": torch.tensor(self.classes)}
        data["second"][::2] = torch.nan
        train, test = ({name: values[part] for name, values in data.items()} for part in (slice(400), slice(400, None)))
        model = tributary.fit(train, ["first", "second", "kind"], model=nn.Linear(4, 5), loss=loss, test=test, **{**QUICK, "rounds": 3})
        first, second, kind = model.run.summary["targets"]
        self.assertEqual([(each["labels"], each["test_labels"]) for each in (first, second, kind)], [(400, 200), (200, 100), (400, 200)])
        output = model.module(test["x"]).detach()
        for scores, logits, labels in ((first, output[:, 4], test["first"]), (second, output[1::2, 3], test["second"][1::2])):
            self.assertAlmostEqual(scores["loss"], functional.binary_cross_entropy_with_logits(logits, labels).item(), 4)
            self.assertAlmostEqual(scores["auc"], (logits[labels == 1, None] > logits[labels == 0]).float().mean().item(), 3)
        self.assertAlmostEqual(kind["loss"], functional.cross_entropy(output[:, :3], test["kind"]).item(), 4)
        self.assertIsNone(kind["auc"])

    def test_an_output_without_labels_is_named(self):
        y = (self.x[:, :3] > 0).astype("float32")
        y[:, 2] = numpy.nan
        arguments = {"model": nn.Linear(4, 3), "loss": nn.BCEWithLogitsLoss(), **QUICK}
        with self.assertRaisesRegex(tributary.SimulationError, r"the target y\[2\] has no label in any training record"):
            tributary.fit(self.x, y, **arguments)
        with self.assertWarnsRegex(Warning, "UNRELIABLE"):
            model = tributary.fit(self.x, y, show_withheld=True, **arguments)
        self.assertEqual([(each["name"], each["labels"]) for each in model.run.summary["targets"]], [("y[0]", 480), ("y[1]", 480), ("y[2]", 0)])

    def test_a_large_embedding_with_computed_indices_trains_only_the_rows_that_are_read(self):
        class Codes(nn.Module):
            def __init__(self):
                super().__init__()
                self.table, self.head = nn.Embedding(1 << 14, 16, padding_idx=0), nn.Linear(16, 1)

            def forward(self, x):
                return self.head(self.table(x.long() * 100).mean(1))[:, 0]

        module, x = Codes(), torch.randint(8, (600, 3))
        options = {**QUICK, "rounds": 3, "weight_decay": 0}
        model = tributary.fit(x, x[:, 0] % 2.0, model=module, loss=nn.BCEWithLogitsLoss(), **options)
        changed = (model.module.table.weight - module.table.weight).abs().amax(1) > 1e-4
        self.assertEqual(changed.nonzero()[:, 0].tolist(), list(range(100, 800, 100)))

    def test_a_sweep_varies_the_job_of_fit(self):
        script = code(REFERENCE, "## Job files and sweeps")
        names = {"tributary": tributary, "x": self.x, "y": self.classes, "Net": lambda: nn.Linear(4, 3)}
        exec(script.replace("seeds=10", "seeds=2").replace("[0.5, 1, 2, 4, 8]", "[1, 8], rounds=2"), names)
        self.assertTrue(Path("loss.png").is_file())
        self.assertEqual(list(names["sweep"].table["seeds"]), [2, 2])

    def test_a_job_with_a_label_takes_a_network(self):
        job = (GUIDES / "reference/training/jobs.md").read_text(encoding="utf-8").split("```toml\n")[1].split("```")[0]
        Path("visits-job.toml").write_text(job.replace("[data]", "[training]\nrounds = 2\n\n[data]"), encoding="utf-8")
        chance, wards, answers, names = random.Random(1), ["surgery", "medicine"], ["yes", "no"], {}
        rows = [f"{chance.randrange(100)},{chance.choice(wards)},{chance.choice(answers)}\n" for _ in range(600)]
        Path("visits.csv").write_text("age,ward,back\n" + "".join(rows), encoding="utf-8")
        # Comparisons take ten times as long as the run, and `simulations/simulator/tests/families.rs` has those of such a network.
        script = code(REFERENCE, "## Jobs with a label").replace('"results")', '"results", no_comparisons=True)')
        exec("import tributary\nfrom torch import nn, zeros\n" + script, names)
        self.assertEqual(names["run"].summary["training_rounds"], 2)
        self.assertEqual(len(names["run"].model.inputs("visits.csv")), len(rows))


if __name__ == "__main__":
    unittest.main()
