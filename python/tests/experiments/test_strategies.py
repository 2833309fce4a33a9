"""Strategies and callbacks, on the built-in perceptron."""

import json
import os
import pickle
import random
import subprocess
import tempfile
import traceback
import unittest
from pathlib import Path

import numpy
import tributary

from experiments.data import (
    SIZES,
    blobs,
    fit,
    largest_difference,
    quiet,
    sweep,
    unequal_agencies,
)

# Predictions warn of inputs beyond the training data's range.
TEST = (blobs(100, 7)[0].clip(-1.5, 1.5), blobs(100, 7)[1])
SAMPLED = {"test": TEST, "batch_size": "full", "agencies_per_round": 4, "agency_dropout": 0.3}


class Step:
    def __init__(self, rate=1.0):
        self.rate = rate

    def server_step(self, model, update):
        return {name: model[name] + self.rate * update[name] for name in model}


class Mean:
    def aggregate(self, updates, counts):
        return {name: numpy.average([each[name] for each in updates], axis=0, weights=counts) for name in updates[0]}


class Shift:
    """Moves every weight by an amount."""

    def __init__(self, amount):
        self.amount = amount

    def train(self, model, records, state):
        return {name: value + self.amount for name, value in model.items()}


def tensors(fitted):
    return fitted.run.model.tensors


def command(*words):
    return subprocess.run([os.environ["TRIBUTARY_SIMULATE"], "tributary", *map(str, words)], capture_output=True, text=True, check=False)


class Methods(unittest.TestCase):
    def test_a_step_and_a_mean_in_python_equal_fedavg(self):
        built_in = tensors(fit(unequal_agencies(), algorithm="fedavg", **SAMPLED))
        for strategy in (Step(), Mean()):
            self.assertLess(largest_difference(tensors(fit(unequal_agencies(), strategy=strategy, **SAMPLED)), built_in), 1e-5)
        self.assertGreater(largest_difference(tensors(fit(unequal_agencies(), strategy=Step(0.5), **SAMPLED)), built_in), 0.01)

    def test_the_seed_determines_the_draws_of_each_agency_and_round(self):
        def draws(seed):
            seen = []

            class Drawing:
                def train(self, model, records, state):
                    seen.extend([numpy.random.rand(), random.random()])
                    return model

            fit(unequal_agencies(), strategy=Drawing(), rounds=2, seed=seed)
            return seen

        numpy.random.seed(5)
        first, again, other = draws(7), draws(7), draws(8)
        self.assertEqual(first, again)
        self.assertEqual(len({*first, *other}), 2 * 2 * 2 * len(SIZES))
        self.assertEqual(numpy.random.rand(), numpy.random.RandomState(5).rand())

    def test_the_step_receives_the_noisy_gradient_and_leaves_epsilon_unchanged(self):
        arguments = {"algorithm": "fedsgd", "epsilon": 1, "rounds": 12}
        built_in, own = fit(*blobs(500), **arguments), fit(*blobs(500), strategy=Step(0.3), **arguments)
        self.assertLess(largest_difference(tensors(own), tensors(built_in)), 1e-5)
        self.assertEqual(own.run.summary["epsilon"], built_in.run.summary["epsilon"])
        self.assertIn("exchange nothing except through", own.run.statement["trust"][-1])
        self.assertNotIn("exchange nothing", json.dumps(built_in.run.statement))

    def test_aggregation_receives_unweighted_updates_and_counts(self):
        seen = []

        class Observer(Shift):
            def aggregate(self, updates, counts):
                seen.append((updates, counts))
                return updates[0]

        attack = {"attacks": [{"kind": "flip-signs", "agencies": ["a002"], "factor": 100}]}
        fit(unequal_agencies(), test=TEST, strategy=Observer(0.25), rounds=1, settings=attack)
        [(updates, counts)] = seen
        self.assertEqual(counts, list(SIZES))
        for update, expected in zip(updates, [0.25, -25, 0.25, 0.25, 0.25, 0.25], strict=True):
            numpy.testing.assert_allclose(update["layers.0.weight"], expected, rtol=1e-5)

    def test_agency_level_privacy_clips_and_weights_equally_whatever_train_returns(self):
        updates = {0: [], 1e4: []}

        class OnlyTheSmallest(Shift):
            def train(self, model, records, state):
                return {name: value + self.amount * (len(records["y"]) == SIZES[0]) for name, value in model.items()}

            def server_step(self, model, update):
                updates[self.amount].append(numpy.concatenate([value.ravel() for value in update.values()]))
                return model

        for amount in updates:
            fit(unequal_agencies(), test=TEST, strategy=OnlyTheSmallest(amount), epsilon=8, privacy_unit="agency", clip_norm=3)
        # Both runs draw the same noise. Weighting by records would give 3 * 15 / 600.
        self.assertGreater(numpy.linalg.norm(updates[0][0]), 1)
        numpy.testing.assert_allclose(numpy.linalg.norm(numpy.subtract(updates[1e4], updates[0]), axis=1), [3 / 6] * 5, rtol=0.02)

    def test_each_agency_and_the_server_have_their_own_copy_and_state(self):
        calls = []

        class Hoarder(Step):
            def __init__(self):
                super().__init__()
                self.sizes = []

            def train(self, model, records, state):
                self.sizes.append(len(records["y"]))
                state["rounds"] = state.get("rounds", 0) + 1
                calls.append((set(self.sizes), state["rounds"]))
                return model

            def server_step(self, model, update):
                calls.append((set(self.sizes), None))
                return model

        given = Hoarder()
        fit(unequal_agencies(), test=TEST, strategy=given, rounds=2)
        self.assertEqual(calls, [each for number in (1, 2) for each in [*(({size}, number) for size in SIZES), (set(), None)]])
        self.assertEqual(given.sizes, [])

    def test_an_exception_reaches_the_caller_with_its_traceback(self):
        class Faulty:
            def server_step(self, model, update):
                return model["no such tensor"]

        try:
            fit(*blobs(100), strategy=Faulty())
        except KeyError as error:
            self.assertEqual(traceback.extract_tb(error.__traceback__)[-1].name, "server_step")
        else:
            self.fail("the run ended without an error")

    def test_a_wrong_answer_is_named(self):
        class Answer:
            def __init__(self, change):
                self.change = change

            def server_step(self, model, update):
                return self.change(model)

        for change, problem in [
            (lambda model: None, "must return a dictionary"),
            (lambda model: {}, "returned no array 'layers.0.weight'"),
            (lambda model: {name: value.T for name, value in model.items()}, "with the shape"),
            (lambda model: {name: value * numpy.nan for name, value in model.items()}, "NaN"),
        ]:
            with self.assertRaisesRegex((TypeError, ValueError), problem):
                fit(*blobs(100), strategy=Answer(change))

    def test_an_update_beyond_the_encoding_is_reported(self):
        fitted = fit(*blobs(100), strategy=Shift(1e9), rounds=1)
        self.assertIn("5 model updates were too large to encode", " ".join(fitted.run.summary["table_warnings"]))


