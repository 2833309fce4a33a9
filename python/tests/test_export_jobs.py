"""Job files with a network of one's own, and modules on the way there and back. Needs torch and Python 3.11."""

import sys
import tempfile
import tomllib
import unittest
from pathlib import Path
from unittest import mock

import torch
from torch import nn

import tributary

torch.set_num_threads(1)
ROOT = Path(__file__).parents[2]

NETWORK = tributary.Network(
    inputs=[{"shape": [1, 2]}],
    steps=[{"op": "linear", "x": 0, "weight": 'a "b"'}, {"op": "map", "x": 1, "f": "clamp", "with": [-1e-30, 1e30]}],
    tensors=[{"name": 'a "b"', "shape": [3, 2], "initial": {"uniform": 0.5}}],
)
SECTION = NETWORK.to_toml()


class Jobs(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path = Path(folder.name, "job.toml")

    def written(self, base, model=NETWORK):
        before = Path(self.path.parent, "base.toml")
        before.write_text(base, encoding="utf-8")
        tributary.write_job(self.path, base=before, model=model)
        return self.path.read_text(encoding="utf-8")

    def test_a_section_says_what_the_network_is(self):
        self.assertEqual(tomllib.loads(SECTION), {"model": NETWORK.to_dict()})
        self.assertEqual(NETWORK.parameters, 6)
        timed = tributary.Network(NETWORK.inputs, NETWORK.steps, NETWORK.tensors, [1.5, 2], 8)
        self.assertEqual(tomllib.loads(timed.to_toml()), {"model": timed.to_dict()})
        self.assertEqual((timed.to_dict()["intervals"], timed.to_dict()["microbatch"]), ([1.5, 2], 8))
        self.assertNotIn("target", NETWORK.to_dict())
        numbers = tributary.Network(NETWORK.inputs, NETWORK.steps, NETWORK.tensors, target="features")
        self.assertEqual(tomllib.loads(numbers.to_toml()), {"model": numbers.to_dict()})
        self.assertEqual(numbers.to_dict()["target"], "features")

    def test_all_else_stays_as_it_is(self):
        for job in ["simulations/scenarios/demo/digits-cnn.toml", "simulations/scenarios/demo/flights.toml", "simulations/scenarios/gaps-job.toml"]:
            with self.subTest(job):
                base = (ROOT / job).read_text(encoding="utf-8")
                text = self.written(base)
                expected = {**tomllib.loads(base), "model": NETWORK.to_dict()}
                self.assertEqual(tomllib.loads(text), expected)
                before, after = base.split("[model]\n")
                self.assertTrue(text.startswith(before + SECTION))
                self.assertTrue(text.endswith("\n[training]\n" + after.split("[training]\n")[1]))
                # Again, and nothing changes.
                self.assertEqual(self.written(text), text)

    def test_sections_are_found_however_they_are_written(self):
        rest = '[data]\nnames = [\n  ["[model]"],\n]\ntext = """\n[model]\n"""\n'
        for model in [
            "[ model ] # a comment\nfamily = 'cnn'\n[model.image]\nheight = 1\n[[model.more]]\nx = [\n[1]]\n",
            '["model"]\nfamily = "cnn"\n# Its comment.\n',
            "",
        ]:
            with self.subTest(model):
                text = self.written(model + rest)
                self.assertEqual(tomllib.loads(text), {"model": NETWORK.to_dict(), **tomllib.loads(rest)})
                self.assertNotIn("comment", text)
        for model in ['model = { family = "cnn" }\n', 'model.family = "cnn"\nmodel.image.height = 1\n']:
            text = self.written('name = "a"\n' + model + rest)
            self.assertEqual(tomllib.loads(text), {"name": "a", "model": NETWORK.to_dict(), **tomllib.loads(rest)})
        text = self.written("[model]\nfamily = 'cnn'\n\n# Of the data.\n[data]\n")
        self.assertEqual(text, SECTION + "\n# Of the data.\n[data]\n")
        self.assertEqual(self.written(""), SECTION)


class Tied(nn.Module):
    """A table that also gives the answers, beside a constant."""

    def __init__(self):
        super().__init__()
        self.table = nn.Embedding(5, 4)
        self.head = nn.Linear(4, 5, bias=False)
        self.head.weight = self.table.weight
        self.scale = nn.Parameter(torch.tensor(2.0))
        self.register_buffer("shift", torch.arange(4.0))

    def forward(self, rows):
        return self.head((self.table(rows) + self.shift).mean(1)) * self.scale


class Modules(unittest.TestCase):
    def test_without_torch_it_is_said_how_to_get_it(self):
        with mock.patch.dict(sys.modules, torch=None):
            with self.assertRaisesRegex(ImportError, r"pip install .tributary-federated\[torch\]"):
                tributary.load(None, "model.safetensors")

    def test_tied_names_and_constants_may_be_missing(self):
        module = Tied()
        network = tributary.export(module, torch.zeros(1, 3, dtype=torch.long))
        names = {tensor["name"]: tensor.get("also") for tensor in network.tensors}
        self.assertEqual(names, {"scale": None, "table.weight": ["head.weight"]})
        trained = {"table.weight": torch.rand(5, 4), "scale": torch.tensor([3.0])}
        model = tributary.Model({name: value.numpy() for name, value in trained.items()}, {})
        other = tributary.load(Tied(), model)
        self.assertTrue(torch.equal(other.head.weight, trained["table.weight"]))
        self.assertEqual(other.scale.item(), 3)

    def test_a_row_for_padding_is_masked(self):
        module = nn.Sequential(nn.Embedding(5, 2, padding_idx=1), nn.Flatten(), nn.Linear(4, 2))
        network = tributary.export(module, torch.ones(1, 2, dtype=torch.long))
        noisy = {name: value.detach().numpy() + 1 for name, value in module.named_parameters()}
        loaded = tributary.load(module, tributary.Model(noisy, {"model": network.to_dict()}))
        self.assertEqual(loaded[0].weight.any(1).tolist(), [True, False, True, True, True])

    def test_other_gaps_are_named_and_change_nothing(self):
        module = nn.Sequential(nn.Linear(2, 2), nn.Linear(2, 1))
        before = {name: value.clone() for name, value in module.state_dict().items()}
        tensors = {"0.weight": torch.zeros(2, 3), "0.bias": torch.zeros(2), "2.bias": torch.zeros(1)}
        model = tributary.Model({name: value.numpy() for name, value in tensors.items()}, {})
        with self.assertRaises(ValueError) as refused:
            tributary.load(module, model)
        self.assertEqual(
            str(refused.exception),
            "this released model does not match Sequential: the released model lacks 1.bias, 1.weight; "
            "the module has no 2.bias; "
            "the shapes differ for 0.weight",
        )
        self.assertTrue(all(torch.equal(value, before[name]) for name, value in module.state_dict().items()))

    def test_a_module_that_answers_otherwise_is_refused(self):
        class Waves(nn.Sequential):
            """A norm, a constant that is drawn anew in each module, and a dropout."""

            def __init__(self):
                super().__init__(nn.Linear(2, 8), nn.BatchNorm1d(8), nn.Dropout(), nn.Linear(8, 1))
                self.register_buffer("phases", torch.rand(2))

            def forward(self, records):
                return super().forward((records + self.phases).sin())

        module = tributary.group_norm(Waves())
        network = tributary.export(module, torch.zeros(1, 2))
        tensors = {name: value.detach().numpy().copy() for name, value in module.named_parameters()}
        model, records = tributary.Model(tensors, {"model": network.to_dict()}), torch.rand(5, 2)
        # Dropout answers the same each time.
        loaded = tributary.load(module, model)
        self.assertTrue(torch.equal(loaded(records), loaded(records)))
        other = Waves()
        before = {name: value.clone() for name, value in other.state_dict().items()}
        with self.assertRaisesRegex(ValueError, r"does not match Waves.* norms.*load\(tributary.group_norm\(module\)"):
            tributary.load(other, model)
        self.assertTrue(all(torch.equal(value, before[name]) for name, value in other.state_dict().items()))
        tributary.group_norm(other)
        with self.assertRaisesRegex(ValueError, "restore phases to the values at export"):
            tributary.load(other, model)
        other.phases.copy_(module.phases)
        self.assertTrue(torch.equal(tributary.load(other, model)(records), loaded(records)))

    def test_group_norms_take_the_place_of_batch_norms(self):
        shared = nn.BatchNorm2d(64, eps=1e-3)
        model = nn.Sequential(nn.Sequential(nn.Conv2d(3, 64, 3), shared), nn.Conv2d(64, 64, 1), shared)
        model.append(nn.BatchNorm2d(6, affine=False)).append(nn.Sequential(nn.Flatten(), nn.BatchNorm1d(10)))
        self.assertIs(tributary.group_norm(model), model)
        self.assertIs(model[0][1], model[2])
        norms = [model[2], model[3], model[4][1]]
        norms = [(norm.num_groups, norm.num_channels, norm.eps, norm.affine) for norm in norms]
        self.assertEqual(norms, [(16, 64, 1e-3, True), (1, 6, 1e-5, False), (1, 10, 1e-5, True)])
        self.assertIsInstance(tributary.group_norm(nn.BatchNorm1d(4)), nn.GroupNorm)


if __name__ == "__main__":
    unittest.main()
