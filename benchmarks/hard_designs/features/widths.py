"""Compares the intervals of six subgroups in one `regress --by` with those of six fits that each have the whole epsilon.

    python -m benchmarks.hard_designs.features.widths PROGRAMS [--repeats 16] [--epsilon 1] [--case NAME]

Widths depend on the noise, so each is the geometric mean over the repeats. The largest ratio still includes some of that
chance. The subgroups are samples of one population, so a term's mean over them shows a real loss more precisely. The exit
code is 1 if a single interval misses the target.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections import defaultdict
from pathlib import Path
from statistics import geometric_mean
from typing import Any

import numpy as np

from ..designs import FAMILIES, Design, Trait, add_inputs, draw_rows
from ..outcomes import draw_outcome
from ..program import Program, arguments, write
from .subgroups import select_group
from .trial import add_column, row_numbers

GROUPS, MAX_RATIO = 6, 1.15

#: Each case's family, and the number of groups in which a person has rows; `None` for records. The target applies where
#: a person is in one group. Otherwise the six separate fits would cost that person more than one.
CASES: dict[str, tuple[str, int | None]] = {
    **{family: (family, None) for family in FAMILIES},
    "logistic, persons in one group": ("logistic", 1),
    "logistic, persons in two groups": ("logistic", 2),
}


def generate(number: int, family: str, groups_per_person: int | None) -> Design:
    """An ordinary design with about 8,000 privacy units in each group."""
    random = np.random.default_rng([len(CASES), number])
    design = draw_rows(
        random, number, family, [Trait.REPEATED_PERSONS] * bool(groups_per_person)
    )
    design.person = np.arange(8000 * GROUPS).repeat(2 if groups_per_person else 1)
    design.site = design.person % 5
    add_inputs(random, design)
    draw_outcome(random, design)
    add_column(
        design,
        "group",
        (design.person + row_numbers(design) % (groups_per_person or 1)) % GROUPS,
        GROUPS,
    )
    return design


def collect(
    errors: dict[tuple[int, str], list[float]], group: int, result: Any
) -> None:
    """Appends the standard errors of a group's terms."""
    for term in result["terms"]:
        if term["std_error"] is not None:
            errors[group, term["term"]].append(term["std_error"])


def measure(
    program: Program, design: Design, options: argparse.Namespace, folder: Path
) -> tuple[dict[str, list[float]], float]:
    """Returns each term's ratios of widths by group, and that of the privacy costs of `--by` and one separate fit."""
    together: dict[tuple[int, str], list[float]] = defaultdict(list)
    alone: dict[tuple[int, str], list[float]] = defaultdict(list)
    write(design, folder / "all")
    for group in range(GROUPS):
        write(select_group(design, group), folder / str(group))

    def regress(table: str, repeat: int, *words: str) -> Any:
        result = program.call(
            [
                "regress",
                "--data",
                str(folder / table),
                *words,
                *arguments(design, options.epsilon, repeat),
            ]
        )
        if "refused" in result:
            sys.exit(result["refused"])
        return result

    for repeat in range(options.repeats):
        result = regress("all", (GROUPS + 1) * repeat, "--by", "group")
        for group in range(GROUPS):
            separate = regress(str(group), (GROUPS + 1) * repeat + 1 + group)
            collect(together, group, result["groups"][group])
            collect(alone, group, separate)
    ratios: dict[str, list[float]] = defaultdict(list)
    for (group, term), errors in alone.items():
        own = together[group, term]
        ratios[term].append(
            geometric_mean(own) / geometric_mean(errors) if own else np.inf
        )
    return ratios, result["epsilon"] / separate["epsilon"]


def main() -> int:
    """Prints a row for each case."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("programs", type=Path)
    parser.add_argument("--repeats", type=int, default=16)
    parser.add_argument("--epsilon", default="1")
    parser.add_argument("--case", action="append", choices=list(CASES), help="run only these models")
    options = parser.parse_args()
    program, is_met = Program(options.programs.resolve() / "tributary", None), True
    print(
        "| model | intervals | width ÷ a separate fit's, geometric mean | largest of a term, over its subgroups | largest of one interval | cost ÷ one fit's |"
    )
    print("|---" * 6 + "|")
    for number, (name, (family, groups_per_person)) in enumerate(CASES.items()):
        if options.case and name not in options.case:
            continue
        with tempfile.TemporaryDirectory() as folder:
            by_term, cost = measure(
                program,
                generate(number, family, groups_per_person),
                options,
                Path(folder),
            )
        ratios = [ratio for own in by_term.values() for ratio in own]
        largest_term = max(map(geometric_mean, by_term.values()))
        print(
            f"| {name} | {len(ratios)} | {geometric_mean(ratios):.2f} | {largest_term:.2f} | {max(ratios):.2f} | {cost:.2f} |",
            flush=True,
        )
        is_met &= cost < 1.005 and (
            max(ratios) <= MAX_RATIO or (groups_per_person or 1) > 1
        )
    print(
        f"\nTarget: at most {MAX_RATIO} times the width, unless persons are in several groups."
    )
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
