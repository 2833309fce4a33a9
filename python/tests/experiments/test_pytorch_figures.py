"""Common losses train, and common metrics score, as in plain PyTorch. Needs torch and scikit-learn."""

import functools
import unittest

import numpy
import torch
import tributary
from sklearn import metrics
from torch import nn
from torch.nn import functional

from experiments import plain
from experiments.data import blobs, fit

ROUNDS, STEPS, RATE = 2, 2, 0.05


def records(kind, count, seed):
    x, y = blobs(count, seed)
    targets = {
        "classes": y,
        "ignored": numpy.where(x[:, 0] > 1, -100, y),
        "masked classes": numpy.where(x[:, 0] > 1, 255, y),
        "masked number": numpy.where(x[:, 1:2] > 0.5, -9, x[:, :1] + 5).astype("float32"),
        "large number": x[:, :1] * 20 + 100,
        "binary": (y == 0).astype("float32")[:, None],
        "number": x[:, :1] * 2 + y[:, None].astype("float32"),
        "count": y[:, None].astype("float32"),
        "flags": (x[:, :4] > 0).astype("float32"),
        "shares": torch.tensor(x[:, :4]).softmax(1).numpy(),
    }
    return x, targets[kind]


def dice(logits, flags):
    return 1 - 2 * (logits.sigmoid() * flags).sum() / (logits.sigmoid().sum() + flags.sum())


def focal(logits, label):
    entropy = functional.cross_entropy(logits, label, reduction="none")
    return ((1 - (-entropy).exp()) ** 2 * entropy).mean()


def f1(logit, label):
    chosen = (logit > 0).float()
    return 2 * (chosen * label).sum() / (chosen.sum() + label.sum() + 1e-8)


def root_of_mean(output, target):
    return functional.mse_loss(output, target).sqrt()


def masked_entropy(logits, label):
    kept = label != 255
    return (functional.cross_entropy(logits, label * kept, reduction="none") * kept).sum() / kept.sum().clamp(min=1)


def masked_error(output, target):
    return ((output - target).abs() * (target >= 0)).sum() / (target >= 0).sum().clamp(min=1)


def recall_of_class_2(logits, label):
    return ((logits.argmax(1) == 2) & (label == 2)).sum() / (label == 2).sum().clamp(min=1)


#: The name, the kind of target, the number of outputs, and the loss.
LOSSES = [
    ("cross-entropy", "classes", 4, nn.CrossEntropyLoss()),
    ("weights of 1 / count", "classes", 4, nn.CrossEntropyLoss(weight=1 / torch.tensor([300.0, 100, 50, 20]))),
    ("large weights", "classes", 4, nn.CrossEntropyLoss(weight=torch.tensor([10.0, 20, 40, 0]))),
    ("label smoothing", "classes", 4, nn.CrossEntropyLoss(label_smoothing=0.1)),
    ("summed cross-entropy", "classes", 4, lambda logits, label: functional.cross_entropy(logits, label, reduction="sum") / 50),
    ("ignored labels", "ignored", 4, nn.CrossEntropyLoss()),
    ("own mask of labels", "masked classes", 4, masked_entropy),
    ("own mask of numbers", "masked number", 1, masked_error),
    ("absolute error", "large number", 1, nn.L1Loss()),
    ("focal", "classes", 4, focal),
    ("positive weight", "binary", 1, nn.BCEWithLogitsLoss(pos_weight=torch.tensor([3.0]))),
    ("squared error", "number", 1, nn.MSELoss()),
    ("root of the mean squared error", "number", 1, root_of_mean),
    ("Huber", "number", 1, nn.HuberLoss()),
    ("Poisson", "count", 1, nn.PoissonNLLLoss()),
    ("Dice over the batch", "flags", 4, dice),
    ("Kullback-Leibler", "shares", 4, lambda logits, shares: functional.kl_div(logits.log_softmax(1), shares, reduction="batchmean")),
]
#: Metrics by kind of target. Those with bounds could go to real nodes if they were means over records.
METRICS = {
    "classes": {"recall": (recall_of_class_2, 0, 1)},
    "large number": {
        "bias": (lambda output, target: (output - target).mean().abs(), 0, 1000),
        "count": (lambda output, target: (target > 120).float().sum() + 0 * output.sum(), 0, 1000),
    },
    "binary": {
        "f1": (f1, 0, 1),
        "recall": (lambda logit, label: ((logit > 0) * label).sum() / label.sum().clamp(min=1), 0, 1),
        "brier": (lambda logit, label: ((logit.sigmoid() - label) ** 2).mean(), 0, 1),
        "auc": lambda logit, label: metrics.roc_auc_score(label, logit),
    },
    "number": {
        "rmse": (root_of_mean, 0, 100),
        "mae": (nn.L1Loss(), 0, 100),
        "total": (nn.L1Loss(reduction="sum"), 0, 100),
        "r2": (lambda output, target: metrics.r2_score(target, output), -10, 1),
    },
}


