"""Generates models that are written without regard for the noise, and models that omit a part of the truth."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy

import numpy as np

from .. import reference
from ..designs import FAMILIES, HALVES, Design, add_inputs, draw_rows, log_uniform
from ..features.trial import add_hidden_term
from ..outcomes import draw_outcome

#: The term that affects the outcome, but is missing from a misspecified model.
OMITTED = "omitted"
#: A misspecified model's truth is its exact fit on this many times as many other rows.
POPULATION_FACTOR = 15
#: Keeps these designs' random numbers apart from those of the features.
FIRST_STREAM = 100

Kind = Callable[[np.random.Generator, Design], None]


def add_factor(random: np.random.Generator, design: Design, name: str, shares: list[float]) -> None:
    """Adds a category whose levels have these shares of the rows."""
    codes = random.choice(len(shares), len(design), p=shares)
    design.add_category(name, codes, random.normal(0, 0.3, len(shares) - 1))


def add_flags(random: np.random.Generator, design: Design, count: int) -> None:
    """Adds 0/1 columns, as for earlier diagnoses."""
    for index in range(count):
        is_set = random.random(len(design)) < log_uniform(random, 0.05, 0.5)
        design.add_number(f"flag{index}", is_set.astype(float), (0, 1), random.normal(0, 0.3))


def rare_reference(random: np.random.Generator, design: Design) -> None:
    """The first of four to eight levels has 0.1 to 5 % of the rows."""
    share = log_uniform(random, 0.001, 0.05)
    others = random.dirichlet(np.full(random.integers(3, 8), 4.0))
    add_factor(random, design, "type", [share, *(others * (1 - share))])
    design.notes.append(f"{share:.1%} in the reference level")


def uncentred_square(random: np.random.Generator, design: Design) -> None:
    """A column and its square. The column is distributed like adults' ages, a body mass index or years in work."""
    rows = len(design)
    values = [
        np.minimum(18 + 24 * random.weibull(1.8, rows), 90).round(),
        random.lognormal(3.25, 0.17, rows).round(1),
        np.minimum(random.gamma(2.5, 7, rows), 60).round(),
    ][random.integers(3)]
    curvature = -random.uniform(0.03, 0.2) / values.var()
    peak = values.mean() + values.std() * random.uniform(-1, 1)
    design.add_number("x", values, (0, 100), -2 * curvature * peak)
    design.inputs.append("I(x^2)")
    add_hidden_term(design, "I(x^2)", values**2, curvature)
    add_flags(random, design, int(random.integers(4)))


def uncentred_interaction(random: np.random.Generator, design: Design) -> None:
    """The treatment's effect changes with age, so that its own coefficient describes newborns."""
    slope = random.uniform(-0.015, 0.015)
    design.inputs.append("age:treated")
    add_hidden_term(design, "age:treated", design.terms["age"] * design.terms["treated"], slope)
    design.truth["treated"] -= 55 * slope
    add_flags(random, design, int(random.integers(4)))


def many_terms(random: np.random.Generator, design: Design) -> None:
    """Two categories with unequal levels in arbitrary order, and some flags."""
    for name in ("work", "area"):
        add_factor(random, design, name, list(random.dirichlet(np.full(random.integers(3, 8), 2.0))))
    add_flags(random, design, int(random.integers(1, 5)))


def omitted_curve(random: np.random.Generator, design: Design) -> None:
    """A skewed column is fitted as a line, although its logarithm has the effect."""
    values = random.lognormal(0, random.uniform(0.4, 1), len(design))
    design.add_number("income", values, (0, 100), 0.0)
    add_hidden_term(design, OMITTED, np.log(values), random.uniform(-0.5, 0.5))


def omitted_interaction(random: np.random.Generator, design: Design) -> None:
    """The treatment has another effect in a level with 3 to 20 % of the rows."""
    share = log_uniform(random, 0.03, 0.2)
    add_factor(random, design, "ward", [0.6 - share, 0.4, share])
    add_hidden_term(design, OMITTED, design.terms["ward=v2"] * design.terms["treated"], random.uniform(-1.5, 1.5))


def omitted_risk(random: np.random.Generator, design: Design) -> None:
    """An unrecorded group among the treated has a far higher risk, so that hazards are not proportional either."""
    is_frail = random.random(len(design)) < log_uniform(random, 0.005, 0.2)
    add_hidden_term(design, OMITTED, is_frail * design.terms["treated"], random.uniform(1, 2.5))


TEXTBOOK: dict[str, Kind] = {
    "rare reference level": rare_reference,
    "uncentred square": uncentred_square,
    "uncentred interaction": uncentred_interaction,
    "many terms": many_terms,
}
MISSPECIFIED: dict[str, Kind] = {
    "omitted curve": omitted_curve,
    "omitted interaction": omitted_interaction,
    "omitted risk factor": omitted_risk,
}
KINDS = TEXTBOOK | MISSPECIFIED


def generate(half: str, number: int) -> tuple[str, Design]:
    """Returns the kind and the design with this number. Kinds and families take turns."""
    random = np.random.default_rng([HALVES.index(half), number, FIRST_STREAM])
    turn, place = divmod(number, len(KINDS))
    kind = list(KINDS)[place]
    scale = POPULATION_FACTOR + 1 if kind in MISSPECIFIED else 1
    design = draw_rows(random, number, FAMILIES[(turn + place) % len(FAMILIES)], [], scale)
    design.notes.append(kind)
    add_inputs(random, design)
    KINDS[kind](random, design)
    draw_outcome(random, design)
    if kind in MISSPECIFIED:
        del design.terms[OMITTED]
        population, is_sampled = copy(design), np.arange(len(design)) % scale == 0
        population.keep_rows(~is_sampled)
        design.keep_rows(is_sampled)
        design.truth = reference.fit(population)
    return kind, design
