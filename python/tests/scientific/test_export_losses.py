"""Own losses: their graphs against PyTorch, missing targets, and refusals. Needs torch."""

import math
import unittest
import warnings

import torch
import tributary
from torch import nn
from torch.nn import functional
from tributary.export.interpreter import values

torch.set_num_threads(1)


class Applying(nn.Module):
    """Applies a function to a linear layer's output and to the input, which has 12 numbers."""

    def __init__(self, function, outputs=12, **parts):
        super().__init__()
        self.linear, self.function, self.parts = nn.Linear(12, outputs), function, nn.ModuleDict(parts)

    def forward(self, x):
        return self.function(self.linear(x), x, *self.parts.values())


def shaped(*shape):
    return Applying(lambda h, x: h.reshape(-1, *shape), math.prod(shape))


def dice(logits, mask):
    p, mask = logits.sigmoid().flatten(1), mask.flatten(1)
    return 1 - (2 * (p * mask).sum(1) + 1) / (p.sum(1) + mask.sum(1) + 1)


def focal(logits, y):
    loss = functional.binary_cross_entropy_with_logits(logits, y, reduction="none")
    return ((1 - (-loss).exp()) ** 2 * loss).mean()


def quantile(output, y):
    return torch.maximum(0.9 * (y - output), -0.1 * (y - output)).mean()


def gaussian(output, y):
    return functional.gaussian_nll_loss(output[:, :3], y, output[:, 3:].exp(), full=True)


def two_tasks(output, y):
    return functional.mse_loss(output[:, 0], y[:, 0]) + functional.l1_loss(output[:, 1], y[:, 1])


def numbers(*shape):
    return lambda count: torch.rand(count, *shape)


def flags(*shape):
    return lambda count: (torch.rand(count, *shape) < 0.5).float()


def classes(*shape):
    return lambda count: torch.randint(3, (count, *shape))


WEIGHTS = torch.tensor([0.5, 1.0, 3.0])
#: For each loss, the shape of the output, the function, and a generator of targets.
LOSSES = {
    "dice": ((1, 4, 4), dice, flags(1, 4, 4)),
    "binary cross-entropy": ((3,), nn.BCEWithLogitsLoss(pos_weight=WEIGHTS), flags(3)),
    "focal": ((3,), focal, flags(3)),
    "huber": ((3,), nn.HuberLoss(delta=0.3), numbers(3)),
    "quantile": ((3,), quantile, numbers(3)),
    "poisson": ((3,), nn.PoissonNLLLoss(), lambda count: torch.randint(5, (count, 3)).float()),
    "gaussian": ((6,), gaussian, numbers(3)),
    "cross-entropy": ((3,), nn.CrossEntropyLoss(label_smoothing=0.1), classes()),
    "weighted cross-entropy of pixels": ((3, 2, 2), nn.CrossEntropyLoss(WEIGHTS), classes(2, 2)),
    "one-hot": ((5, 3), lambda out, y: -(out.log_softmax(2) * functional.one_hot(y, 3)).sum(2).mean(), classes(5)),
}
MORE_LOSSES = {
    "probabilities": ((3,), lambda out, y: functional.binary_cross_entropy(out.sigmoid(), y, WEIGHTS), flags(3)),
    "smooth l1": ((3,), nn.SmoothL1Loss(reduction="sum"), numbers(3)),
    "divergence": ((3,), lambda out, y: functional.kl_div(out.log_softmax(1), y, reduction="batchmean"), flags(3)),
    "soft labels": ((3,), nn.CrossEntropyLoss(WEIGHTS), numbers(3)),
    "cosine": ((3,), lambda out, y: 1 - functional.cosine_similarity(out, y), numbers(3)),
    "indexed": ((3,), lambda out, y: -out.log_softmax(1)[torch.arange(len(y)), y], classes()),
    "cast labels": ((3,), lambda out, y: functional.cross_entropy(out, y.long()), lambda n: classes()(n).float()),
    "margins": ((3,), nn.MultiLabelSoftMarginLoss(), flags(3)),
    "hinge": ((3,), nn.MultiMarginLoss(), classes()),
    "counts": ((3,), lambda out, y: (out.exp() + y + 1).lgamma() - out * y, numbers(3)),
    "log cosh": ((3,), lambda out, y: (out - y).cosh().log() + out.sinh(), numbers(3)),
    "likelihood": ((3,), lambda out, y: -torch.distributions.Normal(out, out.exp()).log_prob(y), numbers(3)),
    "two tasks": ((2,), two_tasks, numbers(2)),
}