def network(outputs):
    torch.manual_seed(1)
    return nn.Sequential(nn.Linear(6, 8), nn.Tanh(), nn.Linear(8, outputs))


class Figures(unittest.TestCase):
    def test_losses_and_metrics_equal_those_of_a_plain_loop(self):
        for name, kind, outputs, loss in LOSSES:
            with self.subTest(name):
                agencies, test = [records(kind, size, seed) for seed, size in enumerate((30, 70, 100))], records(kind, 300, 9)
                own = METRICS[kind] if name in ("positive weight", "squared error", "absolute error", "focal") else {}
                training = {"rounds": ROUNDS, "local_steps": STEPS, "batch_size": "full", "local_learning_rate": RATE}
                fitted = fit(agencies, test=test, model=network(outputs), loss=loss, metrics=own, **training)
                expected = plain.fedavg(network(outputs), agencies, loss, ROUNDS, RATE, STEPS)
                plain.assert_same(fitted.module, expected)
                output, target = expected(torch.tensor(test[0])).detach(), torch.tensor(test[1])
                numpy.testing.assert_allclose(fitted.run.summary["test_log_loss"], loss(output, target), rtol=1e-4)
                for metric, function in own.items():
                    function = function if callable(function) else function[0]
                    numpy.testing.assert_allclose(fitted.run.summary["metrics"][metric], function(output, target), rtol=1e-4, err_msg=metric)
                self.assertEqual(fitted.runs_at_nodes, not own)

    def test_with_privacy_only_the_ratios_of_class_weights_matter_and_scores_are_pytorchs(self):
        (x, y), test, weights = blobs(600), blobs(200, 1), torch.tensor([1.0, 2, 4, 0])
        own = {"macro_f1": lambda logits, label: metrics.f1_score(label, logits.argmax(1), average="macro")}
        private = functools.partial(fit, x, y, test=test, model=network(4), metrics=own, bounds={"x": (-4, 4)}, algorithm="fedsgd", epsilon=8, seed=1)
        small, large = (private(loss=nn.CrossEntropyLoss(weight=scale * weights)) for scale in (1e-3, 100))
        plain.assert_same(small.module, large.module)
        self.assertGreater((small.module[2].weight - network(4)[2].weight).abs().max(), 0.01)
        logits, label = small.module(torch.tensor(test[0])).detach(), torch.tensor(test[1])
        self.assertAlmostEqual(small.run.summary["test_log_loss"], functional.cross_entropy(logits, label, weights).item(), places=4)
        self.assertAlmostEqual(small.run.summary["metrics"]["macro_f1"], own["macro_f1"](logits, label), places=5)
        self.assertIn("trained as at real nodes", small.run.summary["module_in_python"])

    def test_stray_test_labels_are_left_out_of_the_loss(self):
        (x, y), test = blobs(200), blobs(100, 1)
        y[:2] = test[1][:10] = 7
        fitted = fit(x, y, test=test, model=network(4), algorithm="fedavg")
        expected = functional.cross_entropy(fitted.module(torch.tensor(test[0][10:])), torch.tensor(test[1][10:]))
        self.assertAlmostEqual(fitted.run.summary["test_log_loss"], expected.item(), places=4)

    def test_a_metric_of_rare_targets_is_refused_at_real_nodes(self):
        def sensitivity(output, target):
            return ((output > 140) & (target > 140)).sum() / (target > 140).sum().clamp(min=1)

        for outputs, target, metric in [(1, torch.tensor([300.0]), sensitivity), (1, torch.tensor([100.0]), sensitivity), (10, torch.tensor(9), recall_of_class_2)]:
            with self.subTest(outputs=outputs, target=target), self.assertRaisesRegex(tributary.ExportError, "is not the mean"):
                tributary.export(network(outputs), {"x": torch.rand(6), "y": target}, target="y", metrics={"rare": (metric, 0, 1)})

    def test_a_network_for_real_nodes_refuses_a_metric_that_is_no_mean(self):
        example = {"x": torch.rand(6), "y": torch.ones(1)}
        for name in ("rmse", "total"):
            with self.subTest(name), self.assertRaisesRegex(tributary.ExportError, f"metric '{name}' of a batch is not the mean"):
                tributary.export(network(1), example, target="y", metrics={name: METRICS["number"][name]})
