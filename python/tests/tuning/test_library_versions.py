"""A job opens after transformers has renamed its layers, and an unsupported library is refused with a remedy."""

from __future__ import annotations

import contextlib
import sys
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import torch
import transformers
from transformers import conversion_mapping
from transformers.core_model_loading import WeightRenaming
from tributary.transformers_trainer import architecture, versions
from tributary.transformers_trainer.adapted_model import load_model
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.protocol import Refusal

from .test_transformers_trainer import SMALL


@contextlib.contextmanager
def renamed(model_class: Any, old: str, new: str) -> Iterator[None]:
    """Imitates a release of transformers that renames a submodule in every block, and still loads the published files."""
    build, lookup = model_class.__init__, conversion_mapping.get_checkpoint_conversion_mapping

    def build_renamed(self: Any, config: Any, add_pooling_layer: bool = False) -> None:
        build(self, config, *[add_pooling_layer] * (model_class is transformers.ViTModel))
        for block in self.layers:
            vars(block)[old] = block._modules[new] = block._modules.pop(old)

    def conversions(name: str) -> Any:
        return [*(lookup(name) or []), WeightRenaming(rf"\.{old}\.", f".{new}.")] if name == model_class.__name__ else lookup(name)

    with mock.patch.object(model_class, "__init__", build_renamed), mock.patch.object(conversion_mapping, "get_checkpoint_conversion_mapping", conversions):
        yield


class LayerNames(unittest.TestCase):
    def pin(self, base: Any, task: str) -> dict[str, Any]:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        base.save_pretrained(folder.name)
        described = architecture.describe(base.config, task)
        maps = [{**group, "name": group["name"].format(block)} for group in described["maps"] for block in group["blocks"]]
        files = {"config": f"{folder.name}/config.json", "weights": [f"{folder.name}/model.safetensors"]}
        unset = dict.fromkeys(["allowed_types", "pixels", "checkpointing"])
        return {"task": task, "architecture": described, "maps": maps, "rank": 2, "alpha": 4, **files, **unset}

    def outputs(self, request: dict[str, Any], inputs: torch.Tensor) -> Any:
        model = load_model(request, 2, Device("cpu", "full"))
        model.values.copy_(torch.arange(len(model.values)).cos())
        return model.base(inputs)[0].tolist()

    def test_a_decoder_keeps_its_adapters(self) -> None:
        request = self.pin(transformers.LlamaForCausalLM(transformers.LlamaConfig(**SMALL, vocab_size=50)), "causal")
        self.assertNotIn("stored_name", str(request))
        expected = self.outputs(request, torch.arange(5)[None])
        with renamed(transformers.LlamaModel, "mlp", "feed_forward"):
            self.assertEqual(self.outputs(request, torch.arange(5)[None]), expected)
            self.assertEqual(self.outputs(request | {"architecture": None}, torch.arange(5)[None]), expected)

    def test_vit_keeps_its_adapters_through_a_second_rename_even_in_a_released_job(self) -> None:
        base = transformers.ViTForImageClassification(transformers.ViTConfig(**SMALL, image_size=4, patch_size=2))
        request, image = self.pin(base, "image_classification"), torch.rand(1, 3, 4, 4)
        groups, expected = request["architecture"]["maps"], self.outputs(request, image)
        self.assertEqual(groups[0]["name"], "layers.{}.attention.q_proj")
        header = Path(request["weights"][0]).read_bytes()
        for group in groups:
            self.assertIn(f'"vit.{group["stored_name"].format(1)}.weight"'.encode(), header)
        with renamed(transformers.ViTModel, "attention", "mixer"):
            with mock.patch.dict(architecture.TARGETS, clear=True):
                self.assertEqual(self.outputs(request, image), expected)
            for group in groups:
                del group["stored_name"]
            self.assertEqual(self.outputs(request, image), expected)

    def test_a_layer_that_is_absent_or_named_twice_is_refused(self) -> None:
        request = self.pin(transformers.LlamaForCausalLM(transformers.LlamaConfig(**SMALL, vocab_size=50)), "causal")
        first = request["maps"][0]
        for name in ("lm_head", "model.layers.2.self_attn.q_proj", "layers.0.self_attn.q_proj"):
            with self.assertRaisesRegex(Refusal, f"no linear layer {name}"):
                load_model(request | {"maps": [first, first | {"name": name}]}, 2, Device("cpu", "full"))


class Versions(unittest.TestCase):
    def require(self, **installed: str) -> None:
        with mock.patch("importlib.metadata.version", ({"torch": "2.13.0", "transformers": "5.24.0", "peft": "0.22.0"} | installed).get):
            versions.require_packages(["torch"])

    def test_a_version_outside_the_range_gets_the_command_to_run(self) -> None:
        self.require(torch="2.16.0a0+git1", transformers="5.27.3")
        for name, version in [("torch", "2.5.1+cu121"), ("transformers", "5.3.0"), ("transformers", "6.0.0rc1"), ("peft", "0.9.0")]:
            with self.assertRaisesRegex(Refusal, f'{version[:3]} is installed: run .* pip install "{name}[>=]='):
                self.require(**{name: version})
        with mock.patch.object(sys, "version_info", (3, 10, 4)), self.assertRaisesRegex(Refusal, "Python 3.11 or newer"):
            self.require()

    def test_the_package_asks_for_the_tested_range(self) -> None:
        project = (Path(__file__).parents[3] / "pyproject.toml").read_text(encoding="utf-8")
        for name in [*versions.TESTED, "torch"]:
            self.assertIn(f'"{versions.requirement(name)}"', project)
