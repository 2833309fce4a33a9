"""Designs for `regress --by`, with the test of heterogeneity."""

from __future__ import annotations

from dataclasses import replace

import numpy as np

from .. import reference
from ..designs import MISSING, Design
from ..outcomes import draw_outcome
from .follow_up import draw_episodes
from .trial import Trial, add_column, add_hidden_term, draw_unequal_groups, row_numbers

#: A smaller group has no fit without noise to compare with. Any estimate of it must still cover the truth.
MIN_ROWS = 100


def subgroups(trial: Trial) -> None:
    """Two to six unequal groups. Every third design also has a group of about 30 rows, an empty one, and rows in none."""
    random, design = trial.random, trial.draw(scale=2.5)
    count = int(random.integers(2, 7))
    group = draw_unequal_groups(random, design, count)
    if trial.number % 3 == 0:
        draws = random.random(design.person[-1] + 1)[design.person]
        group = np.select(
            [draws < 30 / len(design), draws > 0.998], [count, MISSING], group
        )
        count += 2
    add_column(design, "group", group, count)
    differences = add_differences(trial, design)
    draw_outcome(random, design)
    compare_groups(trial, design, differences, "heterogeneity")


def subgroups_of_persons(trial: Trial) -> None:
    """The groups are two to four periods, so a person has rows in several. Those who die early reach fewer periods."""
    random, design = trial.random, trial.draw(has_persons=True, scale=2)
    count = int(random.integers(2, 5))
    add_column(design, "group", np.minimum(row_numbers(design), count - 1), count)
    differences = add_differences(trial, design)
    (draw_episodes if design.family == "cox" else draw_outcome)(random, design)
    compare_groups(trial, design, differences, "heterogeneity, with shared persons")


def add_differences(trial: Trial, design: Design) -> list[float]:
    """In a quarter of the designs, adds a difference between the groups to the treatment's effect, and returns it."""
    differences = np.zeros(MISSING + 1)
    differences[1 : design.levels["group"] : 2] = 0.4 * (trial.number // 4 % 4 == 3)
    add_hidden_term(
        design,
        "difference",
        design.terms["treated"] * differences[design.cells["group"].astype(int)],
        1.0,
    )
    return list(differences[: design.levels["group"]])


def select_group(design: Design, group: int) -> Design:
    """Returns the design with only the rows of one group."""
    own = replace(design, notes=[*design.notes, f"group {group}"])
    own.keep_rows(design.cells["group"] == group)
    return own


def compare_groups(
    trial: Trial, design: Design, differences: list[float], kind: str
) -> None:
    """Judges each group's fit as one of its own, and the tests of heterogeneity of age and the treatment."""
    del design.terms["difference"], design.truth["difference"]
    results = [
        trial.regress(design, epsilon, "--by", "group") for epsilon in trial.epsilons
    ]
    for group, difference in enumerate(differences):
        own = select_group(design, group)
        own.truth = {**design.truth, "treated": design.truth["treated"] + difference}
        exact = (
            reference.fit(own)
            if len(own) >= MIN_ROWS and own.cells["y"].any()
            else own.truth
        )
        for epsilon, result in zip(trial.epsilons, results, strict=True):
            if "refused" in result:
                continue
            # A warning about all groups, such as one of the row account, has no prefix.
            shared = [
                warning
                for warning in result["warnings"]
                if not warning.startswith("Subgroup")
            ]
            # A run on local files may leave out a level that no row has.
            named = {fit["group"]: fit for fit in result["groups"]}
            fit = named[f"v{group}"] if len(own) else named.get(f"v{group}", {})
            if len(own) >= MIN_ROWS or any(
                term["estimate"] is not None for term in fit.get("terms", [])
            ):
                trial.compare(
                    own, epsilon, {**fit, "warnings": shared + fit["warnings"]}, exact
                )
    for test in (
        test for result in results for test in result.get("heterogeneity", [])
    ):
        if test["term"] in ("age", "treated"):
            trial.note_test(kind, test["term"] == "age" or not any(differences), test)
