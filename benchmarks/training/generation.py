"""Compares the processor time of `tributary model generate` with that of transformers, for 100 tokens after 500.

    python benchmarks/training/generation.py MODEL [--trainer torch --trainer transformers] [--turns 3]

MODEL is the folder of a decoder that was tuned on plain texts. transformers runs its merged export, and so computes no
adapters. All variants use one thread and 32-bit floats, take turns, and must write the same text. "Whole" is a new process.
"Loaded" omits the start: for the libtorch trainer by subtracting a command that writes one token after one word, and
otherwise by timing the code in this process. Needs the package's extra `transformers`.
"""

from __future__ import annotations

import argparse
import functools
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import peft
import torch
import transformers
from tributary._language_model import save_merged
from tributary._program import call
from tributary._progress import without_progress
from tributary.transformers_trainer import generation
from tributary.transformers_trainer.adapted_model import AdaptedModel
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.language import LanguageTask

PROMPT_TOKENS, NEW_TOKENS = 500, 100

SCRIPT = f"""
import sys, transformers
tokenizer = transformers.AutoTokenizer.from_pretrained(sys.argv[1])
model = transformers.AutoModelForCausalLM.from_pretrained(sys.argv[1])
written = model.generate(**tokenizer(sys.argv[2], return_tensors="pt"), max_new_tokens={NEW_TOKENS})
print(tokenizer.decode(written[0, {PROMPT_TOKENS}:]))
"""


def run_command(model: Path, trainer: str, prompt: str, tokens: int) -> str:
    """What `model generate` prints."""
    options = {"question": prompt, "tokens": tokens, "trainer": trainer, "device": "cpu", "no_base": True}
    return call("model generate", model, None, options, without_progress()).text


def load_task(model: Path) -> LanguageTask:
    """The base with the model's adapters, as the transformers trainer holds it."""
    config: Any = peft.LoraConfig.from_pretrained(str(model))
    base = transformers.AutoModelForCausalLM.from_pretrained(
        config.base_model_name_or_path, dtype=torch.float32, generation_config=transformers.GenerationConfig()
    )
    maps = [{"name": name} for name in config.target_modules]
    request = {"task": "causal", "maps": maps, "rank": config.r, "alpha": config.lora_alpha, "checkpointing": False}
    adapted, stored = AdaptedModel(base, request, 0, Device("cpu", "full")), peft.load_peft_weights(str(model), "cpu")
    names = [f"base_model.model.{layer['name']}.lora_{part}.weight" for layer in maps for part in "AB"]
    adapted.values.copy_(torch.cat([stored[name].flatten() for name in names]))
    return LanguageTask(adapted, PROMPT_TOKENS, base.config.vocab_size)


def make_variants(model: Path, merged: Path, trainers: list[str]) -> dict[tuple[str, str], Callable[[], str]]:
    """The functions that write the text, by program and extent."""
    tokenizer = transformers.AutoTokenizer.from_pretrained(merged)
    reference = transformers.AutoModelForCausalLM.from_pretrained(merged)
    licence = " ".join((Path(__file__).parents[2] / "LICENSE").read_text(encoding="utf-8").split())
    tokens = tokenizer(licence, return_tensors="pt").input_ids[:, :PROMPT_TOKENS]
    prompt = tokenizer.decode(tokens[0], skip_special_tokens=True)

    def decode(written: torch.Tensor) -> str:
        if len(written) != NEW_TOKENS:
            raise SystemExit(f"the model stops after {len(written)} tokens: choose another one")
        return str(tokenizer.decode(written.long()))

    variants: dict[tuple[str, str], Callable[[], str]] = {
        ("reference", "loaded"): lambda: decode(reference.generate(tokens, max_new_tokens=NEW_TOKENS)[0, PROMPT_TOKENS:]),
        ("reference", "whole"): lambda: subprocess.check_output([sys.executable, "-c", SCRIPT, merged, prompt], text=True),
    }
    for trainer in trainers:
        variants[trainer, "whole"] = functools.partial(run_command, model, trainer, prompt, NEW_TOKENS)
    if "torch" in trainers:
        variants["torch", "start"] = functools.partial(run_command, model, "torch", "The", 1)
    if "transformers" in trainers:
        task, decoding = load_task(model), {"temperature": 0, "draws": [0] * NEW_TOKENS, "endings": []}
        variants["transformers", "loaded"] = lambda: decode(generation.generate(task, tokens[0].float(), decoding, lambda: None))
    reference.generate(tokens[:, :2], max_new_tokens=2)
    return variants


def main() -> None:
    """Prints the median time of each variant, and its ratio to that of transformers."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("model", type=Path)
    parser.add_argument("--trainer", action="append", choices=["torch", "transformers"])
    parser.add_argument("--turns", type=int, default=3)
    args = parser.parse_args()
    os.environ["OMP_NUM_THREADS"] = "1"
    torch.set_num_threads(1)
    seconds: dict[tuple[str, str], list[float]] = {}
    texts = {}
    with tempfile.TemporaryDirectory() as merged:
        variants = make_variants(args.model, save_merged(args.model, Path(merged)), args.trainer or ["torch", "transformers"])
        for name, write in list(variants.items()) * args.turns:
            # These are the user and system times of this process and of its children.
            begun = sum(os.times()[:4])
            texts[name] = write().strip()
            seconds.setdefault(name, []).append(sum(os.times()[:4]) - begun)
    medians = {name: statistics.median(each) for name, each in seconds.items()}
    if texts.pop(("torch", "start"), None) is not None:
        medians["torch", "loaded"] = medians["torch", "whole"] - medians.pop(("torch", "start"))
    for (program, extent), median in sorted(medians.items()):
        print(f"{program:13} {extent:7} {median:6.2f} processor seconds  {median / medians['reference', extent]:.2f}")
    if len(set(texts.values())) > 1:
        raise SystemExit(f"the texts differ: {texts}")


if __name__ == "__main__":
    main()
