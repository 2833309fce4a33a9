"""Designs for medians and quartiles in Table 1, and for rates."""

from __future__ import annotations

from collections.abc import Callable
from statistics import NormalDist
from typing import Any

import numpy as np

from ..designs import Design, Floats, Trait, draw_rows, log_uniform
from ..outcomes import wide_bound
from ..program import privacy_options
from .trial import Trial, add_column, draw_unequal_groups, row_numbers

QUARTILES = {"q1": 0.25, "median": 0.5, "q3": 0.75}

#: Each column is a non-decreasing function of a normal variable, so its true quartiles are known, and has a card's bounds.
COLUMNS: dict[str, tuple[Callable[[Floats], Floats], tuple[float, float]]] = {
    "age": (lambda normal: (55 + 13 * normal).round(), (0, 120)),
    "cost": (lambda normal: np.exp(7 + 1.5 * normal).round(2), (0, 1e7)),
    "stay": (lambda normal: np.ceil(np.exp(1 + 0.8 * normal)), (0, 365)),
    "dose": (
        lambda normal: (10 * np.maximum(normal + 0.2, 0) ** 2).round(2),
        (0, 1000),
    ),
    "acidity": (lambda normal: (7.4 + 0.05 * normal).round(3), (0, 14)),
    "marker": (lambda normal: (normal + 12 * (normal > 0.3)).round(3), (-100, 100)),
}


def as_term(name: str, estimate: float | None, figure: Any) -> dict[str, Any]:
    """Gives an estimate with an interval the fields of a regression's term. Its standard error follows from the width."""
    if estimate is None:
        return {"term": name, "estimate": None}
    # A tied quartile can have an interval without width.
    margin = 1e-9 * (1 + abs(estimate))
    low, high = figure["low"] - margin, figure["high"] + margin
    return {
        "term": name,
        "estimate": estimate,
        "low": low,
        "high": high,
        "std_error": (high - low) / 3.92,
    }


def shown_warnings(result: Any) -> list[str]:
    """The warnings of a result, without those that only list withheld figures or give the remedy for them."""
    return [
        warning
        for warning in result["warnings"]
        if "withheld" not in warning.lower() and "reduce the noise" not in warning
    ]


def medians(trial: Trial) -> None:
    """Two of six columns that are skewed, tied, bimodal or far within their bounds, in two or three unequal groups."""
    random = trial.random
    design = draw_rows(
        random, trial.number, "description", [], scale=random.choice([0.5, 1.5])
    )
    count = int(random.integers(2, 4))
    group, shifts = (
        draw_unequal_groups(random, design, count),
        random.normal(0, 0.4, count),
    )
    add_column(design, "group", group, count)
    names, exact = (
        [str(name) for name in random.choice(list(COLUMNS), 2, replace=False)],
        {},
    )
    for name in names:
        transform, bounds = COLUMNS[name]
        design.set_column(name, transform(random.normal(shifts[group])), bounds)
        for level in range(count):
            for key, share in QUARTILES.items():
                term = f"{key} of {name} in v{level}"
                design.truth[term] = float(
                    transform(shifts + NormalDist().inv_cdf(share))[level]
                )
                exact[term] = float(
                    np.quantile(design.cells[name][group == level], share)
                )
    options = [
        "--by",
        "group",
        "--columns",
        ",".join(names),
        "--median",
        ",".join(names),
        "t",
    ]
    for epsilon in trial.epsilons:
        result = trial.run(
            design, "table1", [*privacy_options(design, epsilon), *options]
        )
        if "refused" not in result:
            terms = [
                as_term(
                    f"{key} of {row['column']} in {row['group']}",
                    (row[key] or {}).get("estimate"),
                    row[key],
                )
                for row in result["quartiles"]
                for key in QUARTILES
            ]
            trial.compare(
                design,
                epsilon,
                {"terms": terms, "warnings": shown_warnings(result)},
                exact,
            )


def rates(trial: Trial) -> None:
    """Two to six unequal groups. Follow-up may have a long tail, events may be rare, and in every third design they recur
    in persons of very unequal risk."""
    random = trial.random
    traits = [
        trait
        for trait in (Trait.RARE_OUTCOME, Trait.UNEQUAL_FOLLOW_UP)
        if random.random() < 0.4
    ]
    design = draw_rows(random, trial.number, "description", traits)
    count, rows = int(random.integers(2, 7)), len(design)
    group = draw_unequal_groups(random, design, count)
    has_tail = Trait.UNEQUAL_FOLLOW_UP in traits
    time = (
        random.lognormal(0.5, random.uniform(0.8, 1.4), rows)
        if has_tail
        else random.uniform(0.1, 5, rows)
    )
    hazards = (
        0.02 if Trait.RARE_OUTCOME in traits else log_uniform(random, 0.1, 1)
    ) / time.mean()
    hazards = hazards * random.lognormal(0, 0.5, count)
    design.truth = {f"v{level}": float(hazard) for level, hazard in enumerate(hazards)}
    if trial.number % 3 == 2:
        design = draw_recurrences(random, design, time, hazards[group])
    else:
        death = random.exponential(1 / hazards[group])
        design.set_column(
            "time", np.minimum(death, time), (0, wide_bound(random, time))
        )
        design.set_column("y", 1.0 * (death <= time), (0, 1))
    group = group[design.person]
    add_column(design, "group", group, count)
    durations = design.cells["time"] - design.cells.get("start", 0)
    exact = dict(
        zip(
            design.truth,
            np.bincount(group, design.cells["y"]) / np.bincount(group, durations),
            strict=True,
        )
    )
    formula = f"{design.response or 'Surv(time, y)'} ~ group"
    for epsilon in trial.epsilons:
        result = trial.run(
            design,
            "rates",
            [*privacy_options(design, epsilon), "--per", "1", formula, "t"],
        )
        if "refused" not in result:
            terms = [as_term(row["group"], row["rate"], row) for row in result["rates"]]
            trial.compare(
                design,
                epsilon,
                {"terms": terms, "warnings": shown_warnings(result)},
                exact,
            )


def draw_recurrences(
    random: np.random.Generator, persons: Design, time: Floats, hazard: Floats
) -> Design:
    """Splits each person's follow-up into a row for each event, and a last row without one."""
    spread = random.uniform(0.3, 1.3)
    events = random.poisson(
        hazard * time * random.lognormal(-(spread**2) / 2, spread, len(time))
    )
    person = persons.person.repeat(events + 1)
    traits = [*persons.traits, Trait.REPEATED_PERSONS]
    design = Design(
        persons.number,
        persons.family,
        traits,
        persons.site[person],
        person,
        truth=persons.truth,
    )
    position, length, bounds = (
        row_numbers(design),
        np.maximum(time / (events + 1), 0.002)[person],
        (0, wide_bound(random, time)),
    )
    design.set_column("start", position * length, bounds)
    design.set_column("time", (position + 1) * length, bounds)
    design.set_column("y", 1.0 * (position < events[person]), (0, 1))
    design.response = "Surv(start, time, y)"
    return design