def cropped(h, x):
    margin = (torch.tensor(h.shape) - torch.tensor(h[:, :8].shape))[1:] // 2
    return functional.pad(h, (-torch.stack((margin, margin)).t().flatten()).tolist())


def blocked(h, x):
    with torch.no_grad():
        scale = h.abs() + 1
    return h * h.detach() / scale


def assigned(h, x):
    return torch.zeros_like(h).scatter(1, x.argsort(1)[:, :5], h[:, :5]).scatter_(1, x.argmax(1, True), 2.0)


#: Functions of a layer's output and the input.
OPERATIONS = {
    "gather": lambda h, x: h.gather(1, (x * 11).long()[:, :5]),
    "sort": lambda h, x: h.sort(descending=True).values + h.topk(1).values * h.min(1).indices[:, None],
    "scatter": assigned,
    "unfold": lambda h, x: torch.cat([h.unfold(1, 4, 2), h.unfold(1, 4, 4)], 1),
    "patches": lambda h, x: functional.unfold(h.reshape(-1, 1, 3, 4), 2, padding=1),
    "reflection": lambda h, x: functional.pad(h.reshape(-1, 2, 6), (2, 2), mode="reflect"),
    "integers": lambda h, x: h * ((x * 20).long() // 3 + (x * 20 - 9).long() % 4 + (x * 9).round() + (x * 5).ceil()),
    "cumulative sum": lambda h, x: h.reshape(-1, 3, 4).cumsum(1),
    "spectrum": lambda h, x: torch.fft.rfft(h, n=15).abs() + torch.fft.fft(h, norm="ortho").imag[:, :8],
    "filter": lambda h, x: torch.fft.irfft(torch.fft.rfft(h) * torch.fft.rfft(x)),
    "plane waves": lambda h, x: torch.fft.irfft2(torch.fft.rfft2(h.reshape(-1, 3, 4))[:, :, :2], s=(3, 5)),
    "constant series": lambda h, x: (h * 0).std(1) + h.std(1),
    "crop": cropped,
    "detach": blocked,
    "gaps": lambda h, x: h * x.isfinite() * x.isnan().logical_not(),
}
DRAWS = {
    "mask": lambda h, x: h * (torch.rand_like(h) < 0.5),
    "noise": lambda h, x: h + torch.randn_like(h) + torch.empty_like(h).uniform_(-1, 1),
    "shuffle": lambda h, x: h.gather(1, torch.rand(len(h), 12).argsort(1)) + h[:, torch.randperm(12)],
    "coins": lambda h, x: h * torch.bernoulli(torch.full_like(h, 0.3)) * torch.randint(1, 4, (len(h), 1)),
    "sample": lambda h, x: torch.distributions.Normal(h, 1.0).rsample(),
}


def layered_modules():
    """Returns modules whose operations have parameters of their own."""
    encoder = nn.TransformerEncoderLayer(4, 2, 8, batch_first=True)
    return {
        "cell state": Applying(lambda h, x, lstm: lstm(h.reshape(-1, 3, 4))[1][1][-1], lstm=nn.LSTM(4, 3, batch_first=True)),
        "table": Applying(lambda h, x, table: h * table((x * 4).long().clamp(0, 3))[..., 0], table=nn.Embedding(4, 2)),
        "transformer": Applying(lambda h, x, layer: layer(h.reshape(-1, 3, 4)), layer=encoder),
        "channel dropout": Applying(lambda h, x, drop: drop(h.reshape(-1, 3, 2, 2)), drop=nn.Dropout2d(0.3)),
    }


def squares(output):
    return (output - 0.5).square().mean()


def loss_and_gradient(module, network, record):
    loss = values(network, dict(module.named_parameters()), [value.float() for value in record])[network.loss["value"]]
    return flat(loss.sum(), module)


def flat(loss, module):
    gradients = torch.autograd.grad(loss, list(module.parameters()))
    return torch.cat([loss.detach().reshape(1), *(gradient.reshape(-1) for gradient in gradients)])


class Case(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(0)
        self.x = torch.rand(1, 12)

    def export(self, module, y=None, **options):
        columns = {"x": self.x[0]} if y is None else {"y": y[0], "x": self.x[0]}
        return tributary.export(module, columns, target=None if y is None else "y", **options)


class Graphs(Case):
    def test_losses_and_gradients_equal_pytorchs(self):
        for name, (shape, loss, targets) in MORE_LOSSES.items():
            with self.subTest(name):
                module, y = shaped(*shape), targets(1)
                network = self.export(module, targets(1), loss=loss)
                expected = flat(loss(module(self.x), y).mean(), module)
                torch.testing.assert_close(loss_and_gradient(module, network, [self.x, y]), expected, atol=1e-4, rtol=1e-4)

    def test_operations_equal_pytorchs(self):
        modules = {name: Applying(function) for name, function in OPERATIONS.items()}
        for name, module in {**modules, **layered_modules()}.items():
            with self.subTest(name):
                network, x = self.export(module, loss=squares), torch.rand(1, 12)
                expected = flat(squares(module.eval()(x)), module)
                torch.testing.assert_close(loss_and_gradient(module, network, [x]), expected, atol=1e-4, rtol=1e-4)

    def test_random_draws_become_steps(self):
        for name, function in DRAWS.items():
            with self.subTest(name):
                self.assertIn("random", [step["op"] for step in self.export(Applying(function)).steps])

    def test_columns_are_bound_by_name(self):
        class Two(nn.Module):
            def __init__(self):
                super().__init__()
                self.linear = nn.Linear(3, 1)

            def forward(self, scan, age, unused=None):
                return {"logit": self.linear(scan) + age[:, None], "note": None}

        record = {"ill": True, "age": 40.0, "scan": torch.rand(3).numpy()}
        right = (lambda out, y: (out["logit"][:, 0] > 0) == y), 0, 1
        network = tributary.export(Two(), record, target="ill", metrics={"accuracy": right})
        self.assertEqual(network.columns, ["scan", "age", "ill"])
        self.assertEqual(network.inputs[2], {"shape": [1], "column": "ill", "target": True})
        self.assertEqual([(each["name"], each["min"], each["max"]) for each in network.loss["metrics"]], [("accuracy", 0, 1)])
        with self.assertRaisesRegex(tributary.ExportError, r"\['years', 'scan'\] do not match the arguments"):
            tributary.export(Two(), {"years": 40.0, "scan": torch.rand(3)})

    def test_class_weights_do_not_cancel_out(self):
        module, y = shaped(3), torch.tensor([2])
        network = self.export(module, y, loss=nn.CrossEntropyLoss(WEIGHTS))
        expected = flat(3 * (1 / WEIGHTS).mean() * functional.cross_entropy(module(self.x), y), module)
        torch.testing.assert_close(loss_and_gradient(module, network, [self.x, y]), expected)

    def test_a_loss_may_penalise_parameters(self):
        module, y = shaped(3), torch.rand(1, 3)

        def loss(output, y):
            return functional.mse_loss(output, y) + module.linear.weight.abs().sum()

        found = loss_and_gradient(module, self.export(module, y, loss=loss), [self.x, y])
        torch.testing.assert_close(found, flat(loss(module(self.x), y), module))

    def test_proposed_bounds_are_negative_only_where_the_loss_can_be(self):
        bounds = {}
        for name in ("dice", "gaussian"):
            shape, loss, targets = LOSSES[name]
            section = self.export(shaped(*shape), targets(1), loss=loss).loss
            bounds[name] = section["min"], section["max"]
        self.assertEqual(bounds["dice"][0], 0)
        self.assertLessEqual(bounds["dice"][1], 2)
        self.assertLess(bounds["gaussian"][0], 0)


class Gaps(Case):
    def check(self, shape, loss, y, expected):
        """``expected`` computes the loss from the measured elements alone."""
        module = shaped(*shape)
        network = self.export(module, y.nan_to_num(), loss=loss)
        found = loss_and_gradient(module, network, [self.x, y])
        torch.testing.assert_close(found, flat(expected(module(self.x)).mean(), module))
        self.assertFalse(loss_and_gradient(module, network, [self.x, y * math.nan]).any())

    def test_missing_elements_are_left_out(self):
        y, kept = torch.tensor([[1.0, math.nan, 0.0, 1.0]]), [0, 2, 3]
        for loss in (nn.MSELoss(), nn.BCEWithLogitsLoss(), nn.PoissonNLLLoss(), focal, quantile, dice):
            with self.subTest(loss):
                self.check((4,), loss, y, lambda out, loss=loss: loss(out[:, kept], y[:, kept]))

    def test_missing_classes_are_ignored(self):
        y = torch.tensor([[[2.0, math.nan], [0.0, 1.0]]])
        ignored, loss = y.nan_to_num(-100).long(), nn.CrossEntropyLoss(WEIGHTS)
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            self.check((3, 2, 2), lambda out, y: loss(out, y.long()), y, lambda out: loss(out, ignored))

    def test_a_missing_task_leaves_the_other(self):
        self.check((2,), two_tasks, torch.tensor([[math.nan, 0.3]]), lambda out: (out[:, 1] - 0.3).abs())

    def test_a_loss_that_looks_for_gaps_receives_them(self):
        def loss(output, y):
            return ((output - y.nan_to_num()) ** 2 * ~y.isnan()).mean()

        y = torch.tensor([[math.nan, 0.3]])
        self.check((2,), loss, y, lambda out: loss(out, y))

    def test_an_autoencoder_reads_a_substitute_and_does_not_learn_it(self):
        module, x = shaped(12), self.x.index_fill(1, torch.tensor([0]), math.nan)
        found = loss_and_gradient(module, self.export(module, missing={"x": 0.5}), [x])
        torch.testing.assert_close(found, flat(functional.mse_loss(module(x.nan_to_num(0.5))[:, 1:], x[:, 1:]), module))


class Refusals(Case):
    def test_losses_that_couple_records(self):
        def contrastive(output, y):
            return functional.cross_entropy(output @ y.T, torch.arange(len(y)))

        def cox(output, y):
            risks = output[y[:, 0].argsort(descending=True), 0]
            return (risks.logcumsumexp(0) - risks).mean()

        cases = {
            "for each pair of records": contrastive,
            "getitem depends on the other records": cox,
            "var is taken over the records": lambda out, y: quantile(out, y) - 0.1 * out.var(0, correction=0).sum(),
            "roll depends on the other records": lambda out, y: functional.triplet_margin_loss(out, y, out.roll(1, 0)),
            "the same shape": lambda out, y: ((out[:, :1] - y[:, 0]) ** 2).mean(),
        }
        for reason, loss in cases.items():
            with self.subTest(reason), self.assertRaisesRegex(tributary.ExportError, f"couples the records.*{reason}"):
                self.export(shaped(3), torch.rand(1, 3), loss=loss)

    def test_a_loss_that_pools_sums_gets_a_warning(self):
        with self.assertWarnsRegex(UserWarning, "not the mean of its records' losses"):
            self.export(shaped(3), torch.rand(1, 3), loss=lambda out, y: dice(out.reshape(1, -1), y.reshape(1, -1)))

    def test_a_metric_must_be_a_mean_over_records(self):
        def f1(logit, y):
            chosen = (logit > 0).float()
            return 2 * (chosen * y).sum() / (chosen.sum() + y.sum() + 1e-8)

        means = {
            "squared error": functional.mse_loss,
            "right answers": lambda logit, y: ((logit > 0) == (y > 0.5)).float().mean(),
            "true positives": lambda logit, y: ((logit > 0) * y).mean(),
            "dice of each record": dice,
        }
        others = {
            "f1": f1,
            "count of right answers": lambda logit, y: ((logit > 0) == (y > 0.5)).float().sum(),
            "recall": lambda logit, y: ((logit > 0) * y).sum() / (y.sum() + 1e-8),
            "rmse": lambda out, y: functional.mse_loss(out, y).sqrt(),
            "largest error": lambda out, y: (out - y).abs().amax(),
            "dice of the batch": lambda out, y: dice(out.reshape(1, -1), y.reshape(1, -1)),
        }
        # The second module predicts "no" for all records, so its own F1 is 0 however it is computed.
        for module in (shaped(1), Applying(lambda h, x: h - 100, 1)):
            network = self.export(module, torch.rand(1, 1), metrics={name.replace(" ", "_"): (each, 0, 1) for name, each in means.items()})
            self.assertEqual(len(network.loss["metrics"]), len(means))
            for name, metric in others.items():
                with self.subTest(name), self.assertRaisesRegex(tributary.ExportError, "'own' of a batch is not the mean"):
                    self.export(module, torch.rand(1, 1), metrics={"own": (metric, 0, 1)})

    def test_mistakes_are_named(self):
        y = torch.rand(1, 3)
        for message, module, options in (
            ("needs bounds", shaped(3), {"metrics": {"error": quantile}}),
            ("loss_bounds must be", shaped(3), {"loss_bounds": (1, 0)}),
            ("must accept the arguments", shaped(3), {"loss": squares}),
            ("returns a float", shaped(3), {"loss": lambda out, y: quantile(out, y).item()}),
            ("multiply by a mask", shaped(3), {"loss": lambda out, y: (out - y)[y > 0].sum()}),
            ("pass a `loss` that compares", shaped(4), {}),
            ("uses the column 'y'", shaped(3), {"loss": lambda out, y: squares(out)}),
            ("no gradient for the parameter", shaped(3), {"loss": lambda out, y: quantile(out.detach(), y)}),
        ):
            with self.subTest(message), self.assertRaisesRegex(tributary.ExportError, message):
                self.export(module, y, **options)
