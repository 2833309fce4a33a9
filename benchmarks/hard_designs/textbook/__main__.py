"""Measures how often a noisy fit of a textbook model or a misspecified one is incomplete, and its coverage.

    python -m benchmarks.hard_designs.textbook PROGRAMS [--half held-out] [--designs 168] [--baseline PROGRAMS]

PROGRAMS is the folder of `tributary`. Needs numpy. The exit code is 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import sys
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from typing import Any

import numpy as np

from ..designs import HALVES, INTERCEPT, Design
from ..program import Program
from ..report import DIFFERS_FROM_EXACT, MIN_COVERAGE, MIN_TERMS_FOR_COVERAGE
from .models import KINDS, MISSPECIFIED, TEXTBOOK, generate

#: A level with less than this share of the rows is rare.
RARE_SHARE = 0.05
#: The largest accepted number of incomplete fits, as a share of the baseline's.
MAX_INCOMPLETE_RATIO = 2 / 3


@dataclass(frozen=True)
class Verdict:
    """A judged fit."""

    kind: str
    #: Whether any coefficient is withheld.
    is_incomplete: bool
    #: Whether a term other than the intercept or a rare level is part of no estimate that is shown.
    hides_effect: bool
    #: For each interval that is shown, with or without a warning, whether it contains the truth.
    covers: list[bool]
    differs_from_exact: bool


def parse_options() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path)
    parser.add_argument("--half", choices=HALVES, default=HALVES[0], help="choose constants on one, and publish the other")
    parser.add_argument("--designs", type=int, default=168, help="how many designs to generate")
    parser.add_argument("--only", nargs="+", type=int, metavar="NUMBER", help="use only the designs with these numbers")
    parser.add_argument("--epsilon", default="1")
    parser.add_argument("--baseline", type=Path, metavar="PROGRAMS", help="compare with these programs")
    parser.add_argument("--cache", type=Path, metavar="FOLDER", help="store results here, by executable, table and arguments")
    return parser.parse_args()


def judge(kind: str, design: Design, result: Any) -> Verdict:
    """Compares the coefficients, and the levels against the largest one, with the truth."""
    if "refused" in result:
        raise RuntimeError(f"design {design.number} was refused: {result['refused']}")
    names = [term["term"] for term in result["terms"]]
    truth = np.array([design.truth[name] for name in names])
    rows = [{**term, "weights": weights} for term, weights in zip(result["terms"], np.eye(len(names)), strict=True)]
    shown = [row for row in rows + result.get("against_largest", []) if row["estimate"] is not None]
    hidden = [name for index, name in enumerate(names) if name != INTERCEPT and not any(row["weights"][index] for row in shown)]
    return Verdict(
        kind,
        any(row["estimate"] is None for row in rows),
        any(np.mean(design.terms[name] != 0) >= RARE_SHARE for name in hidden),
        [row["low"] <= truth @ row["weights"] <= row["high"] for row in shown],
        any(DIFFERS_FROM_EXACT in warning for warning in result["warnings"]),
    )


def report(verdicts: list[Verdict]) -> bool:
    """Prints a row for each kind, and the totals. Returns whether the coverage meets its target."""
    groups = {kind: [kind] for kind in KINDS}
    groups |= {"all textbook": list(TEXTBOOK), "all misspecified": list(MISSPECIFIED), "all": list(KINDS)}
    print("\n| models | fits | incomplete | hide an effect | differ from the exact fit | intervals | coverage |")
    print("|---" * 7 + "|")
    is_met = any(fit.covers for fit in verdicts)
    for name, kinds in groups.items():
        fits = [fit for fit in verdicts if fit.kind in kinds]
        covers = [covers for fit in fits for covers in fit.covers]
        cells = [
            name,
            len(fits),
            sum(fit.is_incomplete for fit in fits),
            sum(fit.hides_effect for fit in fits),
            sum(fit.differs_from_exact for fit in fits),
            f"{len(covers):,}",
            f"{100 * fmean(covers):.1f} %" if covers else "",
        ]
        print("|", " | ".join(map(str, cells)), "|")
        is_met &= len(covers) < MIN_TERMS_FOR_COVERAGE or fmean(covers) >= MIN_COVERAGE
    return is_met


def main() -> int:
    """Prints the table of the programs, and then that of the baseline."""
    options = parse_options()
    verdicts: dict[Path, list[Verdict]] = {folder: [] for folder in (options.programs, options.baseline) if folder}
    for number in options.only or range(options.designs):
        kind, design = generate(options.half, number)
        for folder, own in verdicts.items():
            program = Program(folder.resolve() / "tributary", options.cache)
            own.append(judge(kind, design, program.regress(design, [options.epsilon])[0]))
    is_met = report(verdicts[options.programs])
    print(f"\nTarget: a coverage of at least {MIN_COVERAGE:.0%}.")
    if options.baseline:
        print("\nThe baseline:")
        report(verdicts[options.baseline])
        now, before = (sum(fit.is_incomplete for fit in verdicts[folder]) for folder in (options.programs, options.baseline))
        print(f"\nTarget: at most {MAX_INCOMPLETE_RATIO:.0%} of the baseline's {before} incomplete fits. There are {now}.")
        is_met &= now <= MAX_INCOMPLETE_RATIO * before
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
