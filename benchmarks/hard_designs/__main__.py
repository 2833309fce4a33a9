"""Measures how often a noisy regression is wrong without a warning, on generated designs with the traits of real data.

    python -m benchmarks.hard_designs PROGRAMS [--half held-out] [--designs 504] [--baseline PROGRAMS] [--cache FOLDER]

PROGRAMS is the folder of `simulate`. Needs numpy. The exit code is 1 if a target is missed or a fit is refused.
"""

from __future__ import annotations

import argparse
import shlex
import sys
from pathlib import Path

import numpy as np

from . import reference
from .designs import FAMILIES, HALVES, Design, Trait
from .outcomes import generate
from .program import Program, arguments, write
from .report import (
    MAX_DISTANCE,
    Fit,
    judge,
    print_distant,
    report_ordinary,
    report_traits,
)


def parse_options() -> argparse.Namespace:
    """Reads the command line."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("programs", type=Path)
    parser.add_argument(
        "--half",
        choices=HALVES,
        default=HALVES[0],
        help="choose constants on one, and publish the other",
    )
    parser.add_argument(
        "--designs",
        type=int,
        default=504,
        help="how many designs to generate, before the filters",
    )
    parser.add_argument("--epsilon", nargs="+", default=["1", "4"])
    parser.add_argument(
        "--baseline",
        type=Path,
        metavar="PROGRAMS",
        help="compare ordinary designs with these programs",
    )
    parser.add_argument(
        "--cache",
        type=Path,
        metavar="FOLDER",
        help="store results here, by executable, table and arguments",
    )
    parser.add_argument("--family", nargs="+", choices=FAMILIES, default=FAMILIES)
    parser.add_argument(
        "--trait", nargs="+", choices=["ordinary", *(trait.value for trait in Trait)]
    )
    parser.add_argument(
        "--only",
        nargs="+",
        type=int,
        metavar="NUMBER",
        help="use only the designs with these numbers",
    )
    parser.add_argument(
        "--keep",
        type=Path,
        metavar="FOLDER",
        help="write each design's files here, and print its command",
    )
    parser.add_argument(
        "--list",
        type=float,
        default=MAX_DISTANCE,
        metavar="DISTANCE",
        help="print unwarned terms beyond it",
    )
    return parser.parse_args()


def is_selected(design: Design, options: argparse.Namespace) -> bool:
    """Whether a design passes the filters."""
    traits = {trait.value for trait in design.traits} or {"ordinary"}
    return design.family in options.family and (
        not options.trait or not traits.isdisjoint(options.trait)
    )


def main() -> int:
    """Prints each refusal and each distant term, and then the tables."""
    options = parse_options()
    program = Program(options.programs.resolve() / "simulate", options.cache)
    baseline = options.baseline and Program(
        options.baseline.resolve() / "simulate", options.cache
    )
    fits: list[Fit] = []
    pairs: list[tuple[Fit, Fit]] = []
    refusals = 0
    for number in options.only or range(options.designs):
        design = generate(options.half, number)
        if not is_selected(design, options):
            continue
        if options.keep:
            write(design, options.keep / str(number))
            print(
                "tributary regress --data",
                options.keep / str(number),
                shlex.join(arguments(design, options.epsilon[0])),
            )
        with np.errstate(over="ignore"):
            exact = reference.fit(design)
        for epsilon, result in zip(
            options.epsilon, program.regress(design, options.epsilon), strict=True
        ):
            fit = judge(design, epsilon, result, exact)
            fits.append(fit)
            if "refused" in result:
                refusals += 1
                print(f"{fit.label}: refused: {result['refused']}", flush=True)
            print_distant(fit, options.list)
        if baseline and not design.traits:
            for fit, result in zip(
                fits[-len(options.epsilon) :],
                baseline.regress(design, options.epsilon),
                strict=True,
            ):
                pairs.append((fit, judge(design, fit.epsilon, result, exact)))
    is_met = report_traits(fits)
    if pairs:
        is_met &= report_ordinary(pairs)
    return 0 if is_met and not refusals else 1


if __name__ == "__main__":
    sys.exit(main())
