"""Networks that begin with trained weights: which tensors stay in their file, and the way back. Needs torch and safetensors."""

import tempfile
import unittest
from pathlib import Path

import torch
from safetensors.torch import save_file
from test_export import released
from torch import nn

import tributary
from tributary.export.check import difference


class Body(nn.Module):
    """Convolutions with a batch norm, as most pretrained networks for pictures have them."""

    def __init__(self):
        super().__init__()
        self.conv, self.norm = nn.Conv2d(3, 4, 3), nn.BatchNorm2d(4)

    def forward(self, pictures):
        return self.norm(self.conv(pictures)).relu().mean((2, 3))


class Tuned(nn.Module):
    def __init__(self, body):
        super().__init__()
        self.body, self.head = body, nn.Linear(4, 2)

    def forward(self, pictures):
        return self.head(self.body(pictures))


def trained():
    """A body that has seen pictures: its norm has means."""
    torch.manual_seed(3)
    body = Body()
    for _ in range(5):
        body(torch.rand(8, 3, 6, 6) + 1)
    return body.eval()


class Bases(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder, self.body = Path(folder.name), trained()
        save_file({f"model.{name}": value.clone() for name, value in self.body.state_dict().items()},
                  self.folder / "model.safetensors")

    def export(self, module):
        return tributary.export(module, torch.rand(1, 3, 6, 6), picture=(6, 6, 3), base=self.folder)

    def test_what_is_frozen_stays_in_its_file(self):
        module = Tuned(self.body)
        self.body.requires_grad_(False)
        network = self.export(module)
        self.assertEqual([tensor["name"] for tensor in network.tensors], ["head.weight", "head.bias"])
        frozen = {tensor["name"]: tensor["from"] for tensor in network.base["frozen"]}
        self.assertEqual(frozen["body.norm.running_mean"], "model.norm.running_mean")
        self.assertEqual(network.base["file"]["name"], "model.safetensors")
        self.assertIn("frozen = [", network.to_toml())
        self.assertTrue(module.training, "as it was")
        self.assertTrue(module.body.norm.train().training, "as it was")
        release = {name: torch.randn(tensor.shape) for name, tensor in module.head.named_parameters(prefix="head")}
        released(self.folder / "released.safetensors", network, release)
        # Somebody else has the module without its trained weights.
        found = tributary.load(Tuned(Body()), self.folder / "released.safetensors")
        self.assertLess(difference(found.body.conv.weight, self.body.conv.weight), 1e-6)
        self.assertLess(difference(found.head.weight, release["head.weight"]), 1e-6)

    def test_what_is_trained_on_travels_as_a_difference(self):
        network = self.export(Tuned(self.body))
        weight = next(tensor for tensor in network.tensors if tensor["name"] == "body.conv.weight")
        self.assertEqual((weight["initial"], weight["base"]), ({"fill": 0.0}, "model.conv.weight"))
        change = {tensor["name"]: torch.full(tensor["shape"], 0.25) for tensor in network.tensors}
        released(self.folder / "released.safetensors", network, change)
        found = tributary.load(Tuned(Body()), self.folder / "released.safetensors")
        self.assertLess(difference(found.body.conv.weight, self.body.conv.weight + 0.25), 1e-6)
        self.assertLess(difference(found.body.norm.running_var, self.body.norm.running_var), 1e-6)
        self.assertLess(difference(found.head.bias, change["head.bias"]), 1e-6)

    def test_a_base_may_have_any_name(self):
        file = (self.folder / "model.safetensors").rename(self.folder / "checkpoint.safetensors")
        # Another model in the same folder has the usual name.
        save_file(Body().state_dict(), self.folder / "model.safetensors")
        network = tributary.export(Tuned(self.body), torch.rand(1, 3, 6, 6), picture=(6, 6, 3), base=file)
        released(self.folder / "released.safetensors", network, {each["name"]: torch.zeros(each["shape"]) for each in network.tensors})
        for base in (None, self.folder, file):
            found = tributary.load(Tuned(Body()), self.folder / "released.safetensors", base=base)
            self.assertLess(difference(found.body.conv.weight, self.body.conv.weight), 1e-6)
        torch.save(self.body.state_dict(), self.folder / "m.pt")
        with self.assertRaisesRegex(tributary.ExportError, "m.pt is not a .safetensors file.*save_model.*origin"):
            tributary.export(Tuned(self.body), torch.rand(1, 3, 6, 6), base=self.folder / "m.pt")

    def test_what_cannot_be_is_named(self):
        module = Tuned(self.body)
        self.body.requires_grad_(False)
        example = torch.rand(1, 3, 6, 6)
        with self.assertRaisesRegex(tributary.ExportError, "none of the module's weights"):
            tributary.export(Tuned(Body()), example, base=self.folder)
        with self.assertRaisesRegex(tributary.ExportError, "there is no .*other.safetensors.*save_model"):
            tributary.export(module, example, base=self.folder / "other.safetensors")
        with self.assertRaisesRegex(tributary.ExportError, "single precision"):
            self.export(Tuned(trained().half()))
        with self.assertRaisesRegex(tributary.ExportError, "BatchNorm1d: it mixes"):
            self.export(nn.Sequential(Tuned(self.body), nn.BatchNorm1d(2)))
        changed = trained().requires_grad_(False)
        changed.conv.weight += 1
        with self.assertRaisesRegex(tributary.ExportError, "conv.weight is frozen, and its values are not in the file"):
            self.export(Tuned(changed))
        module.requires_grad_(False)
        with self.assertRaisesRegex(tributary.ExportError, "nothing to learn"):
            self.export(module)


if __name__ == "__main__":
    unittest.main()