class Limits(unittest.TestCase):
    def test_what_a_strategy_cannot_do_is_refused_by_name(self):
        for arguments, problem in [
            ({"strategy": Mean(), "epsilon": 1, "privacy_unit": "agency"}, "Mean.aggregate sees each agency's own update"),
            ({"strategy": Shift(0), "epsilon": 1}, 'Shift.train .* privacy_unit="agency"'),
            ({"strategy": Shift(0), "epsilon": 1, "algorithm": "fedsgd", "settings": {"privacy.mode": "central"}}, "`train` returns"),
            ({"strategy": Step(), "protocol": "full"}, '"full" .* neither a strategy'),
            ({"strategy": Step(), "cluster": "127.0.0.1:1"}, "cluster"),
            ({"strategy": Step(), "family": "trees"}, "trees"),
            ({"strategy": Step(), "algorithm": "fedadam"}, "replaces the server's optimiser"),
            ({"strategy": Step(), "learning_rate": 0.5}, "training.learning_rate"),
            ({"strategy": Step}, r"such as Step\(\)"),
            ({"strategy": object()}, "at least one of the methods"),
        ]:
            with self.subTest(problem), self.assertRaisesRegex((TypeError, ValueError, tributary.SimulationError), problem):
                fit(*blobs(100), **arguments)

    def test_the_results_are_complete_but_cannot_be_verified_or_run_again(self):
        with tempfile.TemporaryDirectory() as folder:
            fitted = fit(*blobs(300), strategy=Step(0.5), out=folder)
            self.assertLess(fitted.run.curve["test_log_loss"].iloc[-1], fitted.run.curve["test_log_loss"].iloc[0])
            self.assertIn("cannot be verified", fitted.report.read_text())
            self.assertGreater(pickle.loads(pickle.dumps(fitted)).score(*TEST), 0.5)
            verified = command("model", "verify", "--run", folder)
            self.assertNotEqual(verified.returncode, 0)
            self.assertIn('cannot be verified, because its results depend on the Python strategy "Step"', verified.stderr)
            again = command("run", Path(folder, "from-python/scenario.toml"), "--out", Path(folder, "again"))
            self.assertIn('needs the Python strategy "Step"', again.stderr)

    def test_a_baseline_has_the_algorithm_and_the_minibatches_of_the_strategies(self):
        strategies = {"baseline": None, "η": Step(), "μ": Mean()}
        found = sweep(table=unequal_agencies(), test=TEST, strategy=strategies, epsilon=None, rounds=2, batch_size=8)
        self.assertEqual(list(found.table["label"]), ["fedavg", "fedavg with η", "fedavg with μ"])
        losses = found.curves.query("metric == 'loss' and round == 2")["mean"]
        numpy.testing.assert_allclose(losses, [losses.iloc[0]] * 3, rtol=1e-4)
        implied = sweep(table=unequal_agencies(), test=TEST, strategy=[None, Step()], epsilon=None, rounds=1)
        self.assertEqual(list(implied.table["algorithm"]), ["fedavg"] * 2)

    def test_a_scenario_keeps_its_own_training_beside_a_strategy(self):
        model = fit(unequal_agencies(), test=TEST, local_epochs=1, local_learning_rate=0.01)
        scenario = model.run.folder / "from-python" / "scenario.toml"
        own, stepped, preset = (
            sweep(scenario, **more).runs["accuracy"].item() for more in ({}, {"strategy": Step()}, {"algorithm": "fedavg"})
        )
        self.assertEqual(stepped, own)
        self.assertNotEqual(preset, own)

    def test_a_sweep_neither_caches_nor_shares_a_strategy(self):
        class Fading(Step):
            def server_step(self, model, update):
                self.rate /= 2
                return super().server_step(model, update)

        x, y = blobs(300)
        with tempfile.TemporaryDirectory() as folder:

            def losses(rate, **more):
                found = sweep(out=folder, table=x, target=y, epsilon=None, rounds=3, seeds=2, strategy={"mine": Fading(rate)}, **more)
                self.assertEqual(list(found.table["strategy"]), ["mine"])
                return list(found.curves[found.curves["metric"] == "loss"]["mean"])

            first = losses(2.0)
            self.assertNotEqual(losses(0.2), first)
            self.assertEqual(losses(2.0, jobs=2), first)


