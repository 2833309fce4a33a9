"""A module's own tensors in local runs, saved jobs and later stages. Needs torch and pyarrow."""

from __future__ import annotations

import copy
import pickle
import shutil
import tempfile
import unittest
import warnings
from pathlib import Path
from typing import Any

import torch
import tributary
from torch import Tensor, nn

#: With this rate, a model ends where it started.
STILL: dict[str, Any] = {"rounds": 1, "learning_rate": 1e-9, "progress": False}
EXAMPLE = {"x": torch.ones(3), "y": torch.ones(4)}


class Ordinal(nn.Module):  # type: ignore[misc]
    """Ordered thresholds on a frozen layer, with a buffer of ``constants`` values."""

    def __init__(self, constants: int = 2) -> None:
        super().__init__()
        self.body, self.cuts = nn.Linear(3, 1).requires_grad_(False), nn.Parameter(torch.linspace(-1, 1, 4))
        self.register_buffer("grid", torch.arange(float(constants)), persistent=False)

    def forward(self, x: Tensor) -> Tensor:
        return (self.body(x) * self.grid).mean(1, keepdim=True) / len(self.grid) - self.cuts


class TensorFile(unittest.TestCase):
    def setUp(self) -> None:
        torch.manual_seed(0)
        warnings.simplefilter("ignore")
        self.x, self.y = torch.randn(100, 3), torch.randn(100, 4)
        self.folder = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.folder)

    def test_a_run_keeps_starting_values_frozen_tensors_and_large_constants(self) -> None:
        net = Ordinal(70_000)
        model = tributary.fit(self.x, self.y, model=net, epsilon=None, out=self.folder / "run", **STILL)
        saved, moved = pickle.dumps(model.run.model), (self.folder / "run").rename(self.folder / "moved")
        torch.testing.assert_close(torch.tensor(pickle.loads(saved).predict(self.x)), net(self.x))
        again = tributary.simulate(moved / "from-python/scenario.toml", self.folder / "again", progress=False, no_comparisons=True)
        torch.testing.assert_close(tributary.load(Ordinal(70_000), again).state_dict(), net.state_dict())
        next(moved.glob("from-python/tensors-*")).write_bytes(b"damaged")
        with self.assertRaisesRegex(tributary.SimulationError, "tensor file is damaged"):
            tributary.simulate(moved / "from-python/scenario.toml", self.folder / "third", progress=False)

    def test_a_named_job_becomes_a_stage_only_with_its_own_tensors(self) -> None:
        first = tributary.fit(self.x, self.y, model=Ordinal(), origin="public", rounds=2, progress=False)
        net = tributary.load(Ordinal(), first.run)
        # A node exports a model under any name.
        exported = (first.save(self.folder) / "model.safetensors").rename(self.folder / "shared")
        second = tributary.adapt(exported, {"x": self.x, "y": self.y}, head=net, target="y", **STILL)
        torch.testing.assert_close(second.module.state_dict(), net.state_dict())
        self.assertEqual(len(second._stored.parse("model-card.json")["stages"]["jobs"]), 2)
        with self.assertRaisesRegex(tributary.ExportError, "a job has trained cuts"):
            tributary.export(net, EXAMPLE, target="y", origin="untrained")
        changed = copy.deepcopy(net)
        changed.cuts.data[0] += 1e-3
        with self.assertRaisesRegex(tributary.ExportError, "cuts is not a tensor of the job"):
            tributary.export(changed, EXAMPLE, target="y", origin=first)

    def test_alone_has_public_starting_values_but_not_those_of_a_job(self) -> None:
        # Forty records cannot find one direction among 200.
        x, net = torch.randn(600, 200).clamp(-3, 3), nn.Linear(200, 1)
        nn.init.constant_(net.weight, 0.1)
        net.weight.data[0, 0] = 0.2
        records = {"x": x, "y": net(x).detach()}
        own, test = ({name: values[rows] for name, values in records.items()} for rows in (slice(40), slice(40, None)))
        first = tributary.fit(records, "y", model=net, origin="public", epsilon=None, **STILL)
        self.assertLess(first.compare(own, test=test)["alone"]["loss"], 0.5)
        for is_trained in (False, True):
            head = nn.Sequential(tributary.load(nn.Linear(200, 1), first.run).requires_grad_(is_trained), nn.Linear(1, 1))
            second = first.adapt(own, head=head, target="y", **STILL)
            self.assertGreater(second.compare(own, test=test)["alone"]["loss"], 1)

    def test_a_checkpoint_keeps_its_running_statistics(self) -> None:
        net, other = (nn.Sequential(nn.Linear(3, 4), nn.BatchNorm1d(4)) for _ in range(2))
        net(self.x + 5)
        model = tributary.fit(self.x, self.y, model=net, origin="public", epsilon=None, **STILL)
        torch.testing.assert_close(tributary.load(other, model.run)(self.x), net.eval()(self.x))

    def test_a_trained_body_takes_small_steps_and_a_new_head_learns(self) -> None:
        centres, y = 0.6 * torch.randn(4, 32), torch.randint(4, (3000,))
        x, net = centres[y] + torch.randn(3000, 32), nn.Sequential(nn.Linear(32, 16), nn.ReLU(), nn.Linear(16, 4))
        adam = torch.optim.Adam(net.parameters(), 0.01)
        for _ in range(60):
            adam.zero_grad()
            torch.autograd.backward(nn.functional.cross_entropy(net(x[:1000]), y[:1000]))
            adam.step()
        for start, is_head_new in ((net, False), (nn.Sequential(*net[:2], nn.Linear(16, 4)), True)):
            tuned = tributary.fit(x[1000:2000], y[1000:2000], model=start, origin="public", epsilon=2, progress=False).module
            body, head = ((tuned[at].weight - start[at].weight).norm() / start[at].weight.norm() for at in (0, 2))
            self.assertLess(body, 0.5)
            self.assertEqual(bool(head > 0.5), is_head_new)
            before, after = ((each(x[2000:]).argmax(1) == y[2000:]).float().mean() for each in (net, tuned))
            self.assertGreater(after, before - 0.02)

    def test_no_parameter_reaches_the_text_of_a_job(self) -> None:
        net = Ordinal()
        net.body.weight.data[0, 0] = net.cuts.data[0] = 0.123456

        def penalised(output: Tensor, y: Tensor) -> Tensor:
            return (output - y).square().mean() + (output[:, :3] * net.body.weight.abs()).mean()

        network = tributary.export(net, EXAMPLE, target="y", loss=penalised)
        self.assertNotIn("0.12345", network.to_toml(self.folder))
        self.assertRaisesRegex(ValueError, "cannot hold", network.to_toml)
        with self.assertWarnsRegex(tributary.TributaryWarning, "values of weight, bias are lost"):
            tributary.export(nn.Linear(3, 4), EXAMPLE, target="y").to_toml()


if __name__ == "__main__":
    unittest.main()
