"""PyTorch's datasets, loaders, random generator and non-finite outputs in an experiment. Needs torch."""

import unittest

import numpy
import torch
from torch import nn
from torch.utils import data

from experiments.data import blobs, fit, unequal_agencies


class Folder(data.TensorDataset):
    """Numbers only the classes that it has, as torchvision's folder datasets do."""

    def __init__(self, *classes):
        super().__init__(*map(torch.tensor, blobs(60, classes=len(classes))))
        self.class_to_idx = {name: at for at, name in enumerate(classes)}


class Logarithmic(nn.Module):
    def __init__(self):
        super().__init__()
        self.layer = nn.Linear(6, 4)

    def forward(self, x):
        return self.layer(x.log())


class BadRecords(unittest.TestCase):
    def test_a_record_without_a_finite_gradient_costs_only_itself(self):
        clean = [(numpy.exp(x), y) for x, y in (blobs(100, seed) for seed in range(3))]
        spoiled = [(numpy.vstack([x, numpy.zeros((1, 6), "float32")]), numpy.append(y, 0)) for x, y in clean]
        arguments = {"model": Logarithmic(), "test": clean[0], "bounds": {"x": (0, 60)}, "algorithm": "fedavg", "batch_size": "full"}
        expected, found = fit(clean, **arguments), fit(spoiled, **arguments)
        torch.testing.assert_close(found.module.layer.weight, expected.module.layer.weight, atol=1e-4, rtol=0)
        self.assertIn("15 gradients or model updates were not finite", str(found.run.summary))

    def test_failed_predictions_count_in_the_accuracy(self):
        (x, y), (inputs, labels) = blobs(300), blobs(100, 1)
        inputs = numpy.exp(inputs)
        inputs[::2, :2] = 0
        fitted = fit(numpy.exp(x), y, test=(inputs, labels), model=Logarithmic(), bounds={"x": (0, 60)}, algorithm="fedavg", seed=1)
        outputs = fitted.module(torch.tensor(inputs))
        are_right = outputs.argmax(1).numpy() == labels
        least = (are_right & outputs.isfinite().all(1).numpy()).mean()
        self.assertTrue(least - 1e-6 <= fitted.run.summary["test_accuracy"] <= are_right.mean() + 1e-6)
        self.assertIn("not finite for 50 of the 100 test records", str(fitted.run.summary["warnings"]))


class Inputs(unittest.TestCase):
    def test_datasets_must_number_their_classes_alike(self):
        whole, first_two, last_two = Folder("ash", "elm", "oak"), Folder("ash", "elm"), Folder("elm", "oak")
        arguments = {"model": nn.Linear(6, 3), "algorithm": "fedavg", "rounds": 1}
        self.assertEqual(len(fit([whole, first_two, whole], test=first_two, **arguments).run.summary["agencies"]), 3)
        for partitions, test, place in [
            ([whole, last_two, whole], None, "partition 1"),
            ([whole, whole, data.Subset(last_two, range(30))], None, "partition 2"),
            ([data.ConcatDataset([whole, last_two]), whole, whole], None, "partition 0"),
            (whole, last_two, "the test set"),
        ]:
            with self.subTest(place), self.assertRaisesRegex(ValueError, f"class 0 .* 'ash' .* but 'elm' in {place}"):
                fit(partitions, test=test, **arguments)

    def test_loaders_are_refused_by_name(self):
        with self.assertRaisesRegex(TypeError, "pass each loader's .dataset"):
            fit([data.DataLoader(Folder("ash", "elm"))] * 3, model=nn.Linear(6, 2))

    def test_the_seed_determines_a_strategys_draws(self):
        def draws(seed):
            seen = []

            class Drawing:
                def train(self, model, records, state):
                    seen.append(torch.rand(1, dtype=torch.float64).item())
                    return model

            fit(unequal_agencies(), strategy=Drawing(), rounds=2, seed=seed)
            return seen

        before = torch.get_rng_state()
        first, again, other = draws(7), draws(7), draws(8)
        self.assertEqual(first, again)
        self.assertEqual(len({*first, *other}), 2 * len(first))
        self.assertTrue(torch.equal(before, torch.get_rng_state()))
