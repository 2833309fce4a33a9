"""The arguments of an experiment in ``fit`` and ``sweep``, on the built-in perceptron."""

import sys
import tempfile
import unittest
import warnings
from pathlib import Path
from unittest import mock

import matplotlib
import numpy
import pandas
import polars
import pyarrow
import tomllib
import tributary
from tributary._experiment.arguments import ALGORITHMS

from experiments.data import (
    SIZES,
    blobs,
    fit,
    largest_difference,
    quiet,
    sweep,
    unequal_agencies,
)

matplotlib.use("agg")
ROOT = Path(__file__).parents[3]


def frame(x, y):
    return pandas.DataFrame(x, columns=[f"x{at}" for at in range(6)]).assign(label=y)


def labels_by_agency(**arguments):
    seen = []

    class Observer:
        def train(self, model, records, state):
            seen.append(records["y"].astype(int))
            return model

    fit(*blobs(2000, classes=10), test=blobs(100, 1, classes=10), strategy=Observer(), rounds=1, **arguments)
    return seen


class Checks(unittest.TestCase):
    def test_the_algorithms_are_the_presets_of_the_programs(self):
        presets = tomllib.loads((ROOT / "proto/job-spec/src/spec/training/algorithms.toml").read_text())
        self.assertEqual(set(presets), set(ALGORITHMS))

    def test_a_mistake_is_refused_before_anything_is_read_or_written(self):
        for arguments, problem in [
            ({"algorithm": "fedavg", "epsilon": 2}, 'privacy_unit="agency".*algorithm="fedsgd".*epsilon=None'),
            ({"local_epochs": 2, "epsilon": 2}, "fedavg trains locally"),
            ({"algorithm": "fedsgd", "epsilon": 2, "privacy_unit": "agency"}, "fedsgd sends gradients"),
            ({"algorithm": "fedsgd", "batch_size": 8}, "batch_size describes local training"),
            ({"algorithm": "fedprx"}, "did you mean 'fedprox'"),
            ({"algorithm": ["fedavg", "fedprox"]}, "tributary.sweep takes lists"),
            ({"algorithm": "fedavg", "proximal_mu": 0.1}, 'belongs to algorithm="fedprox"'),
            ({"partition": "dirichlet"}, "needs alpha"),
            ({"alpha": 0.5}, 'alpha belongs to partition="dirichlet"'),
            ({"agencies": 2}, "at least 3"),
            ({"agencies": 5, "agencies_per_round": 6}, "only 5 agencies"),
            ({"agencies": 5, "site": "hospital"}, "already say which agency"),
            ({"test": "test.csv", "test_share": 0.1}, "give one of them"),
            ({"clients": 20}, "the closest is agencies"),
            ({"model": object(), "class_weight": "balanced"}, "class_weight is for the built-in models"),
            ({"epsilom": 1}, "did you mean epsilon"),
        ]:
            with self.subTest(problem), tempfile.TemporaryDirectory() as folder:
                with self.assertRaisesRegex((TypeError, ValueError, tributary.SimulationError), problem):
                    fit("absent.csv", "y", out=folder, **arguments)
                self.assertEqual(list(Path(folder).iterdir()), [])

    def test_constant_columns_share_one_line(self):
        x, y = blobs(100)
        with quiet() as said:
            fitted = tributary.fit(numpy.hstack([x, numpy.zeros((100, 50))]), y, rounds=2, no_comparisons=True, progress=False)
        self.assertEqual(said.getvalue().count("is left out"), 1)
        self.assertEqual(sum(each["topic"] == "left_out" for each in fitted.decisions), 50)


