"""Measures coverage and the size of tests on generated designs, for each feature of published studies.

    python -m benchmarks.hard_designs.features PROGRAMS [--half held-out] [--designs 32] [--trait splines strata]

PROGRAMS is the folder of `tributary`. Needs numpy. The exit code is 1 if a target is missed or a command is refused.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from statistics import fmean

import numpy as np

from ..designs import HALVES
from ..program import Program
from ..report import (
    MAX_DISTANCE,
    MIN_COVERAGE,
    MIN_TERMS_FOR_COVERAGE,
    Fit,
    print_distant,
    report_groups,
    unwarned,
)
from . import descriptions, follow_up, models, subgroups
from .trial import Test, Trial

#: New features go at the end, because the position is part of a design's seed.
FEATURES: dict[str, Callable[[Trial], None]] = {
    "derived": models.derived,
    "splines": models.splines,
    "strata": follow_up.strata,
    "delayed-entry": follow_up.delayed_entry,
    "split-follow-up": follow_up.split_follow_up,
    "proportional-hazards": follow_up.proportional_hazards,
    "medians": descriptions.medians,
    "rates": descriptions.rates,
    "contrasts": models.contrasts,
    "subgroups": subgroups.subgroups,
    "subgroups-of-persons": subgroups.subgroups_of_persons,
    "overlap-weights": models.overlap_weights,
    "survey-weights": models.survey_weights,
}
LEVEL = 0.05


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
        default=32,
        help="how many designs to generate for each trait",
    )
    parser.add_argument("--epsilon", nargs="+", default=["1", "4"])
    parser.add_argument("--trait", nargs="+", choices=FEATURES, default=list(FEATURES))
    parser.add_argument(
        "--only",
        nargs="+",
        type=int,
        metavar="NUMBER",
        help="use only each trait's designs with these numbers",
    )
    parser.add_argument(
        "--keep",
        type=Path,
        metavar="FOLDER",
        help="write each design's files here, and print its commands",
    )
    parser.add_argument(
        "--list",
        type=float,
        default=MAX_DISTANCE,
        metavar="DISTANCE",
        help="print unwarned terms beyond it",
    )
    return parser.parse_args()


def run_trial(feature: str, number: int, options: argparse.Namespace) -> Trial:
    """Draws and judges one design, which is the same in every run."""
    position = list(FEATURES).index(feature)
    with tempfile.TemporaryDirectory() as temporary, np.errstate(all="ignore"):
        trial = Trial(
            Program(options.programs.resolve() / "tributary", None),
            np.random.default_rng([HALVES.index(options.half), number, 1 + position]),
            number,
            options.epsilon,
            Path(
                tempfile.mkdtemp(
                    prefix=f"{feature}-{number}-", dir=options.keep or temporary
                )
            ),
            prints_commands=bool(options.keep),
        )
        FEATURES[feature](trial)
    return trial


def report_tests(tests: list[Test]) -> bool:
    """Prints how often each kind of test rejects. Returns whether true hypotheses are rejected rarely enough."""
    print(
        "\n| test | withheld | true hypotheses | rejected | false hypotheses | rejected |"
    )
    print("|---" * 6 + "|")
    is_met = True
    for kind in [*dict.fromkeys(test.kind for test in tests), "all"]:
        own = [test for test in tests if kind in (test.kind, "all")]
        cells = [kind, f"{fmean(test.p_value is None for test in own):.0%}"]
        for is_true in (True, False):
            rejects = [
                test.p_value < LEVEL
                for test in own
                if test.is_true == is_true and test.p_value is not None
            ]
            cells += [str(len(rejects)), f"{fmean(rejects):.1%}" if rejects else ""]
            if is_true and len(rejects) >= MIN_TERMS_FOR_COVERAGE:
                is_met &= fmean(rejects) <= 1 - MIN_COVERAGE
        print("|", " | ".join(cells).replace("%", " %"), "|")
    print(
        f"\nTarget: a test at the level {LEVEL:.0%} rejects at most {1 - MIN_COVERAGE:.0%} of true hypotheses."
    )
    return is_met


def print_progress(feature: str, trial: Trial) -> None:
    """Prints a design's counts to the standard error, so that a run that is stopped still has a result."""
    terms = unwarned(trial.fits)
    true_tests = [
        test.p_value
        for test in trial.tests
        if test.is_true and test.p_value is not None
    ]
    print(
        f"{feature}, design {trial.number}: {sum(fit.term_count for fit in trial.fits)} terms,",
        f"{sum(len(fit.shown) for fit in trial.fits)} shown, {len(terms)} without a warning,",
        f"{sum(term.covers for term in terms)} of these cover;",
        f"{sum(p_value < LEVEL for p_value in true_tests)} of {len(true_tests)} true hypotheses rejected",
        file=sys.stderr,
        flush=True,
    )


def main() -> int:
    """Prints each design's counts, refusals and distant terms as it goes, and then the tables."""
    options = parse_options()
    if options.keep:
        options.keep.mkdir(parents=True, exist_ok=True)
    groups: dict[str, list[Fit]] = {feature: [] for feature in options.trait}
    tests: list[Test] = []
    is_met = True
    for feature, fits in groups.items():
        for number in options.only or range(options.designs):
            trial = run_trial(feature, number, options)
            print_progress(feature, trial)
            for refusal in trial.refusals:
                print(f"{feature}, design {number}: refused: {refusal}", flush=True)
            for fit in trial.fits:
                print_distant(fit, options.list, f"{feature}, ")
            fits += trial.fits
            tests += trial.tests
            is_met &= not trial.refusals
    is_met &= report_groups(groups, [fit for fits in groups.values() for fit in fits])
    if tests:
        is_met &= report_tests(tests)
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
