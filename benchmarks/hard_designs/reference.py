"""The fit without noise, clipping or bounds. It shares no code with Tributary."""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from .designs import INTERCEPT, Design, Floats

#: Maps coefficients to the score and the information.
Derivatives = Callable[[Floats], tuple[Floats, Floats]]


def fit(design: Design) -> dict[str, float]:
    """Returns the maximum likelihood estimates by term. One that is infinite, for lack of events, comes out near ±25."""
    names = list(design.terms)
    terms = np.column_stack(list(design.terms.values()))
    derivatives = (
        cox_derivatives(design, terms)
        if design.family == "cox"
        else glm_derivatives(design, terms)
    )
    coefficients = np.array([design.truth[name] for name in names], dtype=float)
    for _ in range(25):
        score, information = derivatives(coefficients)
        step = np.linalg.lstsq(information, score, rcond=1e-15)[0]
        coefficients += step / max(
            1.0, float(np.abs(step[[name != INTERCEPT for name in names]]).max())
        )
        if np.abs(step).max() < 1e-7:
            break
    return dict(zip(names, coefficients.tolist(), strict=True))


def glm_derivatives(design: Design, terms: Floats) -> Derivatives:
    """Least squares, logistic regression, or Poisson regression with an exposure."""

    def derivatives(coefficients: Floats) -> tuple[Floats, Floats]:
        mean, variance = terms @ coefficients, np.ones(len(design))
        if design.family == "logistic":
            mean = 1 / (1 + np.exp(-mean))
            variance = mean * (1 - mean)
        elif design.family == "poisson":
            mean = variance = design.cells["time"] * np.exp(mean)
        return terms.T @ (design.cells["y"] - mean), (terms.T * variance) @ terms

    return derivatives


def cox_derivatives(design: Design, terms: Floats) -> Derivatives:
    """The partial likelihood, with Efron's method for ties. The columns `start` and `stratum` are optional."""
    # Strata become periods of time that do not overlap, which each row enters at its stratum's start.
    shift = design.cells.get("stratum", np.zeros(len(design))) * (
        design.cells["time"].max() + 2
    )
    times, at = np.unique(design.cells["time"] + shift, return_inverse=True)
    first = np.searchsorted(times, design.cells.get("start", -1) + shift, side="right")
    event, terms = design.cells["y"], terms - terms.mean(axis=0)
    ties = np.bincount(at, event).astype(int)
    # Each event's time, and the share of the events tied with it that have left the risk set.
    when = np.repeat(np.arange(len(times)), ties)
    gone = (np.arange(len(when)) - (np.cumsum(ties) - ties)[when]) / ties[when]

    def at_risk(values: Floats) -> Floats:
        later = np.cumsum(np.bincount(at, values)[::-1])[::-1]
        later -= np.cumsum(np.bincount(first, values, len(times) + 1)[::-1])[::-1][1:]
        return np.asarray(later[when] - gone * np.bincount(at, values * event)[when])

    def derivatives(coefficients: Floats) -> tuple[Floats, Floats]:
        risk = np.exp(terms @ coefficients)
        total = at_risk(risk)
        means = np.column_stack([at_risk(risk * column) / total for column in terms.T])
        hazard, missed = (
            np.bincount(when, share / total, len(times)) for share in (1.0, gone)
        )
        cumulative = np.concatenate([[0], np.cumsum(hazard)])
        expected = risk * (cumulative[at + 1] - cumulative[first] - event * missed[at])
        return terms.T @ (event - expected), (
            terms.T * expected
        ) @ terms - means.T @ means

    return derivatives
