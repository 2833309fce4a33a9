"""Compares each named algorithm with a plain PyTorch loop. Flower's strategies aggregate where they follow the papers."""

import copy
import os
import tempfile
import unittest
from pathlib import Path

os.environ["FLWR_TELEMETRY_ENABLED"] = "0"

import numpy
import torch
import tributary
from datasets import ClassLabel, Dataset, DatasetDict
from flwr.common import (
    Code,
    FitRes,
    Status,
    ndarrays_to_parameters,
    parameters_to_ndarrays,
)
from flwr.server import strategy as flower
from flwr_datasets.partitioner import DirichletPartitioner
from torch import nn
from torch.nn import functional

from experiments.data import blobs, fit, largest_difference, sweep, unequal_agencies

EPOCHS, RATE, MU = 3, 0.2, 0.5
PARTICIPATION = ({}, {"agencies_per_round": 3}, {"agencies_per_round": 5, "agency_dropout": 0.4})
ALGORITHMS = ("fedavg", "fedprox", "fedavgm", "fedadam", "fedyogi", "fedadagrad", "scaffold", "fedsgd")


def network(outputs=4):
    torch.manual_seed(1)
    return nn.Sequential(nn.Linear(6, 8), nn.ReLU(), nn.Linear(8, outputs))


def weights(module):
    return [each.detach().numpy().copy() for each in module.parameters()]


def train_locally(module, start, records, loss, epochs, rate, mu=0.0, correction=None):
    module = copy.deepcopy(module)
    for parameter, value in zip(module.parameters(), start):
        parameter.data = torch.tensor(value, dtype=torch.float32)
    optimiser, (x, y) = torch.optim.SGD(module.parameters(), lr=rate), map(torch.as_tensor, records)
    for _ in range(epochs):
        optimiser.zero_grad()
        penalty = sum(((own - torch.tensor(shared)) ** 2).sum() for own, shared in zip(module.parameters(), start))
        (loss(module(x), y) + mu / 2 * penalty).backward()
        for parameter, shift in zip(module.parameters(), correction or ()):
            parameter.grad += torch.tensor(shift)
        optimiser.step()
    return weights(module)


def reference(algorithm, module, agencies, cohorts, loss=functional.cross_entropy, rate=RATE):
    """Returns the weights after one round for each of the ``cohorts``, which list the agencies that have answered."""
    model = weights(module)
    if algorithm == "scaffold":
        return scaffold(module, agencies, cohorts)
    server = {
        "fedprox": flower.FedProx(proximal_mu=MU),
        "fedavgm": flower.FedAvgM(server_momentum=0.9, initial_parameters=ndarrays_to_parameters(model)),
    }.get(algorithm, flower.FedAvg())
    first, second = [0.0] * len(model), [0.01**2] * len(model)
    epochs, rate = (1, 0.3) if algorithm == "fedsgd" else (EPOCHS, rate)
    for number, cohort in enumerate(cohorts, start=1):
        trained = [train_locally(module, model, agencies[at], loss, epochs, rate, MU * (algorithm == "fedprox")) for at in cohort]
        results = [(None, FitRes(Status(Code.OK, ""), ndarrays_to_parameters(own), len(agencies[at][1]), {})) for at, own in zip(cohort, trained)]
        mean = parameters_to_ndarrays(server.aggregate_fit(number, results, [])[0])
        if algorithm not in ("fedadam", "fedyogi", "fedadagrad"):
            model = mean
            continue
        # Algorithm 2 of Reddi et al. 2021.
        for at, delta in enumerate([new - old for new, old in zip(mean, model)]):
            first[at] = delta if algorithm == "fedadagrad" else 0.9 * first[at] + 0.1 * delta
            second[at] = {
                "fedadagrad": second[at] + delta**2,
                "fedyogi": second[at] - 0.01 * delta**2 * numpy.sign(second[at] - delta**2),
                "fedadam": 0.99 * second[at] + 0.01 * delta**2,
            }[algorithm]
            model[at] = model[at] + (0.3 if algorithm == "fedadagrad" else 0.1) * first[at] / (numpy.sqrt(second[at]) + 0.01)
    return model


def scaffold(module, agencies, cohorts):
    """Algorithm 1 of Karimireddy et al. 2020, with option II."""
    model = weights(module)
    own = [[numpy.zeros_like(each) for each in model] for _ in agencies]
    for cohort in cohorts:
        shared, trained = [numpy.mean(each, axis=0) for each in zip(*own)], []
        for at in cohort:
            shift = [c - c_i for c, c_i in zip(shared, own[at])]
            trained.append(train_locally(module, model, agencies[at], functional.cross_entropy, EPOCHS, RATE, correction=shift))
            own[at] = [(x - y) / (EPOCHS * RATE) - s for x, y, s in zip(model, trained[-1], shift)]
        model = [numpy.mean(each, axis=0) for each in zip(*trained)]
    return model


def arguments_of(algorithm):
    local = {"local_epochs": EPOCHS, "batch_size": "full", "local_learning_rate": RATE}
    return {"algorithm": algorithm, **({} if algorithm == "fedsgd" else local), **({"proximal_mu": MU} if algorithm == "fedprox" else {})}


