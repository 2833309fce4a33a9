"""An exported module trains as it was written, or the export names what differs. Needs torch."""

import copy
import math
import unittest
from typing import Any
from unittest import mock

import torch
import tributary
from torch import Tensor, nn
from torch.nn import functional
from tributary.export.interpreter import values
from tributary.export.operators import KNOWN

from scientific.test_export_losses import Applying, Case, shaped, squares

QUICK = {"epsilon": None, "rounds": 2, "seed": 1, "progress": False}


def results(module: nn.Module, network: tributary.Network, *record: Tensor) -> list[Tensor]:
    return values(network, dict(module.named_parameters()), [value.float() for value in record])


class Reversal(torch.autograd.Function):
    @staticmethod
    def forward(_: Any, x: Tensor) -> Tensor:
        return x.clone()

    @staticmethod
    def backward(_: Any, gradient: Tensor) -> Tensor:
        return -gradient


class Refusals(Case):
    def refuses(self, module: nn.Module, message: str, loss: Any = squares) -> None:
        before = copy.deepcopy(module.state_dict())
        with self.assertRaisesRegex(tributary.ExportError, message):
            self.export(module, loss=loss)
        torch.testing.assert_close(module.state_dict(), before, atol=0, rtol=0)

    def test_hooks_that_have_no_effect_yet(self) -> None:
        first, second = shaped(3), shaped(3)
        first.linear.weight.register_hook(lambda gradient: gradient.clamp(-1e6, 1e6))
        self.refuses(first, "linear.weight has a gradient hook")
        second.linear.register_full_backward_hook(lambda *_: None)
        self.refuses(second, "linear has a gradient hook")
        loss = nn.Softplus()
        loss.register_full_backward_hook(lambda *_: None)
        self.refuses(shaped(3), "loss has a gradient hook", loss)
        self.refuses(Applying(lambda h, x: h.register_hook(torch.neg) and h), "intermediate result has a gradient hook")

    def test_counters_that_have_no_effect_yet(self) -> None:
        class Delayed(nn.Linear):
            calls = 0

            def forward(self, x: Tensor) -> Tensor:
                self.calls += self.training
                return super().forward(x) * (1 + (self.calls > 1000))

        module, schedule = Delayed(12, 1), {"step": 0}
        self.refuses(module, "changes calls")
        self.assertEqual(module.calls, 0)

        def annealed(output: Tensor) -> Tensor:
            schedule["step"] += 1
            return squares(output)

        self.refuses(shaped(3), "changes loss.schedule.step", annealed)

    def test_a_memory_of_the_last_record(self) -> None:
        class Remembering(nn.Linear):
            last: Any = 0

            def forward(self, x: Tensor) -> Tensor:
                change, self.last = x - self.last, x
                return super().forward(change)

        self.refuses(Remembering(12, 3), "training step 2 differs.*changes last")

    def test_a_custom_gradient_behind_a_layer_of_zeros(self) -> None:
        head = nn.Linear(12, 1)
        nn.init.zeros_(head.weight)
        self.refuses(Applying(lambda h, x, head: head(Reversal.apply(h)), head=head), "gradient differs.*for linear.bias")

    def test_dropped_options(self) -> None:
        table = nn.Embedding(2, 1, max_norm=100)
        self.refuses(Applying(lambda h, x, table: h * table(x.long())[..., 0], table=table), "parts.table has max_norm")
        self.refuses(Applying(lambda h, x: functional.dropout(h, 0.1)), "training=self.training")
        with mock.patch.dict(KNOWN, leaky_relu=KNOWN["relu"]):
            self.refuses(Applying(lambda h, x: functional.leaky_relu(h, 0.3)), "training step 1 differs")

    def test_records_that_are_mixed_only_in_training(self) -> None:
        module = Applying(lambda h, x: (h + 3 * h[torch.randperm(len(h))]) if module.training else h)
        self.refuses(module, "couples the records")

    def test_a_module_that_does_not_load_its_parameters(self) -> None:
        module = shaped(3)
        module.register_load_state_dict_pre_hook(lambda _, state, *__: state.clear())
        self.refuses(module, "after loading, the output differs")


