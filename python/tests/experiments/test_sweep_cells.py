"""A sweep's cell is a ``fit``: the same start, checks and scores. Needs torch."""

import unittest
import warnings

import numpy
import pandas
import torch
import tributary
from torch import nn
from torch.nn import functional

from experiments import plain
from experiments.data import blobs, fit, sweep

TRAINING = {"epsilon": None, "rounds": 2, "local_steps": 2, "batch_size": "full", "local_learning_rate": 0.1}


def network():
    return nn.Sequential(nn.Linear(6, 8), nn.ReLU(), nn.Linear(8, 4))


def hospitals(size, seed):
    return {name: blobs(size + 10 * at, seed + at) for at, name in enumerate(["north", "south", "west"])}


def accuracy(module, records):
    return (module(torch.tensor(records[0])).argmax(1).numpy() == records[1]).mean()


def list_warnings(function, **arguments):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        function(**{"progress": False, "epsilon": None, "algorithm": "fedavg", "rounds": 3, **arguments})
    return [str(each.message) for each in caught if isinstance(each.message, tributary.TributaryWarning)]


class Starts(unittest.TestCase):
    def test_a_function_builds_the_module_under_each_seed(self):
        train, test = hospitals(40, 0), blobs(100, 9)
        results = sweep(table=train, test=test, model=network, seeds=[3, 5], **TRAINING)
        for seed, loss in zip((3, 5), results.runs["loss"]):
            torch.manual_seed(seed)
            expected = plain.fedavg(network(), list(train.values()), functional.cross_entropy, 2, 0.1, 2)
            self.assertAlmostEqual(loss, functional.cross_entropy(expected(torch.tensor(test[0])), torch.tensor(test[1])).item(), places=4)
            plain.assert_same(fit(train, test=test, model=network, seed=seed, **TRAINING).module, expected)
        self.assertGreater(results.table["loss_high"][0], results.table["loss"][0] + 0.01)

    def test_each_seed_has_its_own_frozen_layers(self):
        def with_frozen_layer():
            module = network()
            module[0].requires_grad_(False)
            return module

        arguments = {"test": blobs(100, 9), "model": with_frozen_layer, **TRAINING}
        results = sweep(table=hospitals(40, 0), seeds=[1, 2], **arguments)
        self.assertAlmostEqual(results.runs["loss"][1], fit(hospitals(40, 0), seed=2, **arguments).run.summary["test_log_loss"], places=5)

    def test_seeds_that_differ_only_in_buffers_are_refused_in_python(self):
        class RandomFeatures(nn.Linear):
            def __init__(self):
                super().__init__(6, 4, bias=False)
                self.register_buffer("features", torch.randn(6, 6))
                nn.init.zeros_(self.weight)

            def forward(self, x):
                return super().forward(x @ self.features)

        with self.assertRaisesRegex(ValueError, "differ only in their buffers"):
            sweep(table=hospitals(40, 0), model=RandomFeatures, loss=nn.CrossEntropyLoss(reduction="sum"), seeds=2, **TRAINING)

    def test_accents_do_not_cost_an_agency_letters_of_its_name(self):
        fitted = fit({"Zürich 1": blobs(30), "Åbo": blobs(30, 1), "Kraków": blobs(30, 2)}, model=network, **TRAINING)
        self.assertEqual(sorted(fitted.run.agency_scores["agency"]), ["abo", "krakow", "zurich-1"])

    def test_seeds_that_share_their_start_get_no_interval(self):
        module = network()
        for model in (module, lambda: module):
            arguments = {"table": hospitals(40, 0), "model": model, "seeds": 2, **TRAINING}
            results = sweep(**arguments)
            self.assertTrue(results.table["loss_low"].isna().all() and results.curves["low"].isna().all())
            text = (results.folder / "results.md").read_text(encoding="utf-8")
            self.assertTrue("all seeds start from the same weights" in text and "±" not in text)
            with self.assertRaisesRegex(tributary.SimulationError, "same_start: cannot be false"):
                sweep(**arguments, same_start=False)


class Checks(unittest.TestCase):
    def table(self, count, seed):
        random = numpy.random.default_rng(seed)
        weight, ward = random.normal(78, 14, count).round(1), random.choice(["east", "west"], count)
        return pandas.DataFrame({"weight": weight, "ward": ward, "ill": (weight + 4 * random.logistic(size=count) > 78).astype(int)})

    def test_a_sweep_gives_the_warnings_of_a_fit(self):
        table, test = self.table(600, 0), self.table(200, 1)
        flawed = {"another unit": test.assign(weight=2.2 * test["weight"]), "other categories": test.assign(ward="icu"), "reversed": test.assign(ill=1 - test["ill"])}
        for name, test in flawed.items():
            with self.subTest(name):
                single = list_warnings(tributary.fit, table=table, target="ill", test=test, seed=0, no_comparisons=True)
                swept = " ".join(list_warnings(tributary.sweep, table=table, target="ill", test=test, seeds=1))
                self.assertTrue(single)
                for warning in single:
                    self.assertIn(warning.split(". ")[0], swept)


class Agencies(unittest.TestCase):
    def test_each_agency_is_scored_on_its_own_test_set(self):
        train, test = hospitals(40, 0), hospitals(30, 5)
        del test["south"]
        fitted = fit(train, test=test, model=network, seed=0, **TRAINING)
        expected = {name: accuracy(fitted.module, records) for name, records in test.items()}
        for scores in (fitted.run.agency_scores, sweep(table=train, test=test, model=network, **TRAINING).agency_scores):
            self.assertEqual(list(scores["agency"]), list(expected))
            numpy.testing.assert_allclose(scores["accuracy"], list(expected.values()), rtol=1e-6)
        built_in = fit(list(train.values()), test=list(hospitals(30, 5).values()), algorithm="fedavg")
        self.assertEqual(list(built_in.run.sites["test_records"]), [30, 40, 50])

    def test_test_sets_must_belong_to_the_partitions(self):
        train = hospitals(40, 0)
        with self.assertRaisesRegex(ValueError, "'east', which is none of the partitions"):
            fit(train, test={"east": blobs(20)}, model=network)
        with self.assertRaisesRegex(ValueError, "2 sets for 3 agencies"):
            fit(train, test=[blobs(20), blobs(20)], model=network)
        with self.assertRaisesRegex(tributary.SimulationError, "no agency has test records of its own"):
            sweep(table=train, test=blobs(20), model=network, sites=True, **TRAINING)

    def test_baselines_take_the_stated_hyperparameters(self):
        train, test = hospitals(40, 0), hospitals(30, 5)
        stated = {"epochs": 4, "batch_size": 1000, "learning_rate": 0.3}
        results = sweep(table=train, test=test, model=network, compare={"pooled": stated, "alone": stated}, **TRAINING)
        torch.manual_seed(0)
        start, scores = network(), results.agency_scores.set_index(["row", "agency"])["accuracy"]
        pooled = plain.train(start, map(numpy.concatenate, zip(*train.values())), functional.cross_entropy, 0.3, 4)
        for name in train:
            alone = plain.train(start, train[name], functional.cross_entropy, 0.3, 4)
            self.assertAlmostEqual(scores[0, name], accuracy(pooled, test[name]))
            self.assertAlmostEqual(scores[1, name], accuracy(alone, test[name]))