def cohorts_of(fitted):
    rounds = fitted.run.rounds
    return [[int(name[1:]) - 1 for name in names] for names in rounds[rounds["operation"] == "training"]["survivors"]]


class Algorithms(unittest.TestCase):
    def assert_matches(self, found, expected):
        self.assertLess(max(float(numpy.abs(a - b).max()) for a, b in zip(found, expected, strict=True)), 1e-4)

    def test_five_rounds_of_a_module_match_the_reference(self):
        agencies, module = unequal_agencies(), network()
        for algorithm in ALGORITHMS:
            for participation in PARTICIPATION:
                with self.subTest(algorithm=algorithm, **participation):
                    fitted = fit(agencies, model=module, test=blobs(50, 7), **arguments_of(algorithm), **participation)
                    cohorts = cohorts_of(fitted)
                    self.assertEqual(len(cohorts), 5)
                    self.assertEqual(min(map(len, cohorts)) < participation.get("agencies_per_round", 6), "agency_dropout" in participation)
                    self.assert_matches(weights(fitted.module), reference(algorithm, module, agencies, cohorts))

    def test_five_rounds_of_the_perceptron_match_the_reference(self):
        seen = []

        class Observer:
            def train(self, model, records, state):
                seen.append((model, records))
                return model

        # A strategy shows the perceptron's first weights and its standardised inputs.
        fit(unequal_agencies(), test=blobs(50, 7), strategy=Observer(), hidden=[8], rounds=1)
        names, module = [f"layers.{at}.{part}" for at in (0, 1) for part in ("weight", "bias")], network()
        for parameter, name in zip(module.parameters(), names):
            parameter.data = torch.tensor(seen[0][0][name])
        agencies = [(records["x"], records["y"].astype("int64")) for _, records in seen]
        for algorithm in ALGORITHMS:
            for participation in PARTICIPATION:
                with self.subTest(algorithm=algorithm, **participation):
                    fitted = fit(unequal_agencies(), test=blobs(50, 7), hidden=[8], **arguments_of(algorithm), **participation)
                    expected = reference(algorithm, module, agencies, cohorts_of(fitted))
                    self.assert_matches([fitted.run.model.tensors[name] for name in names], expected)

    def test_large_updates_are_clipped_only_on_request(self):
        agencies = [(x, (5000 * x[:, :1] + 20000).astype("float32")) for x, _ in unequal_agencies()]
        module, arguments = nn.Linear(6, 1), {**arguments_of("fedavg"), "local_learning_rate": 0.02, "test": agencies[-1]}
        fitted = fit(agencies, model=module, **arguments)
        expected = reference("fedavg", module, agencies, cohorts_of(fitted), functional.mse_loss, 0.02)
        self.assertGreater(expected[1][0], 1000)
        for found, wanted in zip(weights(fitted.module), expected):
            numpy.testing.assert_allclose(found, wanted, rtol=1e-4, atol=1e-2)
        clipped = fit(agencies, model=module, clip_norm=2, **arguments)
        self.assertLess(largest_difference(clipped.run.model.tensors, dict(zip(("weight", "bias"), weights(module)))), 5 * 2)


