"""Generates a regression problem from a seed: tables, a card, a model and its true coefficients.

Every model is correctly specified, so that its coefficients are the truth whatever traits the data have.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.float64]
Integers = NDArray[np.int64]

FAMILIES = ("linear", "logistic", "poisson", "cox")
#: The two halves share no random numbers. Constants are chosen on the first, and figures are published from the second.
HALVES = ("tuning", "held-out")
INTERCEPT = "(Intercept)"
#: A category's cell with this number is written as an empty cell.
MISSING = 99


class Trait(Enum):
    """A property of real data that can bias a private estimate."""

    RARE_EXPOSURE = "rare exposure"
    RARE_OUTCOME = "rare outcome"
    SKEW = "skew"
    OUTLIERS = "outliers"
    UNEQUAL_FOLLOW_UP = "unequal follow-up"
    LATE_OR_TIED = "late or tied events"
    UNLIKE_SITES = "unlike sites"
    REPEATED_PERSONS = "repeated persons"
    OUT_OF_BOUNDS = "values out of bounds"

    def families(self) -> tuple[str, ...]:
        """The families whose data can have this trait."""
        limited: dict[Trait, tuple[str, ...]] = {
            Trait.RARE_OUTCOME: FAMILIES[1:],
            Trait.UNEQUAL_FOLLOW_UP: FAMILIES[2:],
            Trait.LATE_OR_TIED: FAMILIES[3:],
        }
        return limited.get(self, FAMILIES)


@dataclass
class Design:
    """One problem. All arrays have an entry for each row."""

    number: int
    family: str
    traits: list[Trait]
    site: Integers
    person: Integers
    #: The values in the files. A category holds the numbers of its levels.
    cells: dict[str, Floats] = field(default_factory=dict)
    #: The card's bounds of each numeric column, and its number of levels of each category.
    bounds: dict[str, tuple[float, float]] = field(default_factory=dict)
    levels: dict[str, int] = field(default_factory=dict)
    #: The numeric columns that are written as dates. They hold days since 1970.
    dates: list[str] = field(default_factory=list)
    #: The formula's left side, unless it is the family's usual one, and its right side.
    response: str | None = None
    inputs: list[str] = field(default_factory=list)
    #: The true values and the true coefficient of each term.
    terms: dict[str, Floats] = field(default_factory=dict)
    truth: dict[str, float] = field(default_factory=dict)
    #: The variants that were drawn, for the list of misses.
    notes: list[str] = field(default_factory=list)

    def __len__(self) -> int:
        return len(self.site)

    def predictor(self) -> Floats:
        """The true linear predictor of the terms that have been added."""
        return sum(
            (values * self.truth[name] for name, values in self.terms.items()),
            np.zeros(len(self)),
        )

    def add_number(
        self, name: str, values: Floats, bounds: tuple[float, float], coefficient: float
    ) -> None:
        """Adds a numeric input, within its bounds."""
        self.set_column(name, values, bounds)
        self.inputs.append(name)
        self.terms[name], self.truth[name] = self.cells[name], coefficient

    def add_category(self, name: str, codes: Integers, coefficients: Floats) -> None:
        """Adds a categorical input with the levels v0, which is the reference, v1 and so on."""
        self.cells[name], self.levels[name] = codes.astype(float), len(coefficients) + 1
        self.inputs.append(name)
        for level, coefficient in enumerate(coefficients, start=1):
            self.terms[f"{name}=v{level}"], self.truth[f"{name}=v{level}"] = (
                1.0 * (codes == level),
                coefficient,
            )

    def set_column(
        self, name: str, values: Floats, bounds: tuple[float, float]
    ) -> None:
        """Sets the cells and bounds of a numeric column."""
        self.cells[name], self.bounds[name] = np.clip(values.round(3), *bounds), bounds

    def keep_rows(self, keep: NDArray[np.bool_]) -> None:
        """Removes the other rows."""
        self.site, self.person = self.site[keep], self.person[keep]
        self.cells = {name: values[keep] for name, values in self.cells.items()}
        self.terms = {name: values[keep] for name, values in self.terms.items()}


def choose_traits(random: np.random.Generator, number: int) -> tuple[str, list[Trait]]:
    """Of twelve consecutive designs, three are ordinary and nine have one trait each, half of them with one or two more."""
    turn, place = divmod(number, len(Trait) + 3)
    if place >= len(Trait):
        return FAMILIES[(3 * turn + place) % len(FAMILIES)], []
    first = list(Trait)[place]
    family = first.families()[(turn + place) % len(first.families())]
    others = [
        trait for trait in Trait if trait is not first and family in trait.families()
    ]
    chosen = random.choice(len(others), random.choice([0, 0, 1, 2]), replace=False)
    return family, [first, *(others[index] for index in chosen)]


def draw_rows(
    random: np.random.Generator,
    number: int,
    family: str,
    traits: list[Trait],
    scale: float = 1.0,
) -> Design:
    """Draws a design's size, which is multiplied by `scale`, and the person and site of each row."""
    is_rare = Trait.RARE_EXPOSURE in traits or Trait.RARE_OUTCOME in traits
    low, high = (10_000, 45_000) if is_rare else (4_000, 20_000)
    rows = int(scale * log_uniform(random, low, high))
    person = np.arange(rows)
    if Trait.REPEATED_PERSONS in traits:
        mean = random.choice([2, 4, 8])
        counts = (
            random.geometric(1 / mean, 2 * rows // mean)
            if random.random() < 0.5
            else np.full(2 * rows // mean, mean)
        )
        person = np.repeat(np.arange(len(counts)), counts)
    sites = int(random.integers(3, 7))
    sizes = 0.4 ** np.arange(sites) if Trait.UNLIKE_SITES in traits else np.ones(sites)
    return Design(
        number,
        family,
        traits,
        random.choice(sites, person[-1] + 1, p=sizes / sizes.sum())[person],
        person,
    )


def add_inputs(random: np.random.Generator, design: Design) -> None:
    """Adds age, a treatment and up to two further inputs, and those that the traits need."""
    rows, persons, traits = len(design), design.person[-1] + 1, design.traits
    shift = random.normal(size=design.site.max() + 1)[design.site] * (
        Trait.UNLIKE_SITES in traits
    )
    age = (random.normal(55, 13, persons)[design.person] + 8 * shift).round()
    design.add_number("age", age, (0, 120), random.uniform(-0.01, 0.035))
    log_odds = random.uniform(-1, 0.5) + 0.02 * (age - 55) + shift
    treated = random.logistic(size=persons)[design.person] < log_odds
    design.add_number(
        "treated", 1.0 * treated, (0, 1), random.choice([0, 0.3, -0.4, 0.7])
    )
    if Trait.UNLIKE_SITES in traits:
        # The region determines the outcome's level and the share of the treated, and every site lacks two regions.
        design.add_category("region", design.site % 3, random.normal(0, 0.6, 2))
    elif random.random() < 0.5:
        design.add_category(
            "stage", random.choice(3, rows, p=[0.5, 0.3, 0.2]), random.normal(0, 0.3, 2)
        )
    if Trait.OUT_OF_BOUNDS in traits or random.random() < 0.4:
        design.add_number(
            "school",
            random.normal(12, 3, rows).round(),
            (0, 25),
            random.uniform(-0.1, 0.1),
        )
    if Trait.RARE_EXPOSURE in traits:
        share, coefficient = (
            log_uniform(random, 0.005, 0.05),
            random.choice([-0.7, 0, 0.5, 0.8, 1.2]),
        )
        exposed = (random.random(persons) < share)[design.person]
        design.notes.append(f"{share:.1%} exposed")
        if random.random() < 0.7:
            design.add_number("drug", 1.0 * exposed, (0, 1), coefficient)
        elif random.random() < 0.5:
            design.add_number(
                "dose",
                exposed * random.choice([10.0, 20, 40], rows),
                (0, 100),
                coefficient / 25,
            )
        else:
            design.add_category(
                "drug", exposed.astype(np.int64), np.array([coefficient])
            )
    if Trait.SKEW in traits and (
        design.family in ("logistic", "cox") or random.random() < 0.3
    ):
        design.add_number(
            "income",
            random.lognormal(0, random.uniform(0.8, 1.3), rows),
            (0, 500),
            -random.uniform(0, 0.15),
        )
    if Trait.OUTLIERS in traits and (
        design.family in ("logistic", "cox") or random.random() < 0.3
    ):
        marker = random.normal(size=rows) + is_outlier(random, rows) * random.uniform(
            15, 60, rows
        )
        design.add_number("marker", marker, (-10, 100), random.uniform(-0.04, 0.04))


def exceed_bounds(random: np.random.Generator, design: Design) -> None:
    """Makes cells and card disagree. The terms keep the true values, which the fit without noise uses."""
    variant = random.choice(
        ["unknown as -9", "months at one site", "ages above the bound"]
    )
    design.notes.append(str(variant))
    at_site, school = design.site == random.integers(2), design.cells["school"]
    if variant == "unknown as -9":
        design.cells["school"] = np.where(
            at_site & (random.random(len(design)) < log_uniform(random, 0.02, 0.5)),
            -9,
            school,
        )
    elif variant == "months at one site":
        design.cells["school"] = np.where(at_site, 12 * school, school)
    else:
        design.bounds["age"] = (
            0,
            float(np.quantile(design.cells["age"], random.uniform(0.7, 0.99)).round()),
        )


def is_outlier(random: np.random.Generator, rows: int) -> NDArray[np.bool_]:
    """Marks about 5 to 60 rows."""
    return random.random(rows) < log_uniform(random, 5, 60) / rows


def log_uniform(random: np.random.Generator, low: float, high: float) -> float:
    """Draws a number whose logarithm is uniform."""
    return float(np.exp(random.uniform(np.log(low), np.log(high))))
