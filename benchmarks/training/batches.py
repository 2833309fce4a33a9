"""Compares the processor time of a clipped gradient sum: one record at a time, in batches, and in Opacus with PEFT.

    python benchmarks/data/remarks.py
    python benchmarks/training/batches.py remarks.csv remarks [--base EleutherAI/pythia-14m] [--records 100] [--turns 3]

All variants have the same adapters of rank 8, the same texts and one thread, and take turns in one process. Opacus gets
batches that are sorted by length. Needs the package's extra `transformers`, and opacus.
"""

from __future__ import annotations

import argparse
import csv
import functools
import itertools
import statistics
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import opacus
import torch
import transformers
from torch.nn.utils.rnn import pad_sequence
from tributary.transformers_trainer import architecture, batching, clipping
from tributary.transformers_trainer.adapted_model import AdaptedModel
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.isolation import IsolatedTask
from tributary.transformers_trainer.language import LanguageTask

CLIP_NORM = 0.05
OPACUS_BATCHES = (4, 16)


def load(name: str) -> AdaptedModel:
    """A base with seeded adapters that are not zero."""
    base = transformers.AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32)
    maps = [{"name": layer} for layer in architecture.linear_maps(base)]
    model = AdaptedModel(base, {"task": "causal", "maps": maps, "rank": 8, "alpha": 16, "checkpointing": False}, 0, Device("cpu", "full"))
    model.values.copy_(0.01 * torch.randn(len(model.values), generator=torch.Generator().manual_seed(1)))
    return model


def trainer_sum(task: IsolatedTask, texts: Sequence[torch.Tensor]) -> torch.Tensor:
    """The trainer's own code for a clipped sum, without the socket."""
    return clipping.clipped_sum(task, [[(text.float(), 0.0)] for text in texts], CLIP_NORM).total


def opacus_sum(model: AdaptedModel, texts: Sequence[torch.Tensor], context: int, batch: int) -> Callable[[], torch.Tensor]:
    """Returns a function that computes the same sum with Opacus' hooks and optimiser."""
    module = opacus.GradSampleModule(model.base, loss_reduction="sum", strict=False)
    # Opacus records only in training mode. Dropout is in other layers, and stays off.
    for layer in module.modules():
        layer.training = isinstance(layer, torch.nn.Linear)
    optimiser = opacus.optimizers.DPOptimizer(
        torch.optim.SGD(model.trained), noise_multiplier=0, max_grad_norm=CLIP_NORM, expected_batch_size=None, loss_reduction="sum"
    )
    ordered = sorted(texts, key=len)

    def step() -> torch.Tensor:
        total = torch.zeros_like(model.values)
        for start in range(0, len(ordered), batch):
            optimiser.zero_grad()
            tokens = pad_sequence(ordered[start : start + batch], batch_first=True, padding_value=-100)
            logits = module(input_ids=tokens[:, :-1].clamp(min=0), use_cache=False).logits
            (torch.nn.functional.cross_entropy(logits.flatten(0, 1), tokens[:, 1:].flatten(), reduction="sum") / context).backward()
            optimiser.clip_and_accumulate()
            total += torch.cat([tensor.summed_grad.flatten() for tensor in optimiser.params])
        return total

    return step


def main() -> None:
    """Prints each variant's median time, and its speed and the difference of its sum relative to the first."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("table", type=Path)
    parser.add_argument("column")
    parser.add_argument("--base", default="EleutherAI/pythia-14m")
    parser.add_argument("--records", type=int, default=100)
    parser.add_argument("--context", type=int, default=32)
    parser.add_argument("--turns", type=int, default=3)
    args = parser.parse_args()
    torch.set_num_threads(1)
    tokenizer = transformers.AutoTokenizer.from_pretrained(args.base)
    with args.table.open(encoding="utf-8", newline="") as file:
        cells = [row[args.column] + tokenizer.eos_token for row in itertools.islice(csv.DictReader(file), args.records)]
    texts = [torch.tensor(tokens[: args.context + 1]) for tokens in tokenizer(cells)["input_ids"]]
    single = IsolatedTask(LanguageTask(load(args.base), args.context + 1, len(tokenizer)))
    single.select_kernels()
    steps: dict[str, Callable[[], torch.Tensor]] = {
        "one record at a time": functools.partial(trainer_sum, single, texts),
        "in batches": functools.partial(trainer_sum, batching.with_batches(single), texts),
        **{f"Opacus, batches of {size}": opacus_sum(load(args.base), texts, args.context, size) for size in OPACUS_BATCHES},
    }
    seconds: dict[str, list[float]] = {name: [] for name in steps}
    sums = {}
    for _, (name, step) in itertools.product(range(args.turns), steps.items()):
        begun = time.process_time()
        sums[name] = step()
        seconds[name].append(time.process_time() - begun)
    print(f"{len(texts)} records of {statistics.mean(map(len, texts)):.1f} tokens")
    first = next(iter(steps))
    for name in steps:
        own = statistics.median(seconds[name])
        speed = statistics.median(seconds[first]) / own
        difference = float((sums[name] - sums[first]).norm() / sums[first].norm())
        print(f"{name:24} {1000 * own / len(texts):6.1f} ms a record   speed {speed:.2f}   difference {difference:.0e}")


if __name__ == "__main__":
    main()
