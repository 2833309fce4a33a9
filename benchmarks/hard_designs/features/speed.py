"""Compares processor times with R's on a million rows in CSV files, for models with splines, strata and derived variables.

    python -m benchmarks.hard_designs.features.speed PROGRAMS [--rscript Rscript] [--rows 1000000]

R needs the package survival. It is told the columns' types, and computes its default standard errors, which take less
time than the robust ones of Tributary. The exit code is 1 if the target is missed or the estimates disagree.
"""

from __future__ import annotations

import argparse
import os
import resource
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from ..designs import Design
from ..program import Program, write
from .trial import add_column

MAX_RATIO, MAX_DISTANCE = 2.0, 0.05
BAND = "cut(pressure, c(-Inf, 120, 140, Inf))"

#: Prints the coefficient of `treated` in the first subgroup, and the processor time of the fits alone.
R_SCRIPT = """
suppressMessages({library(survival); library(splines)})
arguments <- commandArgs(TRUE)
files <- Sys.glob(file.path(arguments[1], "*", "t.csv"))
types <- ifelse(names(read.csv(files[1], nrows = 1)) %in% c("stage", "region"), "factor", "numeric")
table <- do.call(rbind, lapply(files, read.csv, colClasses = types))
formula <- as.formula(arguments[3])
fit <- function(rows) if (arguments[2] == "cox") coxph(formula, rows) else glm(formula, binomial, rows)
time <- system.time(fits <- lapply(if (length(arguments) > 3) split(table, table[[arguments[4]]]) else list(table), fit))
cat(coef(fits[[1]])[["treated"]], sum(time[1:2]))
"""


@dataclass(frozen=True)
class Model:
    """A formula that both programs accept, and the column of its subgroups."""

    family: str
    formula: str
    by: str | None = None


MODELS = {
    "Cox, six strata and a spline": Model(
        "cox",
        "Surv(time, y) ~ treated + ns(age, df=4) + stage + pressure + strata(region)",
    ),
    "logistic, a spline and derived variables": Model(
        "logistic", f"y ~ treated + ns(age, df=4) + stage + I(weight/height^2) + {BAND}"
    ),
    "Cox in six subgroups": Model(
        "cox", "Surv(time, y) ~ treated + age + stage + pressure", "region"
    ),
}


def generate(rows: int) -> Design:
    """A cohort at five sites, of which about a quarter has the event."""
    random = np.random.default_rng(3)
    design = Design(0, "cox", [], np.arange(rows) % 5, np.arange(rows))
    design.add_number(
        "treated", (random.random(rows) < 0.4).astype(float), (0, 1), -0.3
    )
    design.add_number("age", random.normal(55, 13, rows).round(1), (0, 120), 0.03)
    design.add_number("pressure", random.normal(130, 18, rows).round(), (50, 260), 0.01)
    design.add_category("stage", random.choice(4, rows), np.array([0.2, 0.4, 0.6]))
    design.set_column("height", random.normal(1.7, 0.1, rows).round(2), (1, 2.3))
    design.set_column("weight", random.lognormal(4.3, 0.2, rows).round(1), (20, 300))
    add_column(design, "region", random.choice(6, rows), 6)
    risk = np.exp(design.predictor() + 0.1 * design.cells["region"])
    death = np.ceil(6000 * random.exponential(size=rows) * risk.mean() / risk)
    last = np.ceil(random.uniform(365, 3650, rows))
    design.set_column("time", np.minimum(death, last), (0, 3650))
    design.set_column("y", 1.0 * (death <= last), (0, 1))
    return design


def children_time() -> float:
    """The processor time of all finished child processes, in seconds."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(name: str, model: Model, options: argparse.Namespace, folder: str) -> bool:
    """Prints a model's row, and returns whether it meets the targets."""
    program, by = (
        Program(options.programs.resolve() / "tributary", None),
        [model.by] if model.by else [],
    )
    start, script = children_time(), Path(folder, "peer.R")
    script.write_text(R_SCRIPT)
    output = subprocess.check_output(
        [options.rscript, str(script), folder, model.family, model.formula, *by],
        env={**os.environ, "OPENBLAS_NUM_THREADS": "1"},
        text=True,
    )
    peer_time, (estimate, fit_time) = (
        children_time() - start,
        map(float, output.split()),
    )
    cells, is_met = [name, f"{peer_time:.1f} s ({fit_time:.1f} s)"], True
    for epsilon in ("1", "none"):
        start, words = (
            children_time(),
            ["--epsilon", epsilon, "--family", model.family, model.formula, "t"],
        )
        result = program.call(
            ["regress", "--data", folder, *(f"--by={column}" for column in by), *words]
        )
        if "refused" in result:
            sys.exit(result["refused"])
        time = children_time() - start
        cells.append(f"{time:.1f} s ({time / peer_time:.2f} times)")
        is_met &= time <= MAX_RATIO * peer_time
    term = next(
        term
        for term in (result["groups"][0] if by else result)["terms"]
        if term["term"] == "treated"
    )
    distance = abs(term["estimate"] - estimate) / term["std_error"]
    print("|", " | ".join([*cells, f"{distance:.3f}"]), "|", flush=True)
    return is_met and distance <= MAX_DISTANCE


def main() -> int:
    """Prints a row for each model."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("programs", type=Path)
    parser.add_argument("--rscript", default="Rscript")
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument(
        "--subgroups",
        action="store_true",
        help="also time a Cox model in six subgroups",
    )
    options = parser.parse_args()
    print(
        "| model | R (its fit alone) | `--epsilon 1` | `--epsilon none` | its distance from R, in standard errors |"
    )
    print("|---" * 5 + "|")
    with tempfile.TemporaryDirectory() as folder:
        write(generate(options.rows), Path(folder))
        results = [
            measure(name, model, options, folder)
            for name, model in MODELS.items()
            if options.subgroups or not model.by
        ]
    print(f"\nTarget: at most {MAX_RATIO:g} times R's processor time.")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