class Idioms(Case):
    def test_constants_and_added_operators(self) -> None:
        kernel, mask = torch.rand(4, 1, 2), torch.arange(12).reshape(3, 4) % 3 == 0

        def everything(h: Tensor, x: Tensor, holder: nn.Module) -> Tensor:
            written, grid = h.clone(), h.reshape(-1, 3, 4)
            written[:, [5, 1]] = h[:, :2]
            written[x > 0.7] = 2.0
            parts = [
                written * holder.scale.item() if holder.scale > 0 else h,
                grid.mean(torch.arange(2, 3).tolist()),
                grid[:, mask],
                h if torch.rand([]) < 0.0 else (3 * h).erf() + (h / 500).erf(),
                functional.conv1d(h.reshape(-1, 2, 6), kernel, stride=2, padding=1, dilation=2, groups=2),
                functional.layer_norm(h, [12], torch.linspace(1, 2, 12)),
                grid.scatter_add(1, (x * 3).long().reshape(-1, 3, 4), grid),
                functional.scaled_dot_product_attention(grid, grid, grid, (x[:, :3, None] > 0.5).expand(-1, 3, 3)),
            ]
            return torch.cat([part.flatten(1) for part in parts], 1)

        holder = nn.Identity()
        holder.register_buffer("scale", torch.tensor(2.0))
        module = Applying(everything, holder=holder)
        network = self.export(module, loss=squares)
        torch.testing.assert_close(results(module, network, self.x)[network.loss["prediction"]], module(self.x))

    def test_a_constant_that_a_record_overwrites_is_not_read(self) -> None:
        def overwriting(h: Tensor, x: Tensor) -> Tensor:
            total = torch.zeros(len(x), 2)
            total[:, 0].add_(x[:, 0])
            return -h if total.sum() > 100 else h

        with self.assertRaisesRegex(tributary.ExportError, "data-dependent"):
            self.export(Applying(overwriting))

    def test_only_modes_that_differ_get_separate_steps(self) -> None:
        module = Applying(lambda h, x: h if module.training else h.clamp(-50, 50))
        network = self.export(module, loss=squares)
        found = results(module, network, 1000 * self.x)
        for key, mode in (("training", True), ("value", False)):
            torch.testing.assert_close(found[network.loss[key]].sum(), squares(module.train(mode)(1000 * self.x)))
        self.assertNotIn("training", self.export(nn.Sequential(nn.Linear(12, 12), nn.Dropout(inplace=True))).loss)

    def test_optional_arguments_named_outputs_and_unused_parameters(self) -> None:
        class Named(nn.ModuleDict):
            def forward(self, x: Tensor, scale: float = 1, mask: Any = 1) -> dict[str, Tensor]:
                self.seen = self.used(x * mask) * scale
                return {"loss": squares(self.seen), "input": x, "code": self.seen}

        module = Named({"used": nn.utils.weight_norm(nn.Linear(4, 2)), "spare": nn.Linear(1, 1)})
        columns = {"mask": torch.rand(40, 4), "x": torch.rand(40, 4)}
        with self.assertWarnsRegex(UserWarning, "does not use spare.weight"):
            model = tributary.fit(columns, model=module, prediction="code", **QUICK)
        torch.testing.assert_close(torch.as_tensor(model.predict(columns)), model.module(**columns)["code"])

    def test_ignored_classes_are_missing_for_metrics(self) -> None:
        module, y = shaped(3, 4), torch.tensor([[2, 255, 1, math.nan]])
        metrics = {"class": (lambda _, y: y.float().mean(), 0, 2)}
        network = self.export(module, torch.tensor([[0, 1, 2, 0]]), loss=nn.CrossEntropyLoss(ignore_index=255), metrics=metrics)
        found = results(module, network, self.x, y)
        self.assertEqual(found[network.loss["metrics"][0]["value"]], 1.5)
        expected = functional.cross_entropy(module(self.x)[..., ::2], y[:, ::2].long())
        torch.testing.assert_close(found[network.loss["value"]].sum(), expected)

    def test_a_class_without_an_output_must_be_ignored(self) -> None:
        x = torch.rand(40, 1, 4)
        for marker in (-1, 255):
            y = torch.tensor([0, 1, marker, 1]).repeat(40, 1)
            with self.assertRaisesRegex(tributary.ExportError, f"ignore_index={marker}"):
                tributary.fit(x, y, model=nn.Conv1d(1, 2, 1), **QUICK)
        tributary.fit(x, y, model=nn.Conv1d(1, 2, 1), loss=nn.CrossEntropyLoss(ignore_index=255), **QUICK)

    def test_a_padding_row_stays_zero_under_noise_and_in_a_second_stage(self) -> None:
        x, y, table = torch.randint(5, (100, 3)), torch.rand(100, 1), nn.Embedding(5, 2, padding_idx=0)
        for _ in range(2):
            module = nn.Sequential(table, nn.Flatten(), nn.Linear(6, 1))
            model = tributary.fit(x, y, model=module, **{**QUICK, "epsilon": 2})
            table = model.module[0].requires_grad_(False)
            self.assertEqual(table.weight.any(1).tolist(), [False, True, True, True, True])
            torch.testing.assert_close(torch.as_tensor(model.predict(x)), model.module(x))


class GroupNorms(unittest.TestCase):
    def test_an_activation_is_kept_or_refused(self) -> None:
        class Activated(nn.BatchNorm2d):
            def forward(self, x: Tensor) -> Tensor:
                return self.act(super().forward(x))

        kept, hidden, x = Activated(8), Activated(8), torch.randn(2, 8, 3, 3)
        kept.act, hidden.act = nn.ReLU(), torch.relu
        torch.testing.assert_close(tributary.group_norm(kept)(x), functional.group_norm(x, 2).relu())
        module = nn.Sequential(kept, hidden)
        with self.assertRaisesRegex(tributary.ExportError, "1 is a Activated.*activation"):
            tributary.group_norm(module)
        self.assertIs(module[0], kept)
