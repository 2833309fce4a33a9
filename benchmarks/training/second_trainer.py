"""Compares the tokens per second of the transformers trainer with those of plain PEFT, like for like.

    python benchmarks/training/second_trainer.py FOLDER [--records 4] [--tokens 128] [--turns 5] [--precision full]

FOLDER holds a decoder's `config.json` and weights. All variants have rank 8 on every linear map, no dropout, the same tokens
and one thread, and take turns in one process, so that a busy machine slows each alike. The trainer's variant is its own code
for a clipped sum, without the socket. Needs the package's extra `transformers`.
"""

from __future__ import annotations

import argparse
import functools
import pathlib
import statistics
import time
from collections.abc import Callable
from typing import Any

import peft
import torch
import transformers
from tributary.transformers_trainer import architecture, clipping, server
from tributary.transformers_trainer.adapted_model import AdaptedModel
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.language import LanguageTask


def trainer_step(base: Any, windows: torch.Tensor, device: Device, checkpointing: bool) -> Callable[[], object]:
    """Returns a function that sums the windows' clipped gradients, as the trainer does for a node."""
    maps = [{"name": name} for name in architecture.linear_maps(base)]
    request = {"task": "causal", "maps": maps, "rank": 8, "alpha": 16, "checkpointing": checkpointing}
    task = server.prepare(LanguageTask(AdaptedModel(base, request, 0, device), windows.shape[1], base.config.vocab_size))
    return lambda: clipping.clipped_sum(task, [[(window.float(), 0.0)] for window in windows], 1.0)


def peft_step(base: Any, windows: torch.Tensor, batch: int) -> Callable[[], object]:
    """PEFT's usual backward pass over batches of ``batch`` windows, without clipping."""
    settings = peft.LoraConfig(r=8, lora_alpha=16, target_modules="all-linear", task_type="CAUSAL_LM")
    model = peft.get_peft_model(base, settings).eval()

    def step() -> None:
        model.zero_grad()
        for group in windows.split(batch):
            logits = model(input_ids=group[:, :-1], use_cache=False).logits
            torch.nn.functional.cross_entropy(logits.flatten(0, 1).float(), group[:, 1:].flatten()).backward()

    return step


def main() -> None:
    """Prints the median speed of each variant, and its ratio to PEFT's with one record at a time."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=pathlib.Path)
    parser.add_argument("--records", type=int, default=4)
    parser.add_argument("--tokens", type=int, default=128)
    parser.add_argument("--turns", type=int, default=5)
    parser.add_argument("--precision", choices=["full", "mixed"], default="full")
    args = parser.parse_args()
    torch.set_num_threads(1)
    device = Device("cpu", args.precision)
    load = functools.partial(transformers.AutoModelForCausalLM.from_pretrained, args.folder, dtype=device.dtype)
    vocabulary = transformers.AutoConfig.from_pretrained(args.folder).vocab_size
    windows = torch.randint(vocabulary, (args.records, args.tokens + 1), generator=torch.Generator().manual_seed(1))
    steps = {
        "PEFT, one record at a time": peft_step(load(), windows, 1),
        "PEFT, one batch": peft_step(load(), windows, args.records),
        "trainer": trainer_step(load(), windows, device, checkpointing=False),
        "trainer with checkpointing": trainer_step(load(), windows, device, checkpointing=True),
    }
    seconds: dict[str, list[float]] = {name: [] for name in steps}
    for _ in range(args.turns + 1):
        for name, step in steps.items():
            begun = time.process_time()
            step()
            seconds[name].append(time.process_time() - begun)
    # The first turn warms up.
    speeds = {name: args.records * args.tokens / statistics.median(each[1:]) for name, each in seconds.items()}
    for name, speed in speeds.items():
        print(f"{name:28} {speed:7.1f} tokens per processor second  {speed / speeds['PEFT, one record at a time']:.2f}")


if __name__ == "__main__":
    main()