class Data(unittest.TestCase):
    def test_every_form_of_partitions_gives_the_same_model(self):
        pairs, test = unequal_agencies(), blobs(80, 7)
        frames, arguments = [frame(*pair) for pair in pairs], {"algorithm": "fedavg", "batch_size": "full"}
        expected = fit(pairs, test=test, **arguments)
        # The smallest partition is below the size from which a `site` gets its own agency.
        self.assertEqual(list(expected.run.summary["declared_records"].values()), list(SIZES))
        self.assertEqual(expected.run.summary["test_records"], 80)
        named = {f"Site {letter}": each for letter, each in zip("ABCDEF", frames)}
        for partitions in (frames, named, [*map(polars.from_pandas, frames)], [*map(pyarrow.table, frames)]):
            fitted = fit(partitions, "label", test=frame(*test), **arguments)
            self.assertLess(largest_difference(fitted.run.model.tensors, expected.run.model.tensors), 1e-5)
            self.assertEqual(fitted.run.summary["agencies"][0], "site-a" if partitions is named else "a001")

    def test_partitions_that_do_not_fit_together_are_refused(self):
        frames = [frame(*pair) for pair in unequal_agencies()]
        for partitions, problem in [
            ([*frames, frames[0].drop(columns="x1")], "partition 6 has the columns"),
            ([*frames, frames[0][:0]], "partition 6 has no records"),
            (frames[:2], "at least 3 agencies"),
        ]:
            with self.assertRaisesRegex(ValueError, problem):
                fit(partitions, "label")
        with self.assertRaisesRegex(ValueError, r"\['north', 'south'\] would not be used"):
            fit(dict(zip(["train", "test", "north", "south"], frames)), "label")

    def test_the_peers_dirichlet_and_shards_skew_the_labels(self):
        skewed = labels_by_agency(agencies=50, partition="dirichlet", alpha=0.3)
        self.assertEqual(sum(map(len, skewed)), 2000)
        expected = numpy.random.default_rng(1).dirichlet([0.3] * 10, 5000).max(1).mean()
        self.assertAlmostEqual(numpy.mean([numpy.bincount(each).max() / len(each) for each in skewed]), expected, delta=0.06)
        self.assertEqual(len(labels_by_agency(agencies=100, partition="dirichlet", alpha=0.001)), 100)
        shards = labels_by_agency(agencies=20, partition="shards")
        self.assertEqual({len(each) for each in shards}, {100})
        # A shard may straddle two classes.
        self.assertLessEqual(max(len(set(each)) for each in shards), 4)
        self.assertEqual(numpy.median([len(set(each)) for each in shards]), 2)

    def test_the_released_dirichlet_states_the_peers_alpha(self):
        settings = {"partition.by": "dirichlet", "partition.alpha": 0.4}
        with quiet() as said:
            tributary.fit(*blobs(200), rounds=2, no_comparisons=True, settings=settings)
        self.assertIn("about alpha 0.1 per class in Flower", said.getvalue())

    def test_the_card_counts_dropouts_as_missed_rounds_but_not_unsampled_agencies(self):
        def missed(**arguments):
            folder = fit(unequal_agencies(), algorithm="fedavg", seed=1, settings={"card.name_agencies": True}, **arguments).run.folder
            return "Missed rounds" in (folder / "model-card.md").read_text()

        self.assertEqual([missed(agency_dropout=0.3), missed(agencies_per_round=3), missed()], [True, False, False])

    def test_the_full_protocol_gives_the_model_of_the_plain_sums(self):
        models = [fit(unequal_agencies(), algorithm="fedyogi", protocol=protocol).run.model.tensors for protocol in ("sums", "full")]
        self.assertEqual(largest_difference(*models), 0)


