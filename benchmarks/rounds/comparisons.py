"""The measurements of `ratios.py`. Each prepares one set of inputs, and gives it to both releases in turn."""

from __future__ import annotations

import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

from questions import Failure, say

from . import federation, workloads
from .federation import Round, Workload

Result = TypeVar("Result")

# The largest difference between the releases in the AUC of a comparison model.
MAX_AUC_DIFFERENCE = 0.002


class Release(NamedTuple):
    """A folder of programs, and the folder that contains their Python package."""

    programs: Path
    package: Path


class Row(NamedTuple):
    subject: str
    earlier: str
    ours: str
    ratio: float
    target: float
    #: Whether both releases gave equally good results.
    is_comparable: bool = True


@dataclass(frozen=True)
class Comparison:
    """The command's options, and an empty folder for one measurement."""

    earlier: Release
    ours: Release
    repeats: int
    scale: float
    folder: Path

    def shrink(self, count: int, least: int) -> int:
        return max(least, round(count * self.scale))

    def alternate(self, measure: Callable[[Release, Path], Result]) -> list[list[Result]]:
        """Returns the results of the earlier release and of ours. The order changes, so that a drift affects both."""
        releases = [self.earlier, self.ours]
        results: list[list[Result]] = [[], []]
        for repeat in range(self.repeats):
            for side in (1, 0) if repeat % 2 else (0, 1):
                say(f"  {releases[side].programs}")
                with tempfile.TemporaryDirectory(dir=self.folder) as folder:
                    results[side].append(measure(releases[side], Path(folder)))
        return results

    def run_rounds(self, workload: Workload, agencies: int, rounds: int) -> list[list[Round]]:
        def measure(release: Release, folder: Path) -> Round:
            with federation.start(release.programs, folder, agencies, workload) as parties:
                return parties.measure_rounds(workload, rounds)

        return self.alternate(measure)


def compare_rounds(comparison: Comparison) -> Iterator[Row]:
    width, agencies = workloads.choose_width(comparison.shrink(1_000_000, 10_000)), comparison.shrink(10, 3)
    parameters = workloads.count_parameters(width)
    results = comparison.run_rounds(workloads.write_perceptron(comparison.folder, width), agencies, rounds=8)
    subject = f"a node's private round: {agencies} real nodes, {parameters:,} parameters"
    yield compare_times(subject, results, lambda found: found.node.seconds, 0.55)
    yield compare_times("the aggregator's", results, lambda found: found.aggregator.seconds, 0.7)
    state = workloads.STATE_BYTES_PER_PARAMETER * parameters
    earlier, ours = (statistics.median(found.node.written for found in runs) / state for runs in results)
    subject = "bytes that a node writes in a round ÷ the size of its state"
    if ours == 0:
        subject += " (not measured: set TMPDIR to a folder on a disk)"
    yield Row(subject, f"{earlier:.2f}", f"{ours:.2f}", ours, 1.1, is_comparable=ours > 0)


def compare_cnn(comparison: Comparison) -> Iterator[Row]:
    workload = export_workload(comparison, "pictures", 600, "record", rate=0.1)
    with one_core():
        results = comparison.run_rounds(workload, 3, comparison.shrink(15, 3))
    subject = "a node's gradients for a CNN, at 60 records expected from the declared count"
    yield compare_times(subject, results, lambda found: found.node.trainer_seconds, 0.5)


def compare_simulations(comparison: Comparison) -> Iterator[Row]:
    scenario = workloads.write_simulation(comparison.folder, comparison.shrink(8000, 400))
    first_rounds, rounds = 20, comparison.shrink(150, 30)

    def measure(release: Release, folder: Path) -> float:
        """The difference of two runs excludes the start and the report."""
        seconds = []
        for count in (first_rounds, first_rounds + rounds):
            options = ["--rounds", count, "--out", folder / str(count), "--no-comparisons", "--device", "cpu"]
            before = read_children_seconds()
            run([release.programs / "tributary", "run", scenario, *options], {})
            seconds.append(read_children_seconds() - before)
        return (seconds[1] - seconds[0]) / rounds

    with one_core():
        results = comparison.alternate(measure)
    yield compare_times("a simulated private round of a perceptron", results, float, 0.8)


