"""Draws the outcome `y` of a design, and `time` if the family has a follow-up time."""

from __future__ import annotations

import numpy as np

from .designs import (
    HALVES,
    INTERCEPT,
    Design,
    Floats,
    Trait,
    add_inputs,
    choose_traits,
    draw_rows,
    exceed_bounds,
    is_outlier,
    log_uniform,
)


def generate(half: str, number: int) -> Design:
    """Returns the design with this number, which is the same in every run."""
    random = np.random.default_rng([HALVES.index(half), number])
    design = draw_rows(random, number, *choose_traits(random, number))
    add_inputs(random, design)
    draw_outcome(random, design)
    if Trait.OUT_OF_BOUNDS in design.traits:
        exceed_bounds(random, design)
    return design


def draw_outcome(random: np.random.Generator, design: Design) -> None:
    """Draws the outcome from the terms that have been added."""
    {
        "linear": draw_linear,
        "logistic": draw_logistic,
        "poisson": draw_poisson,
        "cox": draw_cox,
    }[design.family](random, design)


def add_intercept(design: Design, value: float) -> Floats:
    """Adds the intercept, and returns the linear predictor."""
    design.terms[INTERCEPT], design.truth[INTERCEPT] = np.ones(len(design)), value
    return design.predictor()


def event_share(random: np.random.Generator, design: Design) -> float:
    """The approximate share of rows with an event."""
    return (
        random.uniform(0.01, 0.03)
        if Trait.RARE_OUTCOME in design.traits
        else random.uniform(0.15, 0.5)
    )


def exponentials(random: np.random.Generator, design: Design) -> Floats:
    """Standard exponential numbers, of which a person's rows often share one."""
    shared = random.exponential(size=design.person[-1] + 1)[design.person]
    return np.where(
        random.random(len(design)) < 0.5, shared, random.exponential(size=len(design))
    )


def wide_bound(random: np.random.Generator, values: Floats) -> float:
    """A bound as a card has it, well beyond the largest value."""
    return float(np.ceil(np.abs(values).max() * random.uniform(1.2, 4)))


def draw_linear(random: np.random.Generator, design: Design) -> None:
    """The errors have a mean of 0. Skewed errors and outliers are larger among the treated, so clipping them biases that term."""
    rows, predictor = len(design), add_intercept(design, 10.0)
    errors = (
        random.normal(size=rows)
        + random.normal(size=design.person[-1] + 1)[design.person]
    ) * random.uniform(0.7, 2)
    scale = 1 + design.terms["treated"] * random.uniform(0, 2)
    if Trait.SKEW in design.traits:
        spread = random.uniform(0.8, 1.5)
        errors = errors / 3 + scale * (
            random.lognormal(0, spread, rows) - np.exp(spread**2 / 2)
        )
    if Trait.OUTLIERS in design.traits:
        share, size = log_uniform(random, 5, 60) / rows, log_uniform(random, 20, 200)
        errors += scale * size * ((random.random(rows) < share) - share)
    outcome = predictor + errors
    design.set_column(
        "y", outcome, (float(np.floor(outcome.min()) - 10), wide_bound(random, outcome))
    )


def draw_logistic(random: np.random.Generator, design: Design) -> None:
    """Half of the designs with repeated persons have a row for each year up to a person's death."""
    share = event_share(random, design)
    predictor = add_intercept(
        design, float(np.log(share / (1 - share)) - design.predictor().mean())
    )
    ends_in_death = Trait.REPEATED_PERSONS in design.traits and random.random() < 0.5
    draws = (
        random.exponential(size=len(design))
        if ends_in_death
        else exponentials(random, design)
    )
    design.set_column("y", (draws < np.logaddexp(0, predictor)).astype(float), (0, 1))
    if ends_in_death:
        end_at_first_event(design)


def end_at_first_event(design: Design) -> None:
    """Removes each person's rows after the first with an event, so that those who die have fewer rows."""
    earlier = np.cumsum(design.cells["y"]) - design.cells["y"]
    design.keep_rows(earlier == earlier[np.searchsorted(design.person, design.person)])
    design.notes.append("rows end at death")


