"""The frozen encoder: a small BERT of random weights, as Hugging Face's transformers keep one.

Random features are enough to tell subjects apart, and a step takes as long as with learned ones. Needs no package.
"""

from __future__ import annotations

import json
import random
from array import array
from pathlib import Path
from typing import Any, Iterator

from .cells import CONTEXT, HEADS, INNER, LAYERS, TOKENS, WIDTH

CONFIG = {
    "architectures": ["BertModel"],
    "model_type": "bert",
    "hidden_size": WIDTH,
    "intermediate_size": INNER,
    "num_hidden_layers": LAYERS,
    "num_attention_heads": HEADS,
    "hidden_act": "gelu",
    "max_position_embeddings": CONTEXT,
    "type_vocab_size": 2,
    "vocab_size": TOKENS,
    "layer_norm_eps": 1e-12,
    # Ours has no dropout.
    "hidden_dropout_prob": 0.0,
    "attention_probs_dropout_prob": 0.0,
}

PLACES = ("embeddings.position", "embeddings.token_type")


def shapes(config: dict[str, Any]) -> Iterator[tuple[str, list[int]]]:
    """Every tensor's name and shape."""
    width, inner = config["hidden_size"], config["intermediate_size"]
    tokens, positions = config["vocab_size"], config["max_position_embeddings"]
    for part, rows in (("word", tokens), ("position", positions), ("token_type", 2)):
        yield f"embeddings.{part}_embeddings.weight", [rows, width]
    norms = ["embeddings"]
    for layer in range(config["num_hidden_layers"]):
        block = f"encoder.layer.{layer}"
        maps = {f"attention.self.{part}": (width, width) for part in ("query", "key", "value")}
        maps["attention.output.dense"] = (width, width)
        maps["intermediate.dense"] = (inner, width)
        maps["output.dense"] = (width, inner)
        for part, (outputs, inputs) in maps.items():
            yield f"{block}.{part}.weight", [outputs, inputs]
            yield f"{block}.{part}.bias", [outputs]
        norms += [f"{block}.attention.output", f"{block}.output"]
    for norm in norms:
        yield f"{norm}.LayerNorm.weight", [width]
        yield f"{norm}.LayerNorm.bias", [width]


def write(folder: Path, config: dict[str, Any] = CONFIG) -> None:
    """Leaves `model.safetensors` and `config.json`."""
    dice = random.Random(3)
    header: dict[str, object] = {}
    values = array("f")
    for name, shape in shapes(config):
        begin = 4 * len(values)
        if len(shape) == 2:
            bound = shape[1] ** -0.5
            if name.startswith(PLACES):
                # What every text has in common would hide in what they differ.
                bound /= 10
            values.extend(dice.uniform(-bound, bound) for _ in range(shape[0] * shape[1]))
        else:
            values.extend([float(name.endswith("LayerNorm.weight"))] * shape[0])
        header[name] = {"dtype": "F32", "shape": shape, "data_offsets": [begin, 4 * len(values)]}
    # What transformers ask for.
    header["__metadata__"] = {"format": "pt"}
    text = json.dumps(header).encode()
    text += b" " * (-len(text) % 8)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "model.safetensors").write_bytes(len(text).to_bytes(8, "little") + text + values.tobytes())
    (folder / "config.json").write_text(json.dumps(config, indent=2) + "\n")
