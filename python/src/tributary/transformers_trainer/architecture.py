"""Reads a ``config.json`` without running any code that it names, and describes the model on PyTorch's meta device."""

from __future__ import annotations

import inspect
import itertools
import json
import re
from typing import Any

import torch
import transformers
from transformers.conversion_mapping import get_model_conversion_mapping
from transformers.core_model_loading import WeightRenaming, rename_source_key
from transformers.pytorch_utils import Conv1D

from .protocol import Refusal

MODEL_CLASSES = {
    "causal": transformers.MODEL_FOR_CAUSAL_LM_MAPPING,
    "seq2seq": transformers.MODEL_FOR_SEQ_TO_SEQ_CAUSAL_LM_MAPPING,
    "text_classification": transformers.MODEL_MAPPING,
    "image_classification": transformers.MODEL_MAPPING,
}

#: transformers' entry points. They choose the class, and the part of a composite configuration that it needs.
AUTO_CLASSES = {
    "causal": transformers.AutoModelForCausalLM,
    "seq2seq": transformers.AutoModelForSeq2SeqLM,
    "text_classification": transformers.AutoModel,
    "image_classification": transformers.AutoModel,
}

#: Settings that name code, kernels or further files, or that change the form of a model's outputs.
IGNORED_SETTINGS = re.compile(r"_.*|auto_map|.*_implementation|fusion_config|transformers_weights|return_dict|torchscript")

#: Settings that count modules, and their maximum value. Each module takes time and memory, even without weights.
COUNTS, MAX_COUNT = re.compile(r".*(layers?|experts|blocks|depths?|stages|groups)"), 1024

#: Linear layers that get no adapters: mixture-of-experts routers and experts, and multimodal vision and audio parts.
SKIPPED_MAPS = re.compile(r"router|\.gate$|expert_gate$|\.experts\.|vision_|audio_|multi_modal")

#: By the suffix of a linear layer's name, the values of ``model.lora.targets`` that select it. The first match counts.
TARGETS = {
    r"qkv_proj|in_proj_qkvz?|qkv|c_attn|query_key_value|Wqkv": ["query", "key", "value"],
    r"q_proj|query_proj|query|q_lin|q": ["query"],
    r"k_proj|key_proj|key|k_lin|k": ["key"],
    r"v_proj|value_proj|value|v_lin|v": ["value"],
    r"o_proj|out_proj|out_lin|o|attention\.output\.dense|attention\.dense|attn\.(c_proj|dense|Wo)": ["output"],
    r"(gate_up|gate|up)_proj|intermediate\.dense|wi(_[01])?|Wi|fc1|c_fc|lin1|dense_h_to_4h": ["up"],
    r"down_proj|output\.dense|wo|Wo|fc2|c_proj|lin2|dense_4h_to_h": ["down"],
}

#: The maximum sequence length assumed for a model that states no limit, such as T5 with its relative positions.
UNLIMITED_POSITIONS = 1 << 24


def read_config(text: str) -> Any:
    """The configuration of a model type that transformers implements itself."""
    try:
        settings = _checked_settings(json.loads(text, object_hook=_special_float))
        model_type = settings["model_type"]
        is_known = model_type in transformers.CONFIG_MAPPING
    except (ValueError, KeyError, TypeError):
        raise Refusal("config.json is not a JSON object with a model_type") from None
    if not is_known:
        raise Refusal(
            f"model_type is {json.dumps(model_type)}, which transformers {transformers.__version__} does not implement. "
            "Code that comes with a model is never run: choose another base model"
        )
    if settings.get("quantization_config"):
        raise Refusal(
            'this base model is stored quantised: choose its unquantised version, and set precision = "4bit" at the '
            'nodes'
        )
    try:
        return transformers.CONFIG_MAPPING[model_type].from_dict(settings)
    except Exception as error:
        raise Refusal(f"config.json is not valid for {model_type}: {one_line(error)}") from error


