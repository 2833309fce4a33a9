"""Compares ``tributary.fit`` with Opacus on five custom networks: their quality, a whole run's processor time, and a round's duration.

Opacus gets the noise, clip norm, sampling rate, steps and optimiser that Tributary's defaults chose, without paying for the
search that found the clip norm. Needs opacus. A round's duration is a median of wall-clock times, so it needs an idle machine.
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
import time
import warnings
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

import tomllib
import torch
import tributary
from network_tasks import TASKS, Task
from opacus import GradSampleModule
from opacus.layers import DPLSTM
from opacus.optimizers import DPOptimizer
from torch import Tensor, nn

#: The option of prctl that makes a process inherit its descendants' orphans, and so their processor time.
PR_SET_CHILD_SUBREAPER = 36
#: The decay of Adam's second moment at the aggregator.
BETA2 = 0.99
#: The default of ``fit``.
AGENCIES = 5
SYSTEMS = ("tributary", "opacus")

Records = tuple[Tensor, ...]


def main() -> None:
    """Prints a line of JSON for each run, and then a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=3000, help="training records; a sixth as many are held out")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--rounds", type=int, help="default: Tributary's")
    parser.add_argument("--task", action="append", choices=TASKS, help="default: all")
    options = parser.parse_args()
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)
    # Both systems get one core. With more, Opacus' threads would add their waiting, and each further trainer its start.
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    torch.set_num_threads(1)
    warnings.simplefilter("ignore")
    # Both libraries import much on their first use, which is not timed.
    compare(TASKS["multi-label with gaps"], 300, 1, 0)
    times = "".join(f" {unit}, Tributary | {unit}, Opacus | ratio |" for unit in ("seconds", "ms per round"))
    lines = [f"| network | measure | Tributary | Opacus |{times}", "|---" * 10 + "|"]
    for name in options.task or TASKS:
        runs = []
        for seed in range(1, options.seeds + 1):
            runs.append(compare(TASKS[name], options.records, options.rounds, seed))
            print(json.dumps({"task": name, "seed": seed, **runs[-1]}), flush=True)
        qualities = ([run[system] for run in runs] for system in SYSTEMS)
        cells = [f"{statistics.mean(each):.3f} ({min(each):.3f} to {max(each):.3f})" for each in qualities]
        for unit in ("seconds", "round_millis"):
            ours, theirs = (statistics.mean(run[f"{system}_{unit}"] for run in runs) for system in SYSTEMS)
            cells += [f"{ours:.1f}", f"{theirs:.1f}", f"{ours / theirs:.2f}"]
        lines.append(f"| {name} | {TASKS[name].measure} | {' | '.join(cells)} |")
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
    (theirs, step_millis), seconds = timed(partial(with_opacus, task, training, test, job["training"], summary, noise))
    return {
        "tributary": score(task, model.module, test), "opacus": theirs, "tributary_seconds": ours, "opacus_seconds": seconds,
        "tributary_round_millis": summary["round_millis"]["median"], "opacus_round_millis": step_millis,
        "noise": noise, "rounds": job["training"]["rounds"],
    }


def with_tributary(task: Task, training: Records, test: Records, rounds: int | None, seed: int) -> tributary.Fitted:
    """The whole call: export, five agencies, learning curve, card and report. Like Opacus, it gets no GPU."""
    data, held_out = (dict(zip("xy", records)) for records in (training, test))
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        return tributary.fit(
            data, "y" if "y" in data else None, model=task.module(nn.LSTM), loss=task.loss, test=held_out, epsilon=4, rounds=rounds,
            seed=seed, device="cpu", progress=False,
        )


def with_opacus(
    task: Task, records: Records, test: Records, training: Mapping[str, Any], summary: Mapping[str, Any], noise: float
) -> tuple[float, float]:
    """DP-Adam on Poisson samples of the pooled records, with Opacus' default hooks. Returns the quality and a step's milliseconds."""
    module, rate, count = GradSampleModule(task.module(DPLSTM)), summary["sampling_rate"], len(records[0])
    adam = torch.optim.Adam(module.parameters(), betas=(training["momentum"], BETA2))
    optimiser = DPOptimizer(adam, noise_multiplier=noise, max_grad_norm=summary["clip_norm"], expected_batch_size=round(rate * count))
    step_seconds = []
    for step_size in torch.linspace(training["learning_rate"], training["final_learning_rate"], training["rounds"]).tolist():
        started = time.perf_counter()
        adam.param_groups[0]["lr"], sample = step_size, torch.rand(count) < rate
        optimiser.zero_grad()
        task.loss(module(records[0][sample]), records[-1][sample]).backward()
        optimiser.step()
        step_seconds.append(time.perf_counter() - started)
    return score(task, module.eval(), test), 1000 * statistics.median(step_seconds)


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