class Callbacks(unittest.TestCase):
    def test_each_training_round_is_reported_and_a_stopped_run_has_its_results(self):
        seen = []
        callbacks = [seen.append, len, lambda metrics: metrics["round"] == 7]
        fitted = fit(*blobs(500), test=TEST, algorithm="fedsgd", epsilon=2, rounds=60, callbacks=callbacks)
        self.assertEqual([each["round"] for each in seen], list(range(1, 8)))
        self.assertEqual(sorted({each["epsilon"] for each in seen}), [each["epsilon"] for each in seen])
        summary = fitted.run.summary
        self.assertEqual((summary["training_rounds"], summary["stopped_by_callback"]), (7, True))
        self.assertEqual((seen[-1]["loss"], seen[-1]["accuracy"]), (summary["test_log_loss"], summary["test_accuracy"]))
        self.assertEqual(fitted.run.curve["test_log_loss"].iloc[-1], summary["test_log_loss"])
        with self.assertWarnsRegex(tributary.TributaryWarning, "ran 7 of its 60 training rounds"):
            self.assertAlmostEqual(fitted.score(*TEST), seen[-1]["accuracy"])
        # The time of the stop depends on the data, so the stated epsilon is that of the whole plan.
        self.assertEqual(summary["epsilon"], summary["planned_epsilon"])
        self.assertIn("<html", fitted.report.read_text())

    def test_callbacks_do_not_change_the_model_of_trees(self):
        seen = []
        followed = fit(*blobs(300), callbacks=seen.append)
        self.assertEqual(len(seen), 5)
        self.assertEqual(largest_difference(tensors(followed), tensors(fit(*blobs(300)))), 0)

    def test_a_stopped_run_of_a_sweep_does_not_stand_in_for_the_complete_one(self):
        x, y = blobs(300)
        with tempfile.TemporaryDirectory() as folder, quiet():
            arguments = {"out": folder, "table": x, "target": y, "algorithm": "fedavg", "epsilon": None, "rounds": 6}
            rounds = [sweep(**arguments, callbacks=stop).runs["rounds"][0] for stop in (None, lambda each: each["round"] == 2, None)]
        self.assertEqual(rounds, [6, 2, 6])
