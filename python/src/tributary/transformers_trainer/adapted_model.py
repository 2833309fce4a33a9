"""Loads a frozen base model from safetensors, and adds PEFT adapters and a head, which share one parameter vector."""

from __future__ import annotations

import contextlib
import functools
import json
import warnings
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import peft
import safetensors.torch
import torch
import torch.utils.checkpoint
import transformers

from . import architecture, layer_names
from .device import Device
from .protocol import Refusal
from .shapes import Batch

#: A preprocessed image may have at most this many times the pixel count of the image size that ``config.json`` states.
MAX_PIXEL_RATIO = 2


class AdaptedModel:
    """A base in evaluation mode, so without dropout, with trainable tensors in the order of the job's parameter vector."""

    def __init__(self, base: Any, request: Mapping[str, Any], outputs: int, device: Device) -> None:
        self.base, self.device = base.eval().requires_grad_(False), device
        #: The layers that have adapters.
        self.adapters = _add_adapters(base, request)
        parts = [part["default"] for layer in self.adapters for part in (layer.lora_A, layer.lora_B)]
        self.trained: list[torch.Tensor] = [part.float().weight.requires_grad_() for part in parts]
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

    @contextlib.contextmanager
    def separate_adapters(self, width: int) -> Iterator[list[torch.Tensor]]:
        """Gives each position of a batch its own view of every adapter matrix, so that autograd keeps their gradients apart."""
        matrices = self.trained[: 2 * len(self.adapters)]
        if width == 1:
            yield matrices
            return
        views = [matrix.detach().expand(width, -1, -1).requires_grad_() for matrix in matrices]
        with contextlib.ExitStack() as undo:
            for layer, down, up in zip(self.adapters, views[::2], views[1::2]):
                layer.forward = functools.partial(_adapt_separately, layer, down, up)
                undo.callback(delattr, layer, "forward")
            yield views


def adapter_gradients(batch: Batch, adapters: Sequence[torch.Tensor], outputs: torch.Tensor, by_outputs: torch.Tensor) -> list[torch.Tensor]:
    """Each example's flat gradient of a loss whose derivative with respect to ``outputs`` is ``by_outputs``."""
    # Autograd's thread for a GPU could free this pass's tensors after the next has begun, and so exceed the trial's memory.
    with torch.autograd.set_multithreading_enabled(False):
        parts = torch.autograd.grad(outputs, adapters, by_outputs, materialize_grads=True)
    gradients = torch.cat([part.reshape(batch.shape.width, -1) for part in parts], dim=1).detach()
    return [gradients[position] for position in batch.examples]


def _adapt_separately(layer: Any, down: torch.Tensor, up: torch.Tensor, inputs: torch.Tensor) -> torch.Tensor:
    """What PEFT's layer computes, with matrices A and B for each position."""
    # Some models join the axes of records and tokens. For an input that all records share, autograd rejects the gradients.
    rows = inputs if inputs.dim() == 3 else inputs.reshape(len(down), -1, inputs.shape[-1])
    frozen = layer.base_layer(rows)
    adapted = frozen + _Adapter.apply(rows.float(), down, up, layer.scaling["default"])
    return adapted.to(frozen.dtype).view(*inputs.shape[:-1], -1)


class _Adapter(torch.autograd.Function):  # type: ignore[misc, unused-ignore]
    """The scaled product x A' B'. A position's gradient is the product of its inputs and output gradients (Goodfellow 2015)."""

    @staticmethod
    def forward(context: Any, rows: torch.Tensor, down: torch.Tensor, up: torch.Tensor, scale: float) -> torch.Tensor:
        """Applies the matrices, which are the same at every position."""
        reduced, context.scale = (rows @ down[0].T).mul_(scale), scale
        context.save_for_backward(rows, reduced, down[0], up[0])
        return reduced @ up[0].T

    @staticmethod
    def backward(context: Any, by_outputs: torch.Tensor) -> tuple[torch.Tensor | None, ...]:
        """The gradients of the inputs, and of each position's matrices."""
        rows, reduced, down, up = context.saved_tensors
        by_reduced = (by_outputs @ up).mul_(context.scale)
        return by_reduced @ down, by_reduced.mT @ rows, (reduced.mT @ by_outputs).mT, None


