"""Synthetic tables against the real ones: three-way error, train-on-synthetic AUC and the time to fit the generator.

    python synthetic.py PROGRAMS DATA [--epsilon 1 4] [--seeds 3] [--tables income bank]

PROGRAMS is the folder of the `tributary` program. DATA has `acs_income_states/CO.csv` and so on, and
`tables/bank.csv.gz`. Needs numpy, pandas and scikit-learn. Every figure is computed from the written CSV files, with bins
that this script defines and does not pass to `tributary synthesize`.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import tempfile
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path
from typing import Any, Callable

import numpy as np
import pandas as pd
from numpy.typing import NDArray
from sklearn.ensemble import HistGradientBoostingClassifier
from sklearn.metrics import roc_auc_score

Codes = NDArray[np.int64]

AGENCIES = 8
STATES = ["CO", "CT", "HI", "IA", "KS", "MO", "NV", "UT"]

# The lowest occupation code of each major census group, from the second group on.
OCCUPATION_GROUPS = [
    500,
    1000,
    1300,
    1600,
    2000,
    2100,
    2200,
    2600,
    3000,
    3600,
    3700,
    4000,
]
OCCUPATION_GROUPS += [4200, 4300, 4700, 5000, 6000, 6200, 6800, 7000, 7700, 9000, 9800]


@dataclass
class Case:
    """A real table, whose last column is the label, and the bins in which synthetic rows are compared with it."""

    rows: pd.DataFrame
    # The lower edges of each numeric column's bins. Other columns have a bin for each value.
    edges: dict[str, Any]
    # The columns whose bins have no order.
    unordered: list[str]

    def encode(self, frame: pd.DataFrame) -> Codes:
        """Return the bin of every cell, with shape (rows, columns)."""
        columns = []
        for name in self.rows.columns:
            edges = self.edges.get(name, np.unique(self.rows[name]))
            columns.append(np.searchsorted(edges, frame[name].to_numpy(), side="right"))
        return np.column_stack(columns).astype(np.int64)


def income(data: Path) -> Case:
    """Ages and hours in steps of five, groups of occupations, and the state or world region of birth."""
    rows = pd.concat(
        pd.read_csv(data / "acs_income_states" / f"{state}.csv") for state in STATES
    )
    edges = {
        "AGEP": np.arange(20, 100, 5),
        "WKHP": np.arange(5, 100, 5),
        "OCCP": OCCUPATION_GROUPS,
        "POBP": [*range(2, 57), 100, 200, 300, 400, 500],
    }
    return Case(rows, edges, ["COW", "OCCP", "POBP", "RELP", "RAC1P"])


def bank(data: Path) -> Case:
    """Load the bank table, with each numeric feature binned at its deciles."""
    rows = pd.read_csv(data / "tables" / "bank.csv.gz")
    numbers = list(rows.select_dtypes("number").columns.drop("y"))
    # Each edge is just above a decile, so a value that many rows share, such as 0, is the largest value in its bin.
    edges = {
        name: np.unique(rows[name].quantile(np.arange(1, 10) / 10)) + 0.5
        for name in numbers
    }
    return Case(
        rows, edges, [name for name in rows.columns[:-1] if name not in numbers]
    )


CASES: dict[str, Callable[[Path], Case]] = {"income": income, "bank": bank}


def three_way_error(made: Codes, real: Codes) -> float:
    """Return the total variation distance, averaged over all three-column marginal distributions."""
    base = int(max(made.max(), real.max())) + 1

    def shares(codes: Codes, a: int, b: int, c: int) -> Any:
        cells = (codes[:, a] * base + codes[:, b]) * base + codes[:, c]
        return np.bincount(cells, minlength=base**3) / len(codes)

    made, real = np.asfortranarray(made), np.asfortranarray(real)
    triples = combinations(range(real.shape[1]), 3)
    return float(
        np.mean(
            [np.abs(shares(made, *t) - shares(real, *t)).sum() / 2 for t in triples]
        )
    )


def auc(case: Case, made: Codes, test: Codes) -> float:
    """Train boosted trees on `made` and test them on real rows."""
    unordered = [list(case.rows.columns).index(name) for name in case.unordered]
    trees = HistGradientBoostingClassifier(
        max_iter=40,
        learning_rate=0.2,
        max_depth=4,
        early_stopping=False,
        categorical_features=unordered,
    )
    trees.fit(made[:, :-1], made[:, -1])
    return float(roc_auc_score(test[:, -1], trees.decision_function(test[:, :-1])))


def synthesize(
    programs: Path, folder: Path, options: list[str]
) -> tuple[pd.DataFrame, float]:
    """Return the rows that the command writes, and the seconds that it took to fit the model that generates them."""
    command = [str(programs / "tributary"), "synthesize", "rows", "--format", "json"]
    command += ["--data", str(folder / "real"), "--out", str(folder / "made"), *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(done.stderr)
    result = json.loads(done.stdout)
    return pd.concat(pd.read_csv(file["path"]) for file in result["files"]), result[
        "fit_seconds"
    ]


def measure(name: str, options: argparse.Namespace, folder: Path) -> None:
    """Print one dataset's results. Four fifths of its rows are the input of `synthesize`; the rest test the trees."""
    case = CASES[name](options.data)
    shuffled = case.rows.sample(frac=1, random_state=0)
    cut = len(shuffled) * 4 // 5
    for agency in range(AGENCIES):
        path = folder / "real" / f"agency{agency}"
        path.mkdir(parents=True)
        shuffled.iloc[agency:cut:AGENCIES].to_csv(path / "rows.csv", index=False)
    train, test = case.encode(shuffled.iloc[:cut]), case.encode(shuffled.iloc[cut:])

    def show(source: str, tables: list[Codes], seconds: str = "") -> None:
        errors = [three_way_error(table, train) for table in tables]
        areas = [auc(case, table, test) for table in tables]
        error, area = (
            f"{np.mean(errors):.4f} ({max(errors):.4f})",
            f"{np.mean(areas):.4f} ({min(areas):.4f})",
        )
        print(f"| {name} | {source} | {error} | {area} | {seconds} |", flush=True)

    generator = np.random.default_rng(0)
    show(f"the {cut:,} real rows", [train])
    show(
        "real rows, drawn with replacement", [train[generator.integers(cut, size=cut)]]
    )
    show("independent columns", [generator.permuted(train, axis=0)])
    for epsilon in options.epsilon:
        for target in ([], ["--target", str(case.rows.columns[-1])]):
            arguments = ["--epsilon", epsilon, *target]
            seeds = range(1, options.seeds + 1)
            runs = [
                synthesize(options.programs, folder, [*arguments, "--seed", str(seed)])
                for seed in seeds
            ]
            slowest = max(seconds for _, seconds in runs)
            show(
                " ".join(arguments),
                [case.encode(rows) for rows, _ in runs],
                f"{slowest:.1f}",
            )


def main() -> None:
    """Print a Markdown table."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("programs", type=Path)
    parser.add_argument("data", type=Path)
    parser.add_argument("--epsilon", nargs="+", default=["1", "4"])
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--tables", nargs="+", choices=list(CASES), default=list(CASES))
    options = parser.parse_args()
    print(
        "| table | rows from | three-way error (worst) | AUC (worst) | slowest fit, s |\n|---|---|---|---|---|"
    )
    for name in options.tables:
        with tempfile.TemporaryDirectory() as folder:
            measure(name, options, Path(folder))


if __name__ == "__main__":
    main()
