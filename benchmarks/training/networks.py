"""Compares ``tributary.fit`` with Opacus on five custom networks: their quality, and the processor time of a whole run.

Opacus gets the noise, clip norm, sampling rate, steps and optimiser that Tributary's defaults chose, without paying for the
search that found the clip norm. Needs opacus. With --trainers, it instead compares the time of a round in two builds of Tributary.
"""

from __future__ import annotations

import argparse
import contextlib
import ctypes
import io
import json
import math
import os
import resource
import statistics
import warnings
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import tomllib
import torch
import tributary
from network_rounds import compare_trainers
from network_tasks import TASKS, Task
from opacus import GradSampleModule
from opacus.layers import DPLSTM
from opacus.optimizers import DPOptimizer
from torch import Tensor, nn

#: The option of prctl that makes a process inherit its descendants' orphans, and so their processor time.
PR_SET_CHILD_SUBREAPER = 36
#: The decay of Adam's second moment at the aggregator.
BETA2 = 0.99
#: The defaults of ``fit`` for these records.
AGENCIES, ROUNDS = 5, 100

Records = tuple[Tensor, ...]


def main() -> None:
    """Prints a line of JSON for each run, and then a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=3000, help="training records; a sixth as many are held out")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--rounds", type=int, help="default: Tributary's")
    parser.add_argument("--task", action="append", choices=TASKS, help="default: all")
    parser.add_argument("--trainers", nargs=2, type=Path, metavar=("EARLIER", "LATER"), help="two folders with a tributary-trainer")
    options = parser.parse_args()
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)
    # Both systems get one core. With more, Opacus' threads would add their waiting, and each further trainer its start.
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    torch.set_num_threads(1)
    warnings.simplefilter("ignore")
    if options.trainers:
        programs = [folder.resolve() / "tributary-trainer" for folder in options.trainers]
        tasks = {name: TASKS[name] for name in options.task or TASKS}
        compare_trainers(programs, tasks, options.records // AGENCIES, options.rounds or ROUNDS)
        return
    # Both libraries import much on their first use, which is not timed.
    compare(TASKS["multi-label with gaps"], 300, 1, 0)
    lines = ["| network | measure | Tributary | Opacus | seconds, Tributary | seconds, Opacus | ratio |", "|---" * 7 + "|"]
    for name in options.task or TASKS:
        runs = []
        for seed in range(1, options.seeds + 1):
            runs.append(compare(TASKS[name], options.records, options.rounds, seed))
            print(json.dumps({"task": name, "seed": seed, **runs[-1]}), flush=True)
        qualities = ([run[system] for run in runs] for system in ("tributary", "opacus"))
        ranges = " | ".join(f"{statistics.mean(each):.3f} ({min(each):.3f} to {max(each):.3f})" for each in qualities)
        ours, theirs = (statistics.mean(run[f"{system}_seconds"] for run in runs) for system in ("tributary", "opacus"))
        lines.append(f"| {name} | {TASKS[name].measure} | {ranges} | {ours:.1f} | {theirs:.1f} | {ours / theirs:.2f} |")
    print("\n".join(lines))


def compare(task: Task, count: int, rounds: int | None, seed: int) -> dict[str, float]:
    """Trains with both systems. The records are the same for all seeds."""
    torch.manual_seed(0)
    training, test = task.records(count), task.records(count // 6)
    torch.manual_seed(seed)
    model, ours = timed(partial(with_tributary, task, training, test, rounds, seed))
    summary, job = model.run.summary, tomllib.loads(model.job.read_text(encoding="utf-8"))
    # The stated multiplier counts only the noise of agencies that do not collude. All add theirs, and none drops out.
    noise = summary["noise_multiplier"] * math.sqrt(AGENCIES / (AGENCIES - summary["colluders"]))
    theirs, seconds = timed(lambda: score(task, with_opacus(task, training, job["training"], summary, noise), test))
    qualities = {"tributary": score(task, model.module, test), "opacus": theirs}
    return {**qualities, "tributary_seconds": ours, "opacus_seconds": seconds, "noise": noise, "rounds": job["training"]["rounds"]}


def with_tributary(task: Task, training: Records, test: Records, rounds: int | None, seed: int) -> tributary.Fitted:
    """The whole call: export, five agencies, learning curve, card and report."""
    data, held_out = (dict(zip("xy", records)) for records in (training, test))
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        return tributary.fit(
            data, "y" if "y" in data else None, model=task.module(nn.LSTM), loss=task.loss, test=held_out, epsilon=4, rounds=rounds,
            seed=seed, progress=False,
        )


def with_opacus(task: Task, records: Records, training: Mapping[str, Any], summary: Mapping[str, Any], noise: float) -> nn.Module:
    """DP-Adam on Poisson samples of the pooled records, with Opacus' default hooks."""
    module, rate, count = GradSampleModule(task.module(DPLSTM)), summary["sampling_rate"], len(records[0])
    adam = torch.optim.Adam(module.parameters(), betas=(training["momentum"], BETA2))
    optimiser = DPOptimizer(adam, noise_multiplier=noise, max_grad_norm=summary["clip_norm"], expected_batch_size=round(rate * count))
    for step_size in torch.linspace(training["learning_rate"], training["final_learning_rate"], training["rounds"]).tolist():
        adam.param_groups[0]["lr"], sample = step_size, torch.rand(count) < rate
        optimiser.zero_grad()
        task.loss(module(records[0][sample]), records[-1][sample]).backward()
        optimiser.step()
    trained: nn.Module = module.eval()
    return trained


def score(task: Task, module: Any, test: Records) -> float:
    """The quality on held-out records, with the same random masks for every module."""
    with torch.no_grad(), torch.random.fork_rng():
        torch.manual_seed(0)
        return float(task.quality(module(test[0]), test[-1]))


def processor_seconds() -> float:
    # os.times() counts in ticks of 10 ms, so a short run could take no time.
    usages = map(resource.getrusage, (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))
    return sum(usage.ru_utime + usage.ru_stime for usage in usages)


def timed(work: Callable[[], Any]) -> tuple[Any, float]:
    """Returns a result, and the processor seconds that this process and all its descendants took for it."""
    before = processor_seconds()
    result = work()
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    return result, processor_seconds() - before


if __name__ == "__main__":
    main()
