"""Designs for Cox models with strata, delayed entry and split follow-up, and for the test of proportional hazards."""

from __future__ import annotations

from typing import Any

import numpy as np

from ..designs import Design, Floats
from ..outcomes import draw_outcome, end_at_first_event, event_share
from .trial import Trial, add_column, add_hidden_term, draw_unequal_groups, row_numbers

COX = ("cox",)
WITH_ENTRY = "Surv(start, time, y)"


def warp_times(design: Design, exponents: Floats) -> None:
    """Raises each row's time, as a share of the longest, to a power. That changes the shape of its hazard."""
    times = design.cells["time"]
    # Times that are only a few whole years are left as they are, because rounding would merge them.
    if times.max() > 50:
        design.cells["time"] = np.ceil(times.max() * (times / times.max()) ** exponents)


def strata(trial: Trial) -> None:
    """Two to twelve unequal strata, whose hazards differ in level and shape, and whose shares of the treated differ."""
    random, design = trial.random, trial.draw(COX)
    count = int(random.choice([2, 3, 5, 12]))
    stratum = draw_unequal_groups(random, design, count)
    stratum = np.where(
        random.random(len(design)) < 0.3 * design.terms["treated"], 0, stratum
    )
    add_column(design, "stratum", stratum, count)
    add_hidden_term(design, "level", random.normal(0, 0.6, count)[stratum], 1.0)
    draw_outcome(random, design)
    del design.terms["level"], design.truth["level"]
    warp_times(design, random.uniform(0.5, 1.5, count)[stratum])
    design.inputs.append("strata(stratum)")
    design.notes.append(f"{count} strata")
    fit_and_test(
        trial,
        design,
        "proportional hazards, with strata or entry",
        trial.number % 4 < 2,
    )


def delayed_entry(trial: Trial) -> None:
    """The treated enter later. In half of the designs everybody is followed only briefly, as when age is the time scale."""
    random, design = trial.random, trial.draw(COX, scale=1.5)
    draw_outcome(random, design)
    rows, times = len(design), design.cells["time"]
    last_entry = np.quantile(times, 0.8)
    start = np.floor(
        last_entry * random.random(rows) ** (2 - 1.3 * design.terms["treated"])
    )
    if trial.number % 2:
        stop = np.ceil(start + last_entry * random.uniform(0.1, 0.5, rows))
        design.cells["y"], design.cells["time"] = (
            design.cells["y"] * (times <= stop),
            np.minimum(times, stop),
        )
        design.notes.append("brief follow-up")
    else:
        start *= random.random(rows) < 0.7
    design.set_column("start", start, design.bounds["time"])
    design.keep_rows(start < times)
    design.response = WITH_ENTRY
    fit_and_test(
        trial,
        design,
        "proportional hazards, with strata or entry",
        trial.number % 4 < 2,
    )


def draw_episodes(random: np.random.Generator, design: Design) -> None:
    """Makes a person's rows consecutive episodes up to the event, with an exposure that begins in one of them."""
    position = row_numbers(design)
    lengths = np.ceil(random.uniform(30, 700, len(design)))
    elapsed = np.cumsum(lengths) - lengths
    start = elapsed - elapsed[np.searchsorted(design.person, design.person)]
    onset = random.geometric(0.25, design.person[-1] + 1)[design.person]
    design.add_number(
        "exposed", 1.0 * (position >= onset - 1), (0, 1), random.choice([0, 0.4, -0.5])
    )
    # The cumulative hazard is a power of the time.
    power, risk = random.uniform(0.7, 1.6), np.exp(design.predictor())
    exposure = risk * ((start + lengths) ** power - start**power)
    risk *= (
        -np.log(1 - event_share(random, design))
        * (design.person[-1] + 1)
        / exposure.sum()
    )
    death = np.ceil(
        (start**power + random.exponential(size=len(design)) / risk) ** (1 / power)
    )
    stop = np.clip(death, start + 1, start + lengths)
    bounds = (0.0, float(np.ceil((start + lengths).max() * random.choice([1, 1.5]))))
    design.set_column("start", start, bounds)
    design.set_column("time", stop, bounds)
    design.set_column("y", 1.0 * (death <= stop), (0, 1))
    design.response = WITH_ENTRY
    end_at_first_event(design)


def split_follow_up(trial: Trial) -> None:
    """A row for each episode, with persons as the privacy unit."""
    design = trial.draw(COX, has_persons=True, scale=1.5)
    draw_episodes(trial.random, design)
    fit_and_test(
        trial,
        design,
        "proportional hazards, with split follow-up",
        trial.number % 4 < 2,
    )


def proportional_hazards(trial: Trial) -> None:
    """In every fourth design, the hazard ratio of the treatment changes with time."""
    design = trial.draw(COX)
    draw_outcome(trial.random, design)
    if trial.number % 4 < 3 or design.cells["time"].max() <= 50:
        fit_and_test(trial, design, "proportional hazards", True)
        return
    warp_times(design, 1 - 0.4 * design.terms["treated"])
    for epsilon in trial.epsilons:
        tests = hazard_tests(trial.regress(design, epsilon, "--ph-test"))
        trial.note_test(
            "proportional hazards",
            False,
            next((test for test in tests if test.get("term") == "treated"), None),
        )


def hazard_tests(result: Any) -> list[Any]:
    """A result's tests of proportional hazards: one for each variable, and a global one."""
    test = result.get("ph_test")
    return [*test["terms"], test["global"] or {}] if test else [{}]


def fit_and_test(trial: Trial, design: Design, kind: str, asks_for_test: bool) -> None:
    """Fits a model whose hazards are proportional. The test of that takes further rounds, so not every fit has it."""
    for result in trial.fit_and_compare(design, *["--ph-test"] * asks_for_test):
        for test in hazard_tests(result) if asks_for_test else []:
            trial.note_test(kind, True, test)
