"""The strategies of ``examples/recent-methods`` against plain loops, and what such strategies need. Needs torch and scikit-learn."""

import contextlib
import copy
import io
import runpy
import unittest
from pathlib import Path
from unittest import mock

import numpy
import torch
import tributary
from torch import nn
from torch.nn import functional
from torch.utils.data import TensorDataset

from experiments import plain
from experiments.data import blobs, fit, sweep, unequal_agencies

EXAMPLES = Path(__file__).resolve().parents[3] / "examples/recent-methods"


def run_example(name):
    """Runs a script with one seed and few rounds, and returns its variables."""
    reduced = lambda whole=tributary.sweep, **arguments: whole(**{**arguments, "seeds": 1, "rounds": 3, "progress": False})
    with mock.patch.object(tributary, "sweep", reduced), contextlib.redirect_stdout(io.StringIO()):
        return runpy.run_path(str(EXAMPLES / f"{name}.py"))


def network(*middle):
    torch.manual_seed(1)
    return nn.Sequential(nn.Linear(6, 8), *middle, nn.ReLU(), nn.Linear(8, 4))


def flatten(module):
    return nn.utils.parameters_to_vector(module.parameters()).detach()


class Methods(unittest.TestCase):
    def test_fedbn_keeps_the_normalisation_at_each_agency(self):
        agencies, start = unequal_agencies(), network(nn.BatchNorm1d(8))
        strategy = run_example("fedbn")["FedBN"](start)
        fitted = fit(agencies, test=agencies, model=start, strategy=strategy, rounds=3, local_steps=2, batch_size="full", local_learning_rate=0.1)
        modules = [start] * len(agencies)
        for _ in range(3):
            modules = [plain.train(module, records, functional.cross_entropy, 0.1, 2) for module, records in zip(modules, agencies)]
            mean = plain.average([module.state_dict() for module in modules], [len(y) for _, y in agencies])
            for module in modules:
                module.load_state_dict({name: value for name, value in mean.items() if not name.startswith("1.")}, strict=False)
        self.assertIsNone(fitted.module)
        for found, score, expected, (x, y) in zip(fitted.modules.values(), fitted.run.agency_scores["accuracy"], modules, agencies, strict=True):
            plain.assert_same(found, expected)
            self.assertAlmostEqual(score, (expected.eval()(torch.tensor(x)).argmax(1).numpy() == y).mean(), places=6)

    def test_fednova_normalises_by_the_number_of_steps(self):
        # An agency's records are copies of one, so the order of its batches does not matter.
        agencies = [(x[:1].repeat(len(y), 0), y[:1].repeat(len(y))) for x, y in unequal_agencies()]
        fitted = fit(agencies, test=blobs(50), model=network(), strategy=run_example("fednova")["FedNova"](), rounds=2)
        module, sizes = network(), numpy.array([len(y) for _, y in agencies])
        shares, steps = sizes / sizes.sum(), -(-sizes // 32)
        for _ in range(2):
            changes = [flatten(plain.train(module, records, functional.cross_entropy, 0.3, count)) - flatten(module) for records, count in zip(agencies, steps)]
            step = (shares @ steps) * sum(share * change / count for share, change, count in zip(shares, changes, steps))
            nn.utils.vector_to_parameters(flatten(module) + step, module.parameters())
        plain.assert_same(fitted.module, module)

    def test_qffl_weights_agencies_by_their_loss(self):
        agencies, q, module = unequal_agencies(), 2, network()
        strategy = run_example("qffl")["QFFL"](q, 0.5)
        fitted = fit(agencies, test=blobs(50), model=network(), strategy=strategy, rounds=3, settings={"training.weighting": "equal"})
        for _ in range(3):
            losses = [functional.cross_entropy(module(torch.tensor(x)), torch.tensor(y)) for x, y in agencies]
            gradients = [nn.utils.parameters_to_vector(torch.autograd.grad(loss, module.parameters())) for loss in losses]
            pairs = [(loss.item(), gradient) for loss, gradient in zip(losses, gradients)]
            curvature = sum(q * loss ** (q - 1) * gradient.square().sum() + loss**q / 0.5 for loss, gradient in pairs)
            nn.utils.vector_to_parameters(flatten(module) - sum(loss**q * gradient for loss, gradient in pairs) / curvature, module.parameters())
        plain.assert_same(fitted.module, module)


class Needs(unittest.TestCase):
    def test_each_method_sees_the_real_weights_after_an_earlier_fit(self):
        earlier, seen = fit(*blobs(200), model=network(), algorithm="fedavg", rounds=1).module, []

        class Halving:
            def train(self, model, records, state):
                seen.append(model["2.weight"])
                return {name: array / 2 for name, array in model.items()}

            def server_step(self, model, update):
                seen.append(model["2.weight"])
                return {name: (model[name] + update[name]) / 2 for name in model}

        earlier[0].requires_grad_(False)
        fitted = fit(*blobs(200), model=earlier, strategy=Halving(), rounds=1)
        numpy.testing.assert_allclose(seen, [earlier[2].weight.detach()] * 6, atol=1e-6)
        expected = copy.deepcopy(earlier)
        expected[2].load_state_dict({name: value / 4 for name, value in earlier[2].state_dict().items()})
        plain.assert_same(fitted.module, expected)

    def test_the_context_names_the_round_the_agency_and_a_seed_of_their_own(self):
        def run(**more):
            seen = {}

            class Watching:
                def train(self, model, records, state, context):
                    numpy.testing.assert_array_equal(records["x"], [x for x, _ in context.dataset])
                    seen[context.round, context.agency] = context.seed, len(context.dataset)
                    return model

            datasets = {name: TensorDataset(*map(torch.tensor, blobs(size))) for name, size in zip("abcd", (10, 20, 30, 40))}
            fit(datasets, test=blobs(20), model=network(), strategy=Watching(), rounds=3, seed=4, **more)
            return seen

        every, sampled = run(), run(agencies_per_round=3)
        self.assertEqual({key: size for key, (_, size) in every.items()}, {(number, name): size for number in (1, 2, 3) for name, size in zip("abcd", (10, 20, 30, 40))})
        self.assertEqual(len({seed for seed, _ in every.values()}), 12)
        self.assertTrue(len(sampled) == 9 and sampled.items() <= every.items())

    def test_shared_values_are_averaged_and_with_privacy_clipped_and_noised_with_the_update(self):
        seen = []

        class Counting:
            def __init__(self):
                self.shared_values = {"count": numpy.zeros(2000)}

            def train(self, model, records, state):
                seen.append(model["count"])
                return {**model, "2.bias": model["2.bias"] + 1, "count": numpy.full(2000, len(records["y"]))}

        agencies = [blobs(30)] * 20
        fit(agencies[:3] + [blobs(90)], test=blobs(20), model=network(), strategy=Counting(), rounds=2)
        numpy.testing.assert_allclose(seen[-1], 60, rtol=1e-6)
        fitted = fit(agencies, test=blobs(20), model=network(), strategy=Counting(), rounds=2, epsilon=50, privacy_unit="agency", clip_norm=1)
        # Almost all of the vector's norm is in the counts, so each is clipped to 1 / sqrt(2000), and the bias hardly moves.
        noise = fitted.run.summary["noise_multiplier"] / len(agencies)
        self.assertAlmostEqual(seen[-1].mean(), 2000**-0.5, delta=0.002)
        self.assertTrue(0.9 * noise < seen[-1].std() < 2 * noise, (seen[-1].std(), noise))
        self.assertLess((fitted.module[2].bias - network()[2].bias).abs().max(), 10 * noise)

    def test_a_strategy_scores_each_agency_with_its_own_state(self):
        class Remembering:
            def train(self, model, records, state):
                state["records"] = len(records["y"])
                return model

            def evaluate(self, model, records, state):
                return {"trained_on": state["records"], "tested_on": len(records["y"])}

        train, test = [blobs(size) for size in (10, 20, 30)], [blobs(size) for size in (5, 6, 7)]
        arguments = {"model": network, "strategy": Remembering(), "rounds": 1, "epsilon": 8, "privacy_unit": "agency"}
        fitted, results = fit(train, test=test, **arguments), sweep(table=train, test=test, **arguments)
        for scores in (fitted.run.agency_scores, results.agency_scores):
            self.assertEqual(scores[["trained_on", "tested_on"]].to_numpy().tolist(), [[10, 5], [20, 6], [30, 7]])
        for text in (str(fitted.run.summary["scenario"]), (results.folder / "results.md").read_text(encoding="utf-8")):
            self.assertIn("outside epsilon", text)
        self.assertEqual(list(fit(train, test=blobs(9), **arguments).run.agency_scores["tested_on"]), [9] * 3)