class Classes(unittest.TestCase):
    def test_accuracy_is_that_of_the_trained_module(self):
        (x, y), (test_x, test_y) = blobs(400), blobs(200, 1)
        fitted = fit(x, y, model=network(), test=(test_x, test_y), algorithm="fedavg", agencies=8, partition="dirichlet", alpha=0.5)
        accuracy = (fitted.module(torch.tensor(test_x)).argmax(1).numpy() == test_y).mean()
        self.assertAlmostEqual(fitted.run.summary["test_accuracy"], accuracy, places=6)
        self.assertGreater(accuracy, 0.6)
        binary = fit(x, y % 2, model=network(1), test=(test_x, test_y % 2), algorithm="fedavg")
        accuracy = ((binary.module(torch.tensor(test_x))[:, 0] > 0).numpy() == test_y % 2).mean()
        self.assertAlmostEqual(binary.run.summary["test_accuracy"], accuracy, places=6)

    def test_accuracy_leaves_out_the_labels_that_the_loss_ignores(self):
        for ignored, loss, is_in_training in [
            (-100, None, False),
            (255, nn.CrossEntropyLoss(ignore_index=255), True),
            (0, nn.CrossEntropyLoss(ignore_index=0, reduction="sum"), True),
            (1, lambda output, target: functional.cross_entropy(output, target, ignore_index=1), True),
        ]:
            with self.subTest(ignored=ignored):
                (x, y), (test_x, test_y) = blobs(400), blobs(200, 1)
                test_y[::3] = ignored
                if is_in_training:
                    y[::3] = ignored
                fitted = fit(x, y, model=network(), loss=loss, test=(test_x, test_y), algorithm="fedavg", rounds=2)
                is_correct = fitted.module(torch.tensor(test_x)).argmax(1).numpy() == test_y
                self.assertAlmostEqual(fitted.run.summary["test_accuracy"], is_correct[test_y != ignored].mean(), places=6)

    def test_log_probabilities_are_compared_with_a_constant_distribution(self):
        module = network().append(nn.LogSoftmax(1))
        fitted = fit(*blobs(400), model=module, loss=nn.NLLLoss(), test=blobs(200, 1), algorithm="fedavg")
        calibration = fitted.run.summary["calibration"]
        self.assertAlmostEqual(calibration["loss"]["constant"], numpy.log(4), delta=0.03)
        self.assertFalse(calibration.get("is_worse_than_constant"))

    def test_a_federation_changes_the_network_only_for_a_named_algorithm(self):
        with tempfile.TemporaryDirectory() as folder:
            for name, (x, y) in zip("abc", unequal_agencies()[3:]):
                Path(folder, name).mkdir()
                numpy.savez(Path(folder, name, "blobs.npz"), x=x, y=y)
                card = "columns.x.array = { shape = [6], min = -5, max = 5 }\ncolumns.y.number = { min = 0, max = 3 }\n"
                Path(folder, name, "blobs.card.toml").write_text(f'title = "Blobs"\n{card}')
            federation = tributary.local(folder)
            plain, named = (
                federation.fit("blobs", "y", model=network(), epsilon=1, rounds=2, plan=True, **more).job_file
                for more in ({}, {"algorithm": "fedsgd"})
            )
        self.assertNotIn('"accuracy"', plain)
        self.assertIn('"accuracy"', named)

    def test_equal_scores_do_not_all_count_as_correct(self):
        class Frozen:
            def server_step(self, model, update):
                return {name: 0 * value for name, value in model.items()}

        (x, y), test = blobs(100), blobs(200, 1)
        fitted = fit(x, y, model=network(), test=test, strategy=Frozen(), rounds=1)
        self.assertAlmostEqual(fitted.run.summary["test_accuracy"], (test[1] == 0).mean(), places=6)

    def test_a_sweep_keeps_metrics_and_poisons_the_labels_of_a_module(self):
        x, y = blobs(600)
        metrics = {"confidence": (lambda output, target: output.softmax(1).amax(1), 0, 1)}
        attacks = {"attacks": ["none", {"kind": "flip-labels", "share": 0.8}]}
        found = sweep(table=x, target=y, model=network(), metrics=metrics, algorithm="fedavg", epsilon=None, rounds=4, vary=attacks, compare=["pooled"])
        pooled, honest, poisoned = found.table["accuracy"]
        self.assertTrue(pooled > 0.7 and honest > 0.7 and poisoned < 0.3, (pooled, honest, poisoned))
        self.assertTrue(found.table["confidence"].between(0.25, 1).all())
        self.assertEqual(set(found.curves["metric"]), {"accuracy", "confidence", "loss"})


class FlowerDatasets(unittest.TestCase):
    def setUp(self):
        (x, y), (test_x, test_y) = blobs(2000, classes=10), blobs(100, 1, classes=10)
        self.data = DatasetDict(train=Dataset.from_dict({"x": x, "label": y}), test=Dataset.from_dict({"x": test_x, "label": test_y}))
        self.partitioner = DirichletPartitioner(num_partitions=20, partition_by="label", alpha=0.3, min_partition_size=1, seed=1)
        self.partitioner.dataset = self.data["train"]

    def test_each_partition_is_one_agency(self):
        fitted = fit(self.partitioner, "label", model=network(10), test=self.data["test"], algorithm="fedavg", rounds=2)
        sizes = [len(self.partitioner.load_partition(at)) for at in range(20)]
        self.assertEqual(list(fitted.run.summary["declared_records"].values()), sizes)
        self.assertEqual(fitted.run.summary["test_records"], 100)

    def test_classes_that_are_numbered_differently_are_refused(self):
        names = list("abcdefghij")
        train, test = (self.data[split].cast_column("label", ClassLabel(names=own)) for split, own in [("train", names), ("test", names[::-1])])
        with self.assertRaisesRegex(ValueError, "class 0 of 'label' is 'a' in the table, but 'j' in the test set"):
            fit(train, "label", model=network(10), test=test)
        with self.assertRaisesRegex(ValueError, "'j' in partition 2"):
            fit([train, train, test], "label", model=network(10))

    def test_alpha_skews_the_labels_as_in_flower(self):
        shares = []

        class Observer:
            def train(self, model, records, state):
                shares.append(numpy.bincount(records["label"].astype(int)).max() / len(records["label"]))
                return model

        fitted = fit(self.data, "label", model=network(10), agencies=20, partition="dirichlet", alpha=0.3, strategy=Observer(), rounds=1)
        self.assertEqual(sum(fitted.run.summary["declared_records"].values()), 2000)
        labels = [self.partitioner.load_partition(at)["label"] for at in range(20)]
        flowers = numpy.mean([numpy.bincount(own).max() / len(own) for own in labels])
        # The released rule gives 0.8 at this alpha.
        self.assertAlmostEqual(numpy.mean(shares), flowers, delta=0.1)
