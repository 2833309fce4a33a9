"""What the features' designs share: drawing a base design, running commands on it, and collecting judged results."""

from __future__ import annotations

import json
import shlex
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import numpy as np

from .. import reference
from ..designs import FAMILIES, Design, Trait, add_inputs, draw_rows
from ..program import Program, arguments, write
from ..report import Fit, judge


@dataclass(frozen=True)
class Test:
    """A hypothesis test. Its p-value is `None` if it was withheld."""

    kind: str
    is_true: bool
    p_value: float | None


@dataclass
class Trial:
    """One design of one feature, at each epsilon."""

    program: Program
    random: np.random.Generator
    #: The design's number among those of its feature, by which designs take turns with families and variants.
    number: int
    epsilons: list[str]
    folder: Path
    prints_commands: bool = False
    fits: list[Fit] = field(default_factory=list)
    tests: list[Test] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)

    def draw(
        self,
        families: tuple[str, ...] = FAMILIES,
        has_persons: bool | None = None,
        scale: float = 1.0,
    ) -> Design:
        """Draws a design and its inputs. Half of the designs have one hard trait, which may be repeated persons unless
        `has_persons` decides that. Values out of bounds are left out, because they always cause a warning."""
        family = families[self.number % len(families)]
        excluded = [Trait.OUT_OF_BOUNDS] + [Trait.REPEATED_PERSONS] * (
            has_persons is not None
        )
        possible = [
            trait
            for trait in Trait
            if family in trait.families() and trait not in excluded
        ]
        traits = [possible[self.random.integers(len(possible))]] * int(
            self.random.integers(2)
        )
        traits += [Trait.REPEATED_PERSONS] * bool(has_persons)
        design = draw_rows(self.random, self.number, family, traits, scale)
        add_inputs(self.random, design)
        return design

    def run(self, design: Design, command: str, words: list[str]) -> Any:
        """Runs an analysis on the design's files, which the first call writes."""
        if not (self.folder / "t.card.toml").exists():
            write(design, self.folder)
        return self.call([command, "--data", str(self.folder), *words])

    def regress(self, design: Design, epsilon: str, *options: str) -> Any:
        """Fits the design's model."""
        return self.run(design, "regress", [*options, *arguments(design, epsilon)])

    def call(self, words: list[str]) -> Any:
        """Runs any command, and notes a refusal."""
        if self.prints_commands:
            print("tributary", shlex.join(words))
        result = self.program.call(words)
        if "refused" in result:
            self.refusals.append(result["refused"])
        return result

    def store(self, result: Any, epsilon: str) -> str:
        """Writes a fit to a file, and returns the file's path."""
        path = self.folder / f"fit-{epsilon}.json"
        path.write_text(json.dumps(result))
        return str(path)

    def compare(
        self,
        design: Design,
        epsilon: str,
        result: Any,
        exact: dict[str, float],
        truth: dict[str, float] | None = None,
    ) -> None:
        """Judges those of a result's `terms` that `exact` names. `truth` replaces the design's coefficients."""
        terms = [term for term in result.get("terms", []) if term["term"] in exact]
        if "terms" in result and len(terms) != len(exact):
            raise KeyError(
                f"expected the terms {list(exact)}, but got {[term['term'] for term in result['terms']]}"
            )
        judged = replace(design, truth=truth or design.truth)
        self.fits.append(judge(judged, epsilon, {**result, "terms": terms}, exact))

    def fit_and_compare(self, design: Design, *options: str) -> list[Any]:
        """Fits the design's model at each epsilon, judges its coefficients, and returns the results."""
        exact = reference.fit(design)
        results = [self.regress(design, epsilon, *options) for epsilon in self.epsilons]
        for epsilon, result in zip(self.epsilons, results, strict=True):
            self.compare(design, epsilon, result, exact)
        return results

    def note_test(self, kind: str, is_true: bool, test: Any) -> None:
        """Notes a test from a result, and whether its null hypothesis is true."""
        self.tests.append(Test(kind, is_true, (test or {}).get("p_value")))


def add_hidden_term(design: Design, name: str, values: Any, coefficient: float) -> None:
    """Adds a term that is no column of the table."""
    design.terms[name], design.truth[name] = (
        np.asarray(values, dtype=float),
        coefficient,
    )


def add_column(design: Design, name: str, codes: Any, levels: int) -> None:
    """Adds a categorical column that is no input."""
    design.cells[name], design.levels[name] = np.asarray(codes, dtype=float), levels


def draw_unequal_groups(random: np.random.Generator, design: Design, count: int) -> Any:
    """Assigns persons to groups whose sizes fall by up to a factor of 20."""
    sizes = random.uniform(0.05, 1) ** np.linspace(0, 1, count)
    return random.choice(count, design.person[-1] + 1, p=sizes / sizes.sum())[
        design.person
    ]


def row_numbers(design: Design) -> Any:
    """The position of each row among those of its person."""
    return np.arange(len(design)) - np.searchsorted(design.person, design.person)