def choose_task(config: Any, has_labels: bool) -> str:
    """What a job with or without labels uses the model for."""
    kind, name = type(config), config.model_type
    if has_labels:
        reads = model_class(config, "text_classification").main_input_name
        if config.is_encoder_decoder or reads not in ("input_ids", "pixel_values"):
            raise Refusal(
                f"{name} is not an encoder of texts or images, so it cannot learn a label: choose another base model"
            )
        return "text_classification" if reads == "input_ids" else "image_classification"
    task = "seq2seq" if config.is_encoder_decoder else "causal"
    # An encoder with a language modelling head would see the tokens that it has to predict.
    text = config.get_text_config()
    is_encoder = kind in transformers.MODEL_FOR_MASKED_LM_MAPPING and not getattr(config, "is_decoder", False)
    sees_ahead = is_encoder or getattr(text, "use_bidirectional_attention", False) or getattr(text, "is_causal", None) is False
    if kind not in MODEL_CLASSES[task] or (task == "causal" and sees_ahead):
        raise Refusal(f"{name} cannot generate text: name a label in data.label, or choose a decoder or T5")
    return task


def model_types(config: Any) -> set[str]:
    """The ``model_type`` of a model and of all its submodels. A composite model can name any type for a submodel."""
    parts = [part for part in vars(config).values() if isinstance(part, transformers.PreTrainedConfig)]
    return {config.model_type}.union(*map(model_types, parts)) - {""}


def model_class(config: Any, task: str) -> Any:
    """transformers' own class for a model and a task."""
    if type(config) not in MODEL_CLASSES[task]:
        raise Refusal(f"transformers has no {config.model_type} model for the task {task}")
    found = MODEL_CLASSES[task][type(config)]
    return found[0] if isinstance(found, (tuple, list)) else found


def constructor_options(model: Any) -> dict[str, bool]:
    """Leaves out an encoder's pooler, which the classification head does not use and many weight files lack."""
    return {"add_pooling_layer": False} if "add_pooling_layer" in inspect.signature(model.__init__).parameters else {}


def empty_model(config: Any, task: str) -> Any:
    """The model on the meta device, where its tensors have shapes but no storage."""
    options = constructor_options(model_class(config, task))
    try:
        with torch.device("meta"):
            return AUTO_CLASSES[task].from_config(config, trust_remote_code=False, **options)
    except Exception as error:
        raise Refusal(f"transformers cannot build this {config.model_type} model: {one_line(error)}") from error


def linear_maps(model: Any) -> dict[str, tuple[int, int]]:
    """The input and output widths of the linear layers in a model's blocks that can take adapters, by layer name."""
    maps = {}
    for name, module in model.named_modules():
        if block_of(name) and not SKIPPED_MAPS.search(name):
            if isinstance(module, torch.nn.Linear):
                maps[name] = (module.in_features, module.out_features)
            elif isinstance(module, Conv1D):
                maps[name] = (module.nx, module.nf)
    return maps


def block_of(name: str) -> re.Match[str] | None:
    """Matches the prefix of a module's name that names its block. Capture group 1 is the block's index."""
    return re.match(r".*?\.(\d+)(?=\.)", name)


def without_wrappers(model: Any, name: str) -> str:
    """A layer's name without the leading parts that depend on the class which saved or loads the model."""
    wrappers = {"model", "language_model", "transformer", model.base_model_prefix}
    return ".".join(itertools.dropwhile(wrappers.__contains__, name.split(".")))


def describe(config: Any, task: str) -> dict[str, Any]:
    """The section ``model.resolved.architecture`` of a job."""
    model, sizes = empty_model(config, task), config.get_text_config()
    maps, layers = linear_maps(model), 1
    groups: dict[tuple[str, int, int], list[int]] = {}
    for name, sides in maps.items():
        if block := block_of(name):
            pattern = f"{name[:block.start(1)]}{{}}{name[block.end(1):]}"
            groups.setdefault((pattern, *sides), []).append(int(block[1]))
            layers = max(layers, int(block[1]) + 1)
    width = output_width(config)
    hidden = _size(sizes, "moe_intermediate_size", "intermediate_size", "d_ff", "ffn_dim", "n_inner") or 4 * width
    reads_images = task == "image_classification"
    return {
        "model_type": config.model_type,
        "task": task,
        "parameters": sum(parameter.numel() for parameter in model.parameters()),
        "linear_parameters": sum(inputs * outputs for inputs, outputs in maps.values()),
        "layers": layers,
        "width": width,
        "hidden": hidden * (_size(sizes, "num_experts_per_tok") or 1),
        "heads": _size(sizes, "num_attention_heads") or 1,
        # T5 adds a position bias to every attention score, so it stores the full attention matrix.
        "dense_attention": task == "seq2seq" or not model._supports_sdpa,
        "vocabulary": 0 if reads_images else model.get_input_embeddings().weight.shape[0],
        "positions": patches(config) if reads_images else _positions(model, sizes),
        "maps": [
            {"name": name, "targets": targets_of(name), "inputs": inputs, "outputs": outputs, "blocks": blocks}
            | _stored_name(model, name, blocks)
            for (name, inputs, outputs), blocks in groups.items()
        ],
    }