def draw_poisson(random: np.random.Generator, design: Design) -> None:
    """Counts with an exposure. Every factor that multiplies the rate has a mean of 1."""
    rows, traits = len(design), design.traits
    time = random.uniform(0.5, 1, rows)
    if Trait.UNEQUAL_FOLLOW_UP in traits:
        time = (
            random.lognormal(-0.5, random.uniform(0.7, 1.4), rows)
            * (1 + 2 * design.terms["treated"])
            / 2
            + 0.01
        )
    design.set_column("time", time, (0, wide_bound(random, time)))
    mean = (
        event_share(random, design)
        if Trait.RARE_OUTCOME in traits
        else log_uniform(random, 0.3, 4)
    )
    predictor = add_intercept(
        design, float(np.log(mean / np.exp(design.predictor()).mean()))
    )
    spread = (
        random.uniform(0.9, 1.4) if Trait.SKEW in traits else random.uniform(0, 0.5)
    )
    factor = random.lognormal(-(spread**2) / 2, spread, design.person[-1] + 1)[
        design.person
    ]
    if Trait.OUTLIERS in traits:
        factor *= 1 + is_outlier(random, rows) * log_uniform(random, 20, 100)
        factor /= factor.mean()
    counts = random.poisson(design.cells["time"] * np.exp(predictor) * factor).astype(
        float
    )
    design.set_column("y", counts, (0, wide_bound(random, counts)))
    if (
        Trait.REPEATED_PERSONS in traits
        and spread < 0.25
        and Trait.OUTLIERS not in traits
        and mean < 1
    ):
        design.set_column(
            "y",
            random.poisson(design.cells["time"] * np.exp(predictor)).astype(float),
            (0, 50),
        )
        end_at_first_event(design)


def draw_cox(random: np.random.Generator, design: Design) -> None:
    """Proportional hazards. The baseline is given by its cumulative hazard at some times, as a share of the total."""
    rows, traits, share = len(design), design.traits, event_share(random, design)
    end = float(random.choice([365, 1825, 3650]))
    times = np.linspace(0, 1, 2001)
    shape = times ** (
        random.uniform(0.2, 0.4) if Trait.SKEW in traits else random.uniform(0.7, 1.5)
    )
    variant = (
        random.choice(["season", "age at death", "pregnancy", "yearly", "one day"])
        if Trait.LATE_OR_TIED in traits
        else ""
    )
    design.notes += [str(variant)] if variant else []
    total = -np.log(1 - share)
    if variant == "season":
        shape = 0.2 * times + 0.8 * np.interp(
            times, [random.uniform(0.7, 0.88), 1], [0, 1]
        )
    elif variant in ("age at death", "pregnancy"):
        # A Gompertz hazard. Unless the outcome is rare, nearly everybody has the event before the end.
        end, rate = (110.0, 10.0) if variant == "age at death" else (305.0, 28.0)
        shape = np.expm1(rate * times) / np.expm1(rate)
        total = total if Trait.RARE_OUTCOME in traits else 10.0
    elif variant == "yearly":
        end = float(random.integers(4, 11))
    elif variant == "one day":
        day = random.uniform(0.3, 0.9)
        shape = 0.6 * times + 0.4 * (times > day)
    risk = np.exp(design.predictor())
    death = end * np.interp(
        exponentials(random, design) * risk.mean() / (risk * total),
        shape,
        times,
        right=2.0,
    )
    last = np.minimum(end, random.uniform(0.2, random.choice([1, 3, 20]), rows) * end)
    if Trait.UNEQUAL_FOLLOW_UP in traits:
        cut = (
            random.uniform(0.8, 0.97)
            if random.random() < 0.7
            else random.uniform(0.3, 0.8)
        )
        last = np.minimum(last, np.where(design.terms["treated"] == 1, cut * end, end))
        design.notes.append(f"the treated are followed for {cut:.0%}")
    if Trait.UNLIKE_SITES in traits:
        last = np.minimum(
            last, end * random.uniform(0.7, 1, design.site.max() + 1)[design.site]
        )
    death, last = np.ceil(death).clip(1), np.ceil(last)
    design.set_column(
        "time",
        np.minimum(death, last),
        (0, float(np.ceil(end * random.choice([1, 1.05, 1.4, 3])))),
    )
    design.set_column("y", 1.0 * (death <= last), (0, 1))
