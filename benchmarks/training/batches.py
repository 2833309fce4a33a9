"""Compares the processor time of a clipped gradient sum at a node, in a simulation, in release 0.6.0, and in Opacus with PEFT.

    python benchmarks/data/remarks.py
    python benchmarks/training/batches.py remarks.csv remarks [--released FOLDER] [--records 128 ...] [--context 32] [--fill]

All variants have the same adapters of rank 8, the same texts and one thread, and take turns in one process. A node draws new
positions in every turn, and its time includes the gaps. Opacus gets batches that are sorted by length. Needs the package's
extra `transformers`, and opacus.
"""

from __future__ import annotations

import argparse
import csv
import importlib
import itertools
import statistics
import sys
import time
import types
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import opacus
import torch
import transformers
from torch.nn.utils.rnn import pad_sequence
from tributary.transformers_trainer import architecture, attention, clipping, server
from tributary.transformers_trainer.adapted_model import AdaptedModel
from tributary.transformers_trainer.device import Device
from tributary.transformers_trainer.language import LanguageTask

CLIP_NORM = 0.05

#: Computes the clipped sum of some texts.
Sum = Callable[[Sequence[torch.Tensor]], torch.Tensor]


def load(name: str, model_class: Any = AdaptedModel) -> Any:
    """A base with adapters."""
    base = transformers.AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32)
    maps = [{"name": layer} for layer in architecture.linear_maps(base)]
    return model_class(base, {"task": "causal", "maps": maps, "rank": 8, "alpha": 16, "checkpointing": False}, 0, Device("cpu", "full"))


def seed_adapters(model: Any) -> None:
    """Gives the adapters values that are not zero."""
    model.values.copy_(0.01 * torch.randn(len(model.values), generator=torch.Generator().manual_seed(1)))


def trainer_sum(name: str, sizes: tuple[int, int], packs: bool) -> Sum:
    """The trainer's own code for a clipped sum, without the socket."""
    batches = server.prepare(LanguageTask(load(name), *sizes), packs)
    seed_adapters(batches.task.model)
    return lambda texts: clipping.clipped_sum(batches, [[(text.float(), 0.0)] for text in texts], CLIP_NORM).total


def released_sum(source: Path, name: str, sizes: tuple[int, int]) -> Sum:
    """The same with the code that a node of release 0.6.0 runs."""
    sys.modules["released"] = types.ModuleType("released")
    sys.modules["released"].__path__ = [str(source / "python/src/tributary/transformers_trainer")]
    old = {part: importlib.import_module(f"released.{part}") for part in ("adapted_model", "attention", "clipping", "isolation", "language")}
    model = load(name, old["adapted_model"].AdaptedModel)
    task = old["isolation"].IsolatedTask(old["language"].LanguageTask(model, *sizes))
    task.select_kernels()
    seed_adapters(model)

    def step(texts: Sequence[torch.Tensor]) -> Any:
        # Both releases register their attention function in the same table.
        transformers.AttentionInterface.register("sdpa", old["attention"]._attend)
        result = old["clipping"].clipped_sum(task, [[(text.float(), 0.0)] for text in texts], CLIP_NORM)
        transformers.AttentionInterface.register("sdpa", attention._attend)
        return result.total

    return step


def opacus_sum(model: AdaptedModel, context: int, batch: int) -> Sum:
    """Returns a function that computes the same sum with Opacus' hooks and optimiser."""
    seed_adapters(model)
    module = opacus.GradSampleModule(model.base, loss_reduction="sum", strict=False)
    # Opacus records only in training mode. Dropout is in other layers, and stays off.
    for layer in module.modules():
        layer.training = isinstance(layer, torch.nn.Linear)
    optimiser = opacus.optimizers.DPOptimizer(
        torch.optim.SGD(model.trained), noise_multiplier=0, max_grad_norm=CLIP_NORM, expected_batch_size=None, loss_reduction="sum"
    )

    def step(texts: Sequence[torch.Tensor]) -> torch.Tensor:
        total, ordered = torch.zeros_like(model.values), sorted(texts, key=len)
        for start in range(0, len(ordered), batch):
            optimiser.zero_grad()
            tokens = pad_sequence(ordered[start : start + batch], batch_first=True, padding_value=-100)
            logits = module(input_ids=tokens[:, :-1].clamp(min=0), use_cache=False).logits
            (torch.nn.functional.cross_entropy(logits.flatten(0, 1), tokens[:, 1:].flatten(), reduction="sum") / context).backward()
            optimiser.clip_and_accumulate()
            total += torch.cat([tensor.summed_grad.flatten() for tensor in optimiser.params])
        return total

    return step


def compare(steps: dict[str, Sum], texts: Sequence[torch.Tensor], turns: int) -> None:
    """Prints each variant's median time, and its speed and the difference of its sum relative to the first."""
    seconds: dict[str, list[float]] = {name: [] for name in steps}
    sums = {}
    for _, (name, step) in itertools.product(range(turns), steps.items()):
        begun = time.process_time()
        sums[name] = step(texts)
        seconds[name].append(time.process_time() - begun)
    print(f"{len(texts)} records of {statistics.mean(map(len, texts)):.1f} tokens")
    first = next(iter(steps))
    for name in steps:
        own = statistics.median(seconds[name])
        speed = statistics.median(seconds[first]) / own
        difference = float((sums[name] - sums[first]).norm() / sums[first].norm())
        print(f"{name:24} {1000 * own / len(texts):6.1f} ms a record   speed {speed:.2f}   difference {difference:.0e}")


def main() -> None:
    """Compares the variants on samples of each size."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("table", type=Path)
    parser.add_argument("column")
    parser.add_argument("--base", default="EleutherAI/pythia-14m")
    parser.add_argument("--released", type=Path, help="a folder with the source of release 0.6.0")
    parser.add_argument("--records", type=int, nargs="+", default=[128])
    parser.add_argument("--context", type=int, default=32)
    parser.add_argument("--fill", action="store_true", help="join texts, so that each record fills the context")
    parser.add_argument("--opacus", type=int, nargs="*", default=[4, 16], help="the sizes of Opacus' batches")
    parser.add_argument("--turns", type=int, default=3)
    args = parser.parse_args()
    torch.set_num_threads(1)
    # Release 0.6.0 did not flush subnormal numbers, so this favours it.
    torch.set_flush_denormal(True)
    tokenizer = transformers.AutoTokenizer.from_pretrained(args.base)
    with args.table.open(encoding="utf-8", newline="") as file:
        cells = [row[args.column] + tokenizer.eos_token for row in csv.DictReader(file)]
    whole = [torch.tensor(tokens) for tokens in tokenizer(cells)["input_ids"]]
    texts = torch.cat(whole).split(args.context + 1) if args.fill else [text[: args.context + 1] for text in whole]
    sizes = (args.context + 1, len(tokenizer))
    steps = {
        **({"node of 0.6.0": released_sum(args.released, args.base, sizes)} if args.released else {}),
        "node": trainer_sum(args.base, sizes, packs=False),
        "simulation": trainer_sum(args.base, sizes, packs=True),
        **{f"Opacus, batches of {size}": opacus_sum(load(args.base), args.context, size) for size in args.opacus},
    }
    for count in args.records:
        compare(steps, texts[:count], args.turns)


if __name__ == "__main__":
    main()
