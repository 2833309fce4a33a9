"""Loads a frozen base from safetensors files, and adds PEFT's adapters and a head whose values are one flat vector."""

from __future__ import annotations

import functools
import warnings
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import peft
import safetensors.torch
import torch
import torch.utils.checkpoint
import transformers

from . import architecture
from .device import Device
from .protocol import Refusal

#: A job states the base's size only approximately.
SIZE_TOLERANCE = 1.05


class AdaptedModel:
    """A base in evaluation mode, so without dropout, with trainable tensors in the order of the job's parameter vector."""

    def __init__(self, base: Any, request: Mapping[str, Any], outputs: int, device: Device) -> None:
        self.base, self.device = base.eval().requires_grad_(False), device
        self.trained: list[torch.Tensor] = _add_adapters(base, request)
        #: Weight and bias of the classification head; empty for a language model.
        self.head: list[torch.Tensor] = []
        if request["task"].endswith("classification"):
            shapes = [(outputs, architecture.output_width(base.config)), (outputs,)]
            self.head = [torch.zeros(shape, device=device.name, requires_grad=True) for shape in shapes]
        self.trained += self.head
        sizes = [tensor.numel() for tensor in self.trained]
        self.values = torch.zeros(sum(sizes), device=device.name)
        for tensor, part in zip(self.trained, self.values.split(sizes)):
            tensor.data = part.view(tensor.shape)
        if request["checkpointing"]:
            _recompute_blocks(base, [adapted["name"] for adapted in request["maps"]])
        base.eval()

    def gradient(self, logits: torch.Tensor, by_logits: torch.Tensor) -> torch.Tensor:
        """The flat gradient of a loss whose derivative by ``logits`` is ``by_logits``."""
        parts = torch.autograd.grad(logits, self.trained, by_logits, materialize_grads=True)
        return torch.cat([part.reshape(-1) for part in parts])


def load_base(request: Mapping[str, Any], device: Device) -> Any:
    """Checks a job's claims against ``config.json``, and then reads the weights. No file name or code comes from the job."""
    config = architecture.read_config(Path(request["config"]).read_text(encoding="utf-8"))
    if config.model_type not in request["model_types"]:
        raise Refusal(
            f"the base's model_type is {config.model_type}, but the job and the policy's transformers_model_types allow only "
            f"{', '.join(request['model_types'])}"
        )
    task = request["task"]
    if architecture.choose_task(config, task.endswith("classification")) != task:
        raise Refusal(f"a {config.model_type} model cannot do the task {task}: pin the job again")
    _check_sizes(architecture.empty_model(config, task), request)
    device.check_room(request["device_bytes"])
    # The tensors are memory-mapped, and are converted one at a time.
    weights = {name: tensor for path in request["weights"] for name, tensor in safetensors.torch.load_file(path).items()}
    model = architecture.model_class(config, task)
    options: dict[str, Any] = {**architecture.constructor_options(model), "device_map": {"": device.name}}
    if device.precision == "4bit":
        options["quantization_config"] = transformers.BitsAndBytesConfig(
            load_in_4bit=True, bnb_4bit_quant_type="nf4", bnb_4bit_compute_dtype=device.dtype
        )
    base, report = model.from_pretrained(
        None, config=config, state_dict=weights, dtype=device.dtype, output_loading_info=True, trust_remote_code=False,
        generation_config=transformers.GenerationConfig(), ignore_mismatched_sizes=True, **options,
    )
    # transformers would fill these with random values.
    unread = sorted({*report["missing_keys"], *(mismatch[0] for mismatch in report["mismatched_keys"])})
    unread = [name for name in unread if not name.startswith(("pooler.", "contact_head."))]
    if unread:
        raise Refusal(f"the weights do not fit config.json: {len(unread)} tensors, such as {unread[0]}, are missing or misshapen")
    for module in base.modules():
        # On some CPUs bitsandbytes would repack its weights in the first pass, into a form without a backward pass.
        if hasattr(module, "support_avx512bf16_for_cpu"):
            module.support_avx512bf16_for_cpu = False
    return base


def _check_sizes(empty: Any, request: Mapping[str, Any]) -> None:
    maps = architecture.linear_maps(empty)
    for adapted in request["maps"]:
        if maps.get(adapted["name"]) != (adapted["inputs"], adapted["outputs"]):
            raise Refusal(
                f"the base has no linear map {adapted['name']} of the job's size in transformers {transformers.__version__}: "
                "pin the job again with that version"
            )
    parameters = architecture.count_parameters(empty)
    if parameters > SIZE_TOLERANCE * request["base_parameters"]:
        raise Refusal(f"the base has {parameters} parameters, and the job states {request['base_parameters']}: pin it again")


def _add_adapters(base: Any, request: Mapping[str, Any]) -> list[torch.Tensor]:
    """A and B of each map, as 32-bit floats."""
    names = [adapted["name"] for adapted in request["maps"]]
    if not names:
        return []
    with warnings.catch_warnings():
        # PEFT corrects `fan_in_fan_out` for GPT-2's transposed maps by itself, and warns of it.
        warnings.simplefilter("ignore")
        peft.inject_adapter_in_model(peft.LoraConfig(r=request["rank"], lora_alpha=request["alpha"], target_modules=names), base)
    # PEFT matches the ends of names, and a further adapter would keep random values.
    if {name for name, module in base.named_modules() if hasattr(module, "lora_A")} != set(names):
        raise Refusal("PEFT puts adapters on other maps than the job names: choose fewer model.lora.targets or another base")
    layers = [base.get_submodule(name) for name in names]
    return [part["default"].float().weight.requires_grad_() for layer in layers for part in (layer.lora_A, layer.lora_B)]


def _recompute_blocks(base: Any, maps: list[str]) -> None:
    """Gradient checkpointing (Chen et al. 2016). transformers' own works only in training mode, which also enables dropout."""
    for name in {block[0] for block in map(architecture.block_of, maps) if block}:
        module = base.get_submodule(name)
        options = {"use_reentrant": False, "preserve_rng_state": False}
        module.forward = functools.partial(torch.utils.checkpoint.checkpoint, module.forward, **options)