def load_model(request: Mapping[str, Any], outputs: int, device: Device) -> AdaptedModel:
    """Checks the job's stated architecture against ``config.json``, then loads weights. Jobs supply no path or code."""
    source = request["config"]
    config = architecture.read_config(json.dumps(source) if isinstance(source, dict) else Path(source).read_text(encoding="utf-8"))
    allowed = request["allowed_types"]
    unlisted = [] if allowed is None else sorted(architecture.model_types(config) - set(allowed))
    if unlisted:
        raise Refusal(f"the base model uses the model types {', '.join(unlisted)}, which the policy's transformers_model_types lacks")
    task = request["task"]
    if architecture.choose_task(config, task.endswith("classification")) != task:
        raise Refusal(
            f"a {config.model_type} model cannot do the task {task}: pin the job again with `tributary model pin`"
        )
    _check_claims(config, request)
    # The tensors are memory-mapped, and are converted one at a time.
    weights = {name: tensor for path in request["weights"] for name, tensor in safetensors.torch.load_file(path).items()}
    # The automatic classes load only from a folder or the hub, so they choose the class and its configuration here.
    empty = architecture.empty_model(config, task)
    maps = [{"name": name} for name in layer_names.locate(empty, weights, request)]
    model, config = type(empty), empty.config
    options: dict[str, Any] = {**architecture.constructor_options(model), "device_map": {"": device.name}}
    if device.precision == "4bit":
        options["quantization_config"] = transformers.BitsAndBytesConfig(
            load_in_4bit=True, bnb_4bit_quant_type="nf4", bnb_4bit_compute_dtype=device.dtype
        )
    base, report = model.from_pretrained(
        None, config=config, state_dict=weights, dtype=device.dtype, output_loading_info=True, trust_remote_code=False,
        generation_config=transformers.GenerationConfig(), ignore_mismatched_sizes=True, use_kernels=False, **options,
    )
    # transformers would fill missing or wrongly shaped tensors with random values.
    unread = sorted({*report["missing_keys"], *(mismatch[0] for mismatch in report["mismatched_keys"])})
    unread = [name for name in unread if not name.startswith(("pooler.", "contact_head."))]
    if unread:
        raise Refusal(
            f"the weights do not fit config.json: {len(unread)} tensors, such as {unread[0]}, are missing or have the "
            "wrong shape"
        )
    for module in base.modules():
        # On some CPUs bitsandbytes would repack its weights in the first pass, into a form without a backward pass.
        if hasattr(module, "support_avx512bf16_for_cpu"):
            module.support_avx512bf16_for_cpu = False
    return AdaptedModel(base, {**request, "maps": maps}, outputs, device)


def _check_claims(config: Any, request: Mapping[str, Any]) -> None:
    """Checks the job's description of its base model, on which the node's memory estimate and token limit rest."""
    found = architecture.describe(config, request["task"])
    remedy = (
        "install the version of transformers with which the job was pinned, or pin the job again with `tributary model pin`, "
        f"using transformers {transformers.__version__}"
    )
    # The request has no architecture if the libtorch trainer supports the base too. The node then checks its sizes.
    claimed = {"dense_attention": False, **request["architecture"]} if request["architecture"] else {}
    # A later version of transformers may add fused attention, which needs less memory than the job states.
    found["dense_attention"] |= claimed.get("dense_attention", False)
    for name, value in claimed.items():
        if name != "maps" and found[name] != value:
            raise Refusal(f"the job states {name} = {value}, but the base model has {found[name]}: {remedy}")
    pixels = request["pixels"]
    if pixels and pixels["height"] * pixels["width"] > MAX_PIXEL_RATIO * architecture.image_side(config) ** 2:
        raise Refusal(f"the job's model.resolved.pixels are larger than the base model's input images: {remedy}")


def _add_adapters(base: Any, request: Mapping[str, Any]) -> list[Any]:
    """Adds a LoRA adapter to each requested linear layer, and returns those layers."""
    names = [adapted["name"] for adapted in request["maps"]]
    if not names:
        return []
    with warnings.catch_warnings():
        # PEFT corrects `fan_in_fan_out` for GPT-2's transposed maps by itself, and warns of it.
        warnings.simplefilter("ignore")
        peft.inject_adapter_in_model(peft.LoraConfig(r=request["rank"], lora_alpha=request["alpha"], target_modules=names), base)
    # PEFT matches layer names by suffix, and an adapter on an unrequested layer would keep its random initial values.
    if {name for name, module in base.named_modules() if hasattr(module, "lora_A")} != set(names):
        raise Refusal(
            "PEFT puts adapters on other layers than the job names: choose fewer model.lora.targets or another base "
            "model"
        )
    return [base.get_submodule(name) for name in names]


def _recompute_blocks(base: Any, maps: list[str]) -> None:
    """Gradient checkpointing (Chen et al. 2016). transformers' own works only in training mode, which also enables dropout."""
    for name in {block[0] for block in map(architecture.block_of, maps) if block}:
        module = base.get_submodule(name)
        options = {"use_reentrant": False, "preserve_rng_state": False}
        module.forward = functools.partial(torch.utils.checkpoint.checkpoint, module.forward, **options)
