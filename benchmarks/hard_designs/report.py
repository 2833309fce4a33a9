"""Judges the results, and prints them beside their targets as Markdown tables."""

from __future__ import annotations

from dataclasses import dataclass
from statistics import fmean, geometric_mean
from typing import Any

from .designs import FAMILIES, Design, Trait

MIN_COVERAGE, MAX_DISTANCE = 0.92, 4.0
#: With fewer terms, intervals that cover 95 % would often miss the target by chance.
MIN_TERMS_FOR_COVERAGE = 200
MAX_WIDTH_RATIO, MAX_TERMS_LOST, MAX_BIAS_WARNINGS = 1.1, 0.05, 0.05
DIFFERS_FROM_EXACT = "differs from the exact one"
#: Warnings with these words excuse no miss. They say nothing against the terms that are shown, or need local files.
NO_EXCUSES = (
    "Withheld:",
    "UNRELIABLE:",
    "Left out for",
    "is missing. The result describes only rows that have a value",
    "has far more rows than the others",
    DIFFERS_FROM_EXACT,
)
#: This warning applies to the terms that it names. Any other applies to the whole fit.
BIASED_TERMS = "Possibly biased:"
#: This warning is about the size of the table, and not about bias.
FEW_RECORDS = "There are few "


@dataclass(frozen=True)
class Term:
    """A term that is shown."""

    name: str
    std_error: float
    covers: bool
    #: The estimate minus that of the fit without noise, in its own standard errors.
    distance: float
    has_warning: bool


@dataclass(frozen=True)
class Fit:
    """A judged result. A refused fit shows no term."""

    label: str
    family: str
    traits: list[Trait]
    epsilon: str
    term_count: int
    shown: list[Term]
    warnings: list[str]


def judge(design: Design, epsilon: str, result: Any, exact: dict[str, float]) -> Fit:
    """Compares a JSON result with the true coefficients and with the fit without noise."""
    warnings = [
        warning
        for warning in result.get("warnings", [])
        if not any(words in warning for words in NO_EXCUSES)
    ]
    warns_of_all = any(not warning.startswith(BIASED_TERMS) for warning in warnings)
    shown = [
        Term(
            name,
            term["std_error"],
            term["low"] <= design.truth[name] <= term["high"],
            (term["estimate"] - exact[name]) / term["std_error"],
            warns_of_all or term.get("bias") is not None,
        )
        for term in result.get("terms", [])
        if (name := term["term"]) and term["estimate"] is not None
    ]
    details = ", ".join(
        [
            design.family,
            f"{len(design):,} rows",
            *(trait.value for trait in design.traits),
            *design.notes,
        ]
    )
    return Fit(
        f"design {design.number} at epsilon {epsilon} ({details})",
        design.family,
        design.traits,
        epsilon,
        len(exact),
        shown,
        warnings,
    )


def unwarned(fits: list[Fit]) -> list[Term]:
    """The terms that are shown without a warning."""
    return [term for fit in fits for term in fit.shown if not term.has_warning]


def print_distant(fit: Fit, limit: float, prefix: str = "") -> None:
    """Prints the terms without a warning that are further than `limit` from the fit without noise."""
    distant = [
        f"{term.name} {term.distance:+.1f}"
        for term in unwarned([fit])
        if abs(term.distance) > limit
    ]
    if distant:
        print(f"{prefix}{fit.label}: {', '.join(distant)}", flush=True)


def share_shown(fits: list[Fit]) -> float:
    """The share of all terms that is shown, with or without a warning."""
    return sum(len(fit.shown) for fit in fits) / sum(fit.term_count for fit in fits)


def report_traits(fits: list[Fit]) -> bool:
    """Prints the table of traits. Returns whether its targets are met."""
    groups = {
        trait.value: [fit for fit in fits if trait in fit.traits] for trait in Trait
    }
    groups["several traits"] = [fit for fit in fits if len(fit.traits) > 1]
    groups["ordinary"] = [fit for fit in fits if not fit.traits]
    return report_groups(groups, fits)


def report_groups(groups: dict[str, list[Fit]], fits: list[Fit]) -> bool:
    """Prints a row for each group, and then rows for all `fits`. Returns whether the targets are met."""
    groups = groups | {
        f"all {family}": [fit for fit in fits if fit.family == family]
        for family in FAMILIES
    }
    groups |= {
        f"all at epsilon {fit.epsilon}": [
            other for other in fits if other.epsilon == fit.epsilon
        ]
        for fit in fits[:8]
    }
    groups["all"] = fits
    print(
        "\n| designs | terms | withheld | shown with a warning | shown without | their coverage | their largest distance |"
    )
    print("|---" * 7 + "|")
    is_met = bool(unwarned(fits))
    for name, group in groups.items():
        if not group:
            continue
        terms, total, shown = (
            unwarned(group),
            sum(fit.term_count for fit in group),
            share_shown(group),
        )
        cells = [
            name,
            f"{total:,}",
            f"{1 - shown:.0%}",
            f"{shown - len(terms) / total:.0%}",
            f"{len(terms) / total:.0%}",
            "",
            "",
        ]
        if terms:
            coverage, distance = (
                fmean(term.covers for term in terms),
                max(abs(term.distance) for term in terms),
            )
            cells[-2:] = f"{coverage:.1%}", f"{distance:.1f}"
            is_met &= distance <= MAX_DISTANCE and (
                coverage >= MIN_COVERAGE or len(terms) < MIN_TERMS_FOR_COVERAGE
            )
        print("|", " | ".join(cells).replace("%", " %"), "|")
    print(
        f"\nTargets: a coverage of at least {MIN_COVERAGE:.0%}, and a distance of at most {MAX_DISTANCE:g} standard errors."
    )
    return is_met


def report_ordinary(pairs: list[tuple[Fit, Fit]]) -> bool:
    """Prints how the fits of ordinary designs compare with the baseline's. Returns whether the targets are met."""
    groups = {
        family: [pair for pair in pairs if pair[0].family == family]
        for family in FAMILIES
    }
    groups |= {
        f"epsilon {fit.epsilon}": [
            pair for pair in pairs if pair[0].epsilon == fit.epsilon
        ]
        for fit, _ in pairs
    }
    print(
        "\n| ordinary designs | fits | width ÷ the baseline's | terms shown | by the baseline | fits with a bias warning |"
    )
    print("|---" * 6 + "|")
    is_met = True
    for name, group in {**groups, "all": pairs}.items():
        ratios = [
            a.std_error / b.std_error
            for new, old in group
            for a in new.shown
            for b in old.shown
            if a.name == b.name
        ]
        if not ratios:
            is_met &= not group
            continue
        width, shown, before = (
            geometric_mean(ratios),
            share_shown([new for new, _ in group]),
            share_shown([old for _, old in group]),
        )
        warned = fmean(
            any(not warning.startswith(FEW_RECORDS) for warning in new.warnings)
            for new, _ in group
        )
        print(
            f"| {name} | {len(group)} | {width:.3f} | {shown:.1%} | {before:.1%} | {warned:.1%} |".replace(
                "%", " %"
            )
        )
        is_met &= (
            width <= MAX_WIDTH_RATIO
            and before - shown <= MAX_TERMS_LOST
            and warned <= MAX_BIAS_WARNINGS
        )
    print(
        f"\nTargets: a width of at most {MAX_WIDTH_RATIO}, at most {100 * MAX_TERMS_LOST:g} points fewer terms,",
        end=" ",
    )
    print(f"and a bias warning in at most {MAX_BIAS_WARNINGS:.0%} of the fits.")
    return is_met