def compare_persons(comparison: Comparison) -> Iterator[Row]:
    workload = export_workload(comparison, "windows", comparison.shrink(1000, 50), "person", rate=0.25)
    with one_core():
        results = comparison.run_rounds(workload, 3, comparison.shrink(5, 3))
    yield compare_times("a small network with `person=`, at a real node", results, lambda found: found.node.seconds, 0.3)


def compare_fits(comparison: Comparison) -> Iterator[Row]:
    table, rows = comparison.folder / "table.csv", comparison.shrink(100_000, 2000)
    workloads.write_fit_table(table, rows)
    results = comparison.alternate(lambda release, folder: call_package(release, folder, "fit", table))
    earlier, ours = (runs[0]["aucs"] for runs in results)
    differences = {name: abs(ours[name] - auc) for name, auc in earlier.items()}
    pooled = differences.pop("pooled")
    alone = max(differences.values())
    subject = f'default `fit` on {rows:,} rows; the AUC differs by {pooled:.4f} for "pooled", and at most {alone:.4f} for "alone"'
    row = compare_times(subject, results, lambda found: found["seconds"], 0.7)
    yield row._replace(is_comparable=max(pooled, alone) <= MAX_AUC_DIFFERENCE)


def compare_times(subject: str, results: list[list[Result]], seconds_of: Callable[[Result], float], target: float) -> Row:
    earlier, ours = (statistics.median(map(seconds_of, runs)) for runs in results)
    ratio = ours / earlier if min(earlier, ours) > 0 else float("nan")
    return Row(subject, f"{1000 * earlier:,.1f} ms", f"{1000 * ours:,.1f} ms", ratio, target)


def export_workload(comparison: Comparison, kind: str, units: int, unit: str, rate: float) -> Workload:
    """Has the earlier release export a PyTorch module, so that both can train it. Agencies declare their exact row count."""
    table = comparison.folder / f"{kind}.npz"
    made = call_package(comparison.earlier, comparison.folder, kind, table, units)
    sections = made["sections"] + workloads.PRIVATE_TRAINING.format(mode=unit, rate=rate)
    options = ("--unit", unit, "--declared-records", made["rows"])
    policy = '[person_columns]\nstays = "person"\n' if unit == "person" else ""
    return Workload(table, sections, options, workloads.CARD_HEAD + made["columns"], policy)


def call_package(release: Release, folder: Path, *arguments: object) -> Any:
    """Runs `package_calls.py` with a release's package and programs, and with its temporary files in `folder`."""
    environment: dict[str, object] = {
        "PYTHONPATH": release.package,
        "TRIBUTARY_SIMULATE": release.programs / "simulate",
        "TMPDIR": folder,
        # The idle threads of NumPy's linear algebra would use processor time.
        "OPENBLAS_NUM_THREADS": 1,
    }
    return json.loads(run([sys.executable, Path(__file__).with_name("package_calls.py"), *arguments], environment))


def run(command: list[object], environment: dict[str, object]) -> str:
    """Returns a command's standard output. `environment` is added to ours."""
    words, variables = list(map(str, command)), {name: str(value) for name, value in environment.items()}
    done = subprocess.run(words, env=os.environ | variables, capture_output=True, text=True, check=False)
    if done.returncode:
        raise Failure(f"{' '.join(words)}\n{done.stderr[-2000:]}")
    return done.stdout


def read_children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@contextmanager
def one_core() -> Iterator[None]:
    """Confines new processes to one core. On several, their threads would count the time that they wait for each other."""
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, cores)
