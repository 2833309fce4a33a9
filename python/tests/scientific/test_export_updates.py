"""Simulated federations with own losses, against clipped gradient descent in PyTorch. Needs torch and pyarrow."""

import copy
import math
import tempfile
import unittest
import warnings
from pathlib import Path

import pyarrow
import pyarrow.parquet
import torch
import tributary
from safetensors.torch import save_model
from torch import nn
from torch.nn.utils import parameters_to_vector, vector_to_parameters

from scientific.test_export_losses import (
    LOSSES,
    OPERATIONS,
    Applying,
    layered_modules,
    shaped,
    squares,
)

RECORDS, ROUNDS, RATE = 30, 3, 0.5
PLAIN_DESCENT = {"optimiser": "sgd", "momentum": 0.0, "learning_rate": RATE, "final_learning_rate": RATE}


class Updates(unittest.TestCase):
    def setUp(self):
        torch.manual_seed(0)
        warnings.simplefilter("ignore")
        self.x = torch.rand(RECORDS, 12)

    def simulated(self, module, loss, columns, clip, decay):
        """Trains the module in a federation of three agencies, starting from its own weights."""
        with tempfile.TemporaryDirectory() as folder:
            save_model(module, f"{folder}/model.safetensors")
            example = {name: values[0].nan_to_num() for name, values in columns.items()}
            network = tributary.export(module, example, target=list(columns)[1:], loss=loss, base=folder)
            partition = {part: f"{folder}/{part}.parquet" for part in ("table", "test")}
            for path, rows in zip(partition.values(), (RECORDS, 6)):
                table = pyarrow.table({name: values[:rows].tolist() for name, values in columns.items()})
                pyarrow.parquet.write_table(table, path)
            features = [
                {"kind": "array", "column": name, "shape": list(values.shape[1:]), "min": 0, "max": 9}
                for name, values in columns.items()
            ]
            job = {
                "name": "own-loss",
                "description": "A test.",
                "agencies": list("abc"),
                "dataset": "made-up",
                "model": network.to_dict(),
                "data": {"features": features},
                "privacy": {"mode": "none", "clip_norm": clip},
                "training": {"rounds": ROUNDS, "weight_decay": decay, **PLAIN_DESCENT},
            }
            scenario = {"job": job, "seed": 1, "partition": partition}
            run = tributary.simulate(scenario, Path(folder, "run"), progress=False, no_comparisons=True)
            return tributary.load(module, run)

    def check(self, module, loss, y=None, decay=0.0, reference=None):
        twin, columns = copy.deepcopy(module), {"x": self.x} if y is None else {"x": self.x, "y": y}
        start = parameters_to_vector(twin.parameters()).detach()

        def gradient(x, *targets):
            value = (reference or loss)(twin(x[None]), *(target[None] for target in targets)).mean()
            return torch.cat([part.reshape(-1) for part in torch.autograd.grad(value, list(twin.parameters()))])

        def gradients():
            return torch.stack([gradient(*record) for record in zip(*columns.values())])

        clip = gradients().norm(dim=1).median().item()
        for _ in range(ROUNDS):
            each, change = gradients(), parameters_to_vector(twin.parameters()).detach() - start
            step = (each * (clip / each.norm(dim=1, keepdim=True)).clamp(max=1)).mean(0)
            vector_to_parameters(start + change * (1 - RATE * decay) - RATE * step, twin.parameters())
        expected = parameters_to_vector(twin.parameters())
        found = parameters_to_vector(self.simulated(module, loss, columns, clip, decay).parameters())
        self.assertLess(((found - expected).norm() / (expected - start).norm()).item(), 1e-3)

    def test_ten_losses(self):
        for name, (shape, loss, targets) in LOSSES.items():
            with self.subTest(name):
                self.check(shaped(*shape), loss, targets(RECORDS))

    def test_weight_decay_and_missing_targets(self):
        def measured_only(output, y):
            known = ~y.isnan()
            return (output[known] - y[known]).square().sum() / known.sum().clamp(min=1)

        y = torch.rand(RECORDS, 3).masked_fill(torch.rand(RECORDS, 3) < 0.5, math.nan)
        self.check(shaped(3), nn.MSELoss(), y, decay=0.4, reference=measured_only)

    def test_steps_for_positions_rounding_and_blocked_gradients(self):
        def everything(h, x):
            parts = (function(h, x).reshape(len(h), -1) for function in OPERATIONS.values())
            return torch.cat([(part / 4).tanh() for part in parts], 1)

        self.check(Applying(everything), squares)

    def test_layers_with_new_steps(self):
        for name in ("cell state", "table"):
            with self.subTest(name):
                self.check(layered_modules()[name], squares)