class Sweeps(unittest.TestCase):
    def test_algorithm_and_privacy_unit_stay_apart_and_invalid_cells_are_skipped(self):
        x, y = blobs(600)
        arguments = {"algorithm": ["fedavg", "fedsgd"], "privacy_unit": ["agency", "record"], "epsilon": [None, 2, 8], "local_epochs": 1}
        with quiet(), warnings.catch_warnings(record=True) as caught:
            warnings.simplefilter("always")
            found = tributary.sweep(table=x, target=y, agencies=10, rounds=6, seeds=2, progress=False, **arguments)
        rows = list(zip(found.table["algorithm"], found.table["privacy_unit"], found.table["target"].fillna(0)))
        units = {"fedavg": "agency", "fedsgd": "record"}
        self.assertEqual(rows, [(name, unit if eps else "none", eps) for name, unit in units.items() for eps in (0, 2, 8)])
        self.assertEqual(sum(str(each.message).startswith("skipping") for each in caught), 4)
        self.assertIn("noise can protect only the whole agency", (found.folder / "results.md").read_text())
        names = {text.get_text() for text in found.plot("epsilon").get_legend().get_texts()}
        self.assertEqual(names, {"fedavg, no privacy", "fedsgd, no privacy", "fedavg, agency-level privacy", "fedsgd, record-level privacy"})
        self.assertIn("fedavg, agency-level privacy", (found.folder / "against-epsilon.svg").read_text())
        curves = found.plot("round", epsilons=[None]).lines
        self.assertEqual([list(line.get_xdata()) for line in curves], [list(range(7))] * 2)
        self.assertAlmostEqual(curves[0].get_ydata()[-1], found.table["accuracy"][0])

    def test_a_cell_is_the_fit_with_the_same_arguments(self):
        (x, y), common = blobs(400), {"agencies": 8, "rounds": 4, "test": blobs(200, 1), "epsilon": None, "batch_size": "full"}
        varied = {"algorithm": ["fedavg", "fedprox"], "proximal_mu": [0.1, 1], "partition": ["iid", "dirichlet"], "alpha": 0.2}
        found = sweep(table=x, target=y, seeds=[3], **common, **varied)
        self.assertEqual(len(found.table), 6)
        losses = found.curves[(found.curves["metric"] == "loss") & (found.curves["round"] == 4)]["mean"]
        alone = fit(x, y, seed=3, algorithm="fedprox", proximal_mu=1, partition="dirichlet", alpha=0.2, **common)
        self.assertAlmostEqual(losses.iloc[-1], alone.run.summary["test_log_loss"], places=5)
        self.assertEqual(len(set(losses)), 6)

    def test_none_in_a_list_is_a_cell_with_the_default(self):
        common = {"table": blobs(300)[0], "target": blobs(300)[1], "epsilon": None, "rounds": 3, "algorithm": "fedavg"}
        found = sweep(**common, clip_norm=[None, 0.01]).table
        self.assertEqual(list(found["label"]), ["fedavg, default clip_norm", "fedavg, clip_norm 0.01"])
        self.assertEqual(list(found["accuracy"]), [sweep(**common, clip_norm=each).table["accuracy"].item() for each in (None, 0.01)])
        self.assertGreater(*found["accuracy"])

    def test_a_setting_neither_hides_a_list_nor_spoils_other_algorithms(self):
        common = {"table": blobs(300)[0], "target": blobs(300)[1], "epsilon": None, "rounds": 3}
        with self.assertRaisesRegex(ValueError, "has a list of values, and one value in settings"):
            sweep(**common, local_learning_rate=[0.01, 0.3], settings={"training.local.learning_rate": 0.1})
        usual, slow = (
            list(sweep(**common, algorithm=["fedavg", "fedadam"], settings=settings).table["accuracy"])
            for settings in ({}, {"training.server.tau": 100.0})
        )
        self.assertEqual(usual[0], slow[0])
        self.assertGreater(usual[1], slow[1])

    def test_a_huge_grid_is_refused_with_its_size(self):
        lists = {"local_learning_rate": numpy.linspace(0.01, 1, 100), "local_epochs": range(1, 101), "batch_size": range(1, 101)}
        with self.assertRaisesRegex(ValueError, "1,000,000 combinations"):
            sweep(table="absent.csv", target="y", epsilon=None, **lists)

    def test_a_legend_shows_names_as_text(self):
        class Still:
            def server_step(self, model, update):
                return model

        found = sweep(table=blobs(200)[0], target=blobs(200)[1], epsilon=None, rounds=2, strategy={"_first": Still(), "$a_b_c$": Still()})
        with tempfile.TemporaryDirectory() as folder:
            legend = found.plot("round", file=Path(folder, "curves.png")).get_legend()
        self.assertEqual([sum(name in text.get_text() for text in legend.get_texts()) for name in ("_first", "a_b_c")], [1, 1])

    def test_partition_names_a_rule_or_the_queue_of_slurm(self):
        scenario = fit(*blobs(300), hidden=[4]).run.folder / "from-python/scenario.toml"
        found = sweep(scenario, vary={"partition": "dirichlet", "alpha": [0.1, 10]})
        self.assertEqual(list(found.runs["partition.alpha"]), [0.1, 10])
        with mock.patch.object(sys.modules["tributary.sweep"], "call", side_effect=InterruptedError) as call, self.assertRaises(InterruptedError):
            sweep(scenario, slurm=True, partition="gpu")
        self.assertEqual(call.call_args.args[3]["partition"], "gpu")

    def test_an_algorithm_replaces_the_optimiser_of_a_saved_job(self):
        (x, y), vary = blobs(400), {"algorithm": "fedavg", "mode": "none", "training.local.batch_size": 1000}
        accuracies = []
        for settings in ({"training.optimiser": "adam"}, {"training.momentum": 0.8, "privacy.clip_norm": 0.01}):
            with tempfile.TemporaryDirectory() as folder:
                fit(x, y, hidden=[8], epsilon=1, rounds=12, out=folder, settings=settings)
                found = sweep(Path(folder, "from-python/scenario.toml"), vary=vary)
                accuracies.append(list(found.curves["mean"]))
        numpy.testing.assert_allclose(*accuracies, atol=1e-5)
