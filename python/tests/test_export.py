"""Usual networks as steps of a job: answers, gradients, and the way back into the module. Needs torch."""

import functools
import json
import struct
import tempfile
import unittest
from pathlib import Path

import torch
from networks import SAMPLES
from torch import nn
from torch.nn import functional

import tributary
from tributary.export.check import difference
from tributary.export.interpreter import answer

torch.set_num_threads(1)


@functools.lru_cache(maxsize=None)
def exported(name):
    """A module and its network; some tests ask for the same ones."""
    torch.manual_seed(1)
    sample = SAMPLES[name]
    module = sample.module()
    return module, tributary.export(module, sample.records(1), **sample.options)


def stored(name, records):
    """Records as the job's columns have them: the channels of a picture's point together."""
    return [value.permute(0, 2, 3, 1) if "picture" in SAMPLES[name].options else value for value in records]


def gradients(module, answers, seed=None):
    """Those of a loss of the answers, by each parameter's name."""
    module.zero_grad()
    if seed is not None:
        torch.manual_seed(seed)
    functional.softplus(answers()).square().sum().backward()
    return {name: parameter.grad.clone() for name, parameter in module.named_parameters()}


def released(path, network, tensors):
    """A released model, as the programs write it."""
    header, elements = {"__metadata__": {"tributary.model": json.dumps(network.to_dict())}}, b""
    for tensor in network.tensors:
        numbers = tensors[tensor["name"]].detach().reshape(-1).tolist()
        start, elements = len(elements), elements + struct.pack(f"<{len(numbers)}f", *numbers)
        header[tensor["name"]] = {"dtype": "F32", "shape": tensor["shape"], "data_offsets": [start, len(elements)]}
    text = json.dumps(header).encode()
    Path(path).write_bytes(struct.pack("<Q", len(text)) + text + elements)


class UsualNetworks(unittest.TestCase):
    def test_steps_answer_as_the_module_does(self):
        for name in SAMPLES:
            with self.subTest(name):
                module, network = exported(name)
                module.eval()
                for seed in range(3):
                    record = SAMPLES[name].records(1, seed)
                    by_steps = answer(network, dict(module.named_parameters()), stored(name, record))
                    self.assertLess(difference(module(*record).reshape(1, -1), by_steps.reshape(1, -1)), 1e-5)

    def test_a_records_gradient_is_that_of_the_record_alone(self):
        for name in SAMPLES:
            with self.subTest(name):
                module, network = exported(name)
                module.eval()
                record = SAMPLES[name].records(1, 7)
                alone = gradients(module, lambda: module(*record))
                parameters = dict(module.named_parameters())
                by_steps = gradients(module, lambda: answer(network, parameters, stored(name, record)))
                largest = max(gradient.abs().max() for gradient in alone.values())
                for parameter, gradient in alone.items():
                    self.assertLess((gradient - by_steps[parameter]).abs().max() / largest, 1e-5, parameter)

    def test_a_released_model_loads_into_the_module(self):
        with tempfile.TemporaryDirectory() as folder:
            for name in SAMPLES:
                with self.subTest(name):
                    module, network = exported(name)
                    file = Path(folder, f"{name}.safetensors")
                    released(file, network, dict(module.named_parameters()))
                    other = SAMPLES[name].module()
                    other.load_state_dict(tributary.load_model(file).state_dict(), strict=True)
                    self.assertFalse(tributary.load(other, file).training)
                    record = SAMPLES[name].records(2)
                    self.assertEqual(difference(module.eval()(*record), other(*record)), 0)

    def test_they_begin_as_pytorch_does(self):
        for name in SAMPLES:
            with self.subTest(name):
                module, network = exported(name)
                own = module.state_dict()
                for tensor in network.tensors:
                    ((rule, number),) = tensor["initial"].items()
                    values = own[tensor["name"]]
                    spread = {"fill": abs(number), "normal": number, "uniform": number / 3**0.5}[rule]
                    apart = abs(values.square().mean().sqrt() - spread)
                    self.assertLess(apart, 0.01 + 3 * spread / values.numel() ** 0.5, tensor["name"])

    def test_dropout_leaves_out_what_pytorch_would(self):
        module, network = exported("convolutions")
        record, parameters = SAMPLES["convolutions"].records(1), dict(module.named_parameters())
        alone = gradients(module.train(), lambda: module(*record), seed=3)

        def drop(_, x, share):
            return functional.dropout(x, share)

        by_steps = gradients(module, lambda: answer(network, parameters, record, drop), seed=3)
        self.assertTrue(all(torch.allclose(alone[name], by_steps[name], atol=1e-5) for name in alone))
        kept = gradients(module, lambda: answer(network, parameters, record))
        self.assertFalse(torch.allclose(alone["10.weight"], kept["10.weight"], atol=1e-5))

    def test_a_picture_is_given_back_as_its_columns_are(self):
        class Shifting(nn.Module):
            """Reads a coloured picture beside two numbers, and gives nearly the same back."""

            def __init__(self):
                super().__init__()
                self.shift = nn.Parameter(torch.tensor([0.25]))

            def forward(self, numbers, picture):
                return torch.cat([numbers, picture.flatten(1)], 1) + self.shift

        record = (torch.rand(1, 2), torch.rand(1, 3, 4, 5))
        module = Shifting()
        network = tributary.export(module, record, picture=(4, 5, 3), target="inputs")
        columns = [record[0], record[1].permute(0, 2, 3, 1)]
        made = answer(network, dict(module.named_parameters()), columns)
        expected = torch.cat([value.reshape(1, -1) for value in columns], 1) + 0.25
        self.assertLess(difference(expected, made), 1e-6)


if __name__ == "__main__":
    unittest.main()
