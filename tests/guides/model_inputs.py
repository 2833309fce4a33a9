"""Writes the inputs of shared_model.sh: three agencies' texts, and a tiny language model in the layout of a model hub.

Usage: model_inputs.py RECORDS [BASE], where RECORDS is the size of each dataset and BASE the model's name on the hub.
`python/tests` must be on the module path.
"""

import json
import math
import random
import struct
import sys
from pathlib import Path

from conversion import samples

AGENCIES = ("north", "south", "west")
BIRDS = ("gull", "hawk", "goose", "swallow")
PARTS = ("wing", "nose", "engine")
COMMIT = "a" * 40
END = "<|endoftext|>"
WIDTH = 8
VOCABULARY = 257


def write_report(stem: Path, number: int, text: str) -> None:
    """Writes a PDF, Word or text file. Most reports are text files, which take no time to convert."""
    if number % 20 == 0:
        stem.with_suffix(".pdf").write_bytes(samples.pdf(samples.line(text)))
    elif number % 20 == 1:
        stem.with_suffix(".docx").write_bytes(samples.docx(f"<p>{samples.run(text)}</p>"))
    else:
        stem.with_suffix(".txt").write_text(text)


def write_texts(agency: str, records: int) -> None:
    reports = Path(agency, "reports")
    reports.mkdir(parents=True)
    choose = random.Random(agency).choice
    with Path(agency, "chats.jsonl").open("w") as chats:
        for number in range(records):
            flight, bird, part = f"{agency[0].upper()}{number}", choose(BIRDS), choose(PARTS)
            write_report(reports / flight, number, f"A {bird} hit the {part} of flight {flight}.")
            question = {"role": "user", "content": f"What hit {flight}?"}
            answer = {"role": "assistant", "content": f"A {bird}."}
            print(json.dumps({"messages": [question, answer]}), file=chats)


def weights() -> bytes:
    """Returns random weights for a Llama model with one layer, as a safetensors file."""
    norms = ("norm", "layers.0.input_layernorm", "layers.0.post_attention_layernorm")
    linear = ("mlp.gate", "mlp.up", "mlp.down", "self_attn.q", "self_attn.k", "self_attn.v", "self_attn.o")
    shapes = {"embed_tokens": [VOCABULARY, WIDTH]}
    shapes |= {name: [WIDTH] for name in norms}
    shapes |= {f"layers.0.{name}_proj": [WIDTH, WIDTH] for name in linear}
    generator = random.Random(0)
    header, data = {}, b""
    for name, shape in shapes.items():
        start = len(data)
        for _ in range(math.prod(shape)):
            data += struct.pack("<f", 1 if name in norms else generator.gauss(0, 0.3))
        header[f"model.{name}.weight"] = {"dtype": "F32", "shape": shape, "data_offsets": [start, len(data)]}
    text = json.dumps(header).encode()
    return struct.pack("<Q", len(text)) + text + data


def tokenizer() -> dict[str, object]:
    """Returns a tokenizer with one token for each byte."""
    letters = [*range(33, 127), *range(161, 173), *range(174, 324)]
    byte_level = {"type": "ByteLevel", "add_prefix_space": False, "trim_offsets": True, "use_regex": True}
    flags = dict.fromkeys(("single_word", "lstrip", "rstrip", "normalized"), False)
    return {
        "version": "1.0",
        "added_tokens": [{"id": VOCABULARY - 1, "content": END, "special": True, **flags}],
        "pre_tokenizer": byte_level,
        "decoder": byte_level,
        "model": {"type": "BPE", "vocab": {chr(code): index for index, code in enumerate(letters)}, "merges": []},
    }


def write_hub(base: str) -> None:
    folder = Path("hub", base, "resolve", COMMIT)
    folder.mkdir(parents=True)
    config = {
        "model_type": "llama",
        "architectures": ["LlamaForCausalLM"],
        "hidden_size": WIDTH,
        "intermediate_size": WIDTH,
        "num_hidden_layers": 1,
        "num_attention_heads": 2,
        "vocab_size": VOCABULARY,
        "max_position_embeddings": 512,
        "tie_word_embeddings": True,
        "hidden_act": "silu",
        "rms_norm_eps": 1e-5,
    }
    template = "{% for m in messages %}{{ m['role'][0] + ':' + m['content'] + eos_token }}{% endfor %}"
    template += "{% if add_generation_prompt %}a:{% endif %}"
    (folder / "config.json").write_text(json.dumps(config))
    (folder / "tokenizer.json").write_text(json.dumps(tokenizer()))
    (folder / "tokenizer_config.json").write_text(json.dumps({"chat_template": template, "eos_token": END}))
    (folder / "model.safetensors").write_bytes(weights())
    (folder / "LICENSE").write_text("Anybody may use these random weights.\n")
    revision = Path("hub/api/models", base, "revision/main")
    revision.parent.mkdir(parents=True)
    revision.write_text(json.dumps({"sha": COMMIT, "cardData": {"license": "cc0-1.0"}}))


if __name__ == "__main__":
    for agency_name in AGENCIES:
        write_texts(agency_name, int(sys.argv[1]))
    if len(sys.argv) > 2:
        write_hub(sys.argv[2])
