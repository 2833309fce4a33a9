"""Compares the default passes on large tables with 40 passes, in simulations.

    python benchmarks/scale_passes.py target/release

It needs only Python. The flights come from `cargo xtask setup --data-only`.
"""

from __future__ import annotations

import argparse
import csv
import json
import math
import random
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
CASES = ("binary", "classes", "persons", "flights")
#: Each generated agency's share of the records, and the mean of its numeric columns.
AGENCIES = {"large": (0.75, 0.0), "medium": (0.2, 0.3), "small": (0.05, -0.5)}
NUMBERS, CODES, CLASSES = 6, 40, 10
#: In the case `persons`, so many rows share their code and half of their numbers.
ROWS_PER_PERSON = 16


@dataclass(frozen=True)
class Result:
    """A model's quality on the test records. `sites` has each agency's AUC, or its accuracy if there are many classes."""

    records: int
    passes: float
    accuracy: float
    auc: float | None
    log_loss: float
    sites: dict[str, float]


def write_table(path: Path, header: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(header)
        writer.writerows(rows)


def generate(folder: Path, records: int, case: str) -> str:
    """Writes tables whose label depends on numbers and on a code with rare values. Returns the job's agencies, model and data."""
    draw = random.Random(1)
    is_binary, has_persons = case != "classes", case == "persons"
    classes = 2 if is_binary else CLASSES
    effects = [[draw.gauss(0, 1) for _ in range(classes)] for _ in range(CODES)]

    def draw_rows(mean: float, count: int) -> Iterator[list[object]]:
        for number in range(count):
            person, visit = divmod(number, ROWS_PER_PERSON if has_persons else 1)
            x = [round(draw.gauss(mean, 1), 2) for _ in range(NUMBERS)]
            if visit == 0:
                constant, code = x[::2], int((CODES + 1) ** draw.random()) - 1
            x[::2] = constant
            yield [*x, f"c{code}", draw_label(x, code), f"p{person}"]

    def draw_label(x: list[float], code: int) -> int:
        if is_binary:
            scores = [2.5, x[0] * x[1] + math.sin(2 * x[2]) + abs(x[3]) - 0.5 * x[4]]
        else:
            scores = [2 * x[k % NUMBERS] - x[k // 2] - 0.3 * k for k in range(classes)]
        odds = [math.exp(score + effects[code][k]) for k, score in enumerate(scores)]
        return draw.choices(range(classes), odds)[0]

    header = [*(f"x{column}" for column in range(NUMBERS)), "code", "y", "person"]
    tests: list[list[object]] = []
    for agency, (share, mean) in AGENCIES.items():
        write_table(folder / agency / "train.csv", header, draw_rows(mean, round(share * records)))
        own = list(draw_rows(mean, records // 50))
        write_table(folder / agency / "test.csv", header, own)
        tests += own
    write_table(folder / "test.csv", header, tests)
    label = "positive = '1'" if is_binary else f"classes = {[str(k) for k in range(classes)]}"
    numbers = ", ".join(f"{{ kind = 'numeric', column = '{column}', min = -6, max = 6 }}" for column in header[:NUMBERS])
    return f"""agencies = {list(AGENCIES)}
        model = {{ family = 'mlp', hidden = {[16] if is_binary else []} }}
        {"data.person_column = 'person'" if has_persons else ""}
        data.label = {{ column = 'y', {label} }}
        data.features = [
            {numbers},
            {{ kind = 'category', column = 'code', values = {[f"c{code}" for code in range(CODES)]} }},
        ]"""


def copy_flights(folder: Path) -> str:
    """Copies the flights, with a test table for each carrier. Returns the job's agencies, model and data."""
    source = ROOT / ".cache/data/flights-v1"
    if not source.is_dir():
        raise SystemExit("the flights are missing: run `cargo xtask setup --data-only`")
    shutil.copytree(source, folder)
    with (folder / "test.csv").open(newline="") as file:
        header, *rows = csv.reader(file)
    carriers = sorted(table.parent.name for table in folder.glob("*/train.csv"))
    for carrier in carriers:
        write_table(folder / carrier / "test.csv", header, (row for row in rows if row[0].lower() == carrier))
    job = (ROOT / "simulations/scenarios/demo/flights.toml").read_text()
    data = job[job.index("[data.label]") : job.index("[model]")]
    return f"agencies = {carriers}\nmodel = {{ family = 'mlp', hidden = [16] }}\n{data}"


def train(programs: Path, folder: Path, settings: str, seed: int) -> Result:
    """Simulates a job with these settings on the tables in `folder / "data"`."""
    (folder / "job.toml").write_text(f"name = 'passes'\ndescription = 'Compares passes.'\ndataset = 'd'\n{settings}")
    (folder / "scenario.toml").write_text(f"job = 'job.toml'\ndata = 'data'\nseed = {seed}\n")
    command = [str(programs.resolve() / "tributary"), "run", "scenario.toml", "--out", "out", "--no-comparisons"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(done.stderr)
    summary = json.loads((folder / "out/summary.json").read_text())
    return Result(
        records=sum(summary["declared_records"].values()),
        passes=summary["training_rounds"] * summary["sampling_rate"],
        accuracy=summary["test_accuracy"],
        auc=summary.get("test_auc"),
        log_loss=summary["test_log_loss"],
        sites={site["agency"]: site["shared"] for site in summary["sites"]["agencies"]},
    )


def compare(programs: Path, case: str, records: int = 1_000_000, epsilon: float = 2.0, seed: int = 1) -> tuple[Result, Result]:
    """Returns the results of one of `CASES` with the default passes, and with 40."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        job = copy_flights(folder / "data") if case == "flights" else generate(folder / "data", records, case)
        mode = "person" if case == "persons" else "record"
        job = f"privacy = {{ mode = '{mode}', epsilon = {epsilon}, delta = 1e-7 }}\n{job}"
        return train(programs, folder, job, seed), train(programs, folder, f"passes = 40\n{job}", seed)


def points_lost(default: Result, longer: Result) -> float:
    """Returns the larger of the losses in accuracy and in AUC, in percentage points."""
    losses = [longer.accuracy - default.accuracy]
    if default.auc is not None and longer.auc is not None:
        losses.append(longer.auc - default.auc)
    return 100 * max(losses)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="the folder with the program `tributary`")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=CASES)
    parser.add_argument("--records", type=int, default=1_000_000, help="the size of the generated tables")
    parser.add_argument("--epsilon", type=float, default=2.0)
    parser.add_argument("--seed", type=int, default=1, help="the seed of sampling and noise")
    options = parser.parse_args()
    print("| table | records | passes | accuracy | AUC | log loss | largest loss at an agency, in points |\n" + "|---" * 7 + "|")
    conclusions = []
    for case in options.cases:
        default, longer = compare(options.programs, case, options.records, options.epsilon, options.seed)
        worst = 100 * max(score - default.sites[agency] for agency, score in longer.sites.items())
        for result, loss in [(default, f"{worst:.2f}"), (longer, "")]:
            auc = "" if result.auc is None else f"{result.auc:.4f}"
            quality = f"{result.accuracy:.4f} | {auc} | {result.log_loss:.4f}"
            print(f"| {case} | {result.records:,} | {result.passes:.1f} | {quality} | {loss} |", flush=True)
        conclusions.append(f"{case}: {default.passes:.1f} passes lose {points_lost(default, longer):.2f} points to {longer.passes:.0f}")
    print("\n" + "; ".join(conclusions))


if __name__ == "__main__":
    main()