def output_width(config: Any) -> int:
    """The width of the last block's output."""
    width = _size(config.get_text_config(), "hidden_size", "hidden_sizes", "d_model")
    if not width:
        raise Refusal(f"config.json of this {config.model_type} model states no hidden_size")
    return width


def image_side(config: Any) -> int:
    """The side of the images that a model is made for, in pixels."""
    return _size(config, "image_size") or 224


def one_line(error: Exception) -> str:
    """A library's message as one line of bounded length."""
    return " ".join(str(error).split())[:400] or type(error).__name__


def _special_float(value: dict[str, Any]) -> Any:
    """Reads a number that JSON lacks, which transformers writes as ``{"__float__": "Infinity"}``."""
    return float(value["__float__"]) if list(value) == ["__float__"] else value


def _checked_settings(value: Any) -> Any:
    """The settings without those that are ignored, at every depth."""
    if not isinstance(value, dict):
        return value
    for key, inner in value.items():
        counts = inner if isinstance(inner, list) else [inner]
        limit = MAX_COUNT if COUNTS.fullmatch(key) else 100_000 if key == "num_labels" else None
        if limit and any(isinstance(count, int) and count > limit for count in counts):
            raise Refusal(f"config.json has a {json.dumps(key)} above {limit}, which is not supported")
    return {key: _checked_settings(inner) for key, inner in value.items() if not IGNORED_SETTINGS.fullmatch(key)}


def _size(config: Any, *names: str) -> int:
    """The first positive integer among the named settings, or 0. A setting that is a list counts as its maximum."""
    for name in names:
        value = getattr(config, name, None)
        value = max(value, default=None) if isinstance(value, (list, tuple)) else value
        if isinstance(value, int) and value > 0:
            return value
    return 0


def targets_of(name: str) -> list[str]:
    """The values of ``model.lora.targets`` that select a layer."""
    return next((targets for end, targets in TARGETS.items() if re.search(rf"\.({end})$", name)), [])


def _stored_name(model: Any, pattern: str, blocks: list[int]) -> dict[str, str]:
    """The setting ``stored_name`` of a group of layers, if transformers has another name for them than weight files do."""
    conversions = reversed(get_model_conversion_mapping(model, add_legacy=False))
    renamings = [each.reverse_transform() for each in conversions if type(each) is WeightRenaming]
    names = (rename_source_key(f"{pattern.format(block)}.weight", renamings, [])[0].removesuffix(".weight") for block in blocks)
    stored, *others = {name.replace(f".{block}.", ".{}.", 1) for name, block in zip(names, blocks)}
    return {} if others or without_wrappers(model, stored) == without_wrappers(model, pattern) else {"stored_name": stored}


def _positions(model: Any, config: Any) -> int:
    for name, module in model.named_modules():
        # RoBERTa and its relatives give the first token the position `padding_idx + 1`.
        if name.endswith(".position_embeddings") and getattr(module, "padding_idx", None) is not None:
            return int(module.num_embeddings - module.padding_idx - 1)
    return min(_size(config, "max_position_embeddings") or UNLIMITED_POSITIONS, UNLIMITED_POSITIONS)


def patches(config: Any) -> int:
    """The positions of an image in a vision transformer."""
    return (image_side(config) // (_size(config, "patch_size") or 16)) ** 2 + 1
