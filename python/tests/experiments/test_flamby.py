"""Runs ``examples/flamby-heart``, and compares each hospital's accuracy with a plain loop. Needs torch and scikit-learn."""

import contextlib
import io
import runpy
import unittest
from pathlib import Path

import numpy
import pandas
import torch
from torch.nn import functional

ROOT = Path(__file__).resolve().parents[3]
DATA = ROOT.parent / "shared/data/heart_disease"
SEEDS, ROUNDS, STEPS, RATE = 5, 15, 100, 0.001


def batches(x, y):
    """As FLamby's loader, which goes on where the last round has stopped."""
    while True:
        yield from ((x[chosen], y[chosen]) for chosen in torch.randperm(len(y)).split(4))


def gradient(weights, x, y):
    weights = weights.detach().requires_grad_()
    return torch.autograd.grad(functional.binary_cross_entropy_with_logits(x @ weights[:-1] + weights[-1], y[:, 0]), weights)[0]


def plain_loop(algorithm, train, seed):
    """Returns the weights and the bias as one vector."""
    torch.manual_seed(seed)
    model = torch.nn.utils.parameters_to_vector(torch.nn.Linear(13, 1).parameters()).detach()
    loaders, sizes = [batches(*dataset.tensors) for dataset in train], torch.tensor([float(len(dataset)) for dataset in train])
    controls = torch.zeros(len(train), len(model))
    for _ in range(ROUNDS):
        trained, shifts = model.repeat(len(train), 1), (controls.mean(0) - controls) * (algorithm == "scaffold")
        for own, loader, shift in zip(trained, loaders, shifts):
            for _ in range(STEPS):
                own -= RATE * (gradient(own, *next(loader)) + shift + 0.01 * (algorithm == "fedprox") * (own - model))
        controls = (model - trained) / (STEPS * RATE) - shifts
        model = trained.mean(0) if algorithm == "scaffold" else sizes @ trained / sizes.sum()
    return model


@unittest.skipUnless(DATA.is_dir(), "skipped: it needs the UCI files of heart disease")
class Heart(unittest.TestCase):
    def test_each_hospital_matches_a_plain_loop_within_the_spread_of_its_seeds(self):
        with contextlib.chdir(DATA), contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
            names = runpy.run_path(str(ROOT / "examples/flamby-heart/heart.py"))
        train, test, results = names["train"], names["test"], names["results"]
        split = pandas.read_csv(DATA / "flamby_split.csv").query("set == 'test'")
        for hospital, (_, y) in test.items():
            ill = pandas.read_csv(DATA / f"processed.{hospital}.data", header=None)[13][split.query("center == @hospital")["line"]] > 0
            self.assertEqual((len(y), y.sum()), (len(ill), ill.sum()))
        scores = results.agency_scores.join(results.table["algorithm"], on="row").set_index(["algorithm", "agency"])["accuracy"]
        for algorithm in ("fedavg", "fedprox", "scaffold"):
            models = torch.stack([plain_loop(algorithm, list(train.values()), seed) for seed in range(SEEDS)]).numpy()
            for hospital, (x, y) in test.items():
                with self.subTest(algorithm=algorithm, hospital=hospital):
                    accuracies = numpy.mean((x @ models[:, :-1].T + models[:, -1] > 0) == y, axis=0)
                    # Seeds that all agree have no spread, but an accuracy moves by whole patients.
                    self.assertAlmostEqual(scores[algorithm, hospital], accuracies.mean(), delta=max(accuracies.std(ddof=1), 1 / len(y)))
