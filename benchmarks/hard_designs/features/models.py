"""Designs for derived variables, splines, contrasts, overlap weights and survey weights."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import numpy as np

from .. import reference
from ..designs import (
    INTERCEPT,
    MISSING,
    Design,
    Floats,
    add_inputs,
    draw_rows,
    log_uniform,
)
from ..outcomes import draw_outcome, wide_bound
from ..program import arguments
from .trial import Trial, add_column, add_hidden_term, draw_unequal_groups

#: The day 2015-01-01.
FIRST_ENTRY = 16436

DEFINITIONS = (
    "bmi = weight / height^2",
    "band = cut(pressure, c(-Inf, 120, 140, Inf), labels=c('v0', 'v1', 'v2'))",
    "smoking = addNA(smoker)",
)


def derived(trial: Trial) -> None:
    """A quotient whose bounds are far wider than its values, bands, a level for missing values, and follow-up from dates."""
    random, design = trial.random, trial.draw()
    rows, cells = len(design), design.cells
    design.set_column(
        "height", random.normal(1.7, 0.1, rows), (random.choice([0.5, 1.0, 1.3]), 2.3)
    )
    design.set_column(
        "weight", random.lognormal(3.25, 0.17, rows) * cells["height"] ** 2, (20, 300)
    )
    add_hidden_term(
        design,
        "bmi",
        cells["weight"] / cells["height"] ** 2,
        random.uniform(-0.02, 0.05),
    )
    design.set_column("pressure", random.normal(130, 18, rows).round(), (50, 260))
    band = np.digitize(cells["pressure"], [120, 140], right=True)
    for level in (1, 2):
        add_hidden_term(design, f"band=v{level}", band == level, random.normal(0, 0.3))
    missing = random.uniform(0.03, 0.3)
    add_column(
        design,
        "smoker",
        random.choice([0, 1, MISSING], rows, p=[0.75 - missing, 0.25, missing]),
        2,
    )
    for name, code in (("v1", 1), ("(missing)", MISSING)):
        add_hidden_term(
            design, f"smoking={name}", cells["smoker"] == code, random.normal(0, 0.3)
        )
    design.inputs += ["bmi", "band", "smoking"]
    draw_outcome(random, design)
    if design.family == "cox":
        entered = FIRST_ENTRY + random.integers(0, 1500, len(design)).astype(float)
        bounds = (float(FIRST_ENTRY), FIRST_ENTRY + 1500 + design.bounds["time"][1])
        design.set_column("entered", entered, bounds)
        design.set_column("ended", entered + design.cells["time"], bounds)
        design.dates, design.response = ["entered", "ended"], "Surv(ended - entered, y)"
    trial.fit_and_compare(
        design, *(f"--derive={definition}" for definition in DEFINITIONS)
    )


def spline_basis(values: Floats, knots: list[float]) -> Floats:
    """A truncated power basis of the natural cubic splines with these knots, without the constant."""
    width = knots[-1] - knots[0]

    def divided(knot: float) -> Floats:
        cubes = [
            np.maximum((values - start) / width, 0) ** 3 for start in (knot, knots[-1])
        ]
        return np.asarray((cubes[0] - cubes[1]) * width / (knots[-1] - knot))

    return np.column_stack(
        [values / width, *(divided(knot) - divided(knots[-2]) for knot in knots[:-2])]
    )


def splines(trial: Trial) -> None:
    """With given knots the true curve is U-shaped. With knots at quantiles it is a line, which any knots can fit."""
    random, design = trial.random, trial.draw()
    spread = random.choice([0.17, 0.5, 0.9])
    design.set_column(
        "level",
        random.lognormal(3, spread, len(design)),
        (0, float(np.exp(3 + 6 * spread).round())),
    )
    values = design.cells["level"]
    knots = (
        np.quantile(values, np.linspace(0.05, 0.95, random.integers(3, 6)))
        .round(1)
        .tolist()
    )
    has_given_knots = trial.number // 4 % 2 == 0
    shape = (
        (values.clip(knots[0], knots[-1]) - np.median(values)) ** 2
        if has_given_knots
        else -values
    )
    basis = spline_basis(values, knots)
    weights = np.linalg.lstsq(
        basis - basis.mean(axis=0), shape / shape.std(), rcond=None
    )[0] * random.uniform(0.1, 0.3)
    add_hidden_term(design, "curve", basis @ weights, 1.0)
    given = f"rcs(level, c({', '.join(map(str, knots))}))"
    design.inputs.append(
        given
        if has_given_knots
        else str(random.choice(["ns(level, df=3)", "rcs(level, 4)"]))
    )
    draw_outcome(random, design)
    del design.terms["curve"], design.truth["curve"]
    for epsilon in trial.epsilons:
        result = trial.regress(design, epsilon)
        if "refused" not in result:
            trial.note_test(
                "linearity of a spline",
                not has_given_knots,
                result["splines"][0]["nonlinearity"],
            )
            compare_curve(trial, design, epsilon, result, knots, weights)


def compare_curve(
    trial: Trial,
    design: Design,
    epsilon: str,
    result: Any,
    knots: list[float],
    weights: Floats,
) -> None:
    """Judges the other terms, and three points of the curve. The fit without noise uses the result's knots. The
    intercept is left out, because it depends on the basis."""
    spline = result["splines"][0]
    basis = spline_basis(design.cells["level"], spline["knots"])
    # Truncated powers have huge coefficients, which the reference's limited steps would not reach.
    whitening = np.linalg.inv(np.linalg.cholesky(np.cov(basis.T))).T
    whitened = (basis - basis.mean(axis=0)) @ whitening
    columns = {f"basis{index}": column for index, column in enumerate(whitened.T)}
    terms, truth = (
        {**design.terms, **columns},
        {**design.truth, **dict.fromkeys(columns, 0.0)},
    )
    exact = reference.fit(replace(design, terms=terms, truth=truth))
    coefficients = whitening @ [exact.pop(name) for name in columns]
    exact.pop(INTERCEPT, None)
    curve, shown = spline["curve"], list(result["terms"])
    points = curve["points"]
    for share in (0.0, 0.7, 1.0):
        name = f"curve at {share:.0%}"
        point = (
            points[round(share * (len(points) - 1))]
            if points
            else {"value": 0.0, "estimate": None}
        )
        ends = np.array([curve["reference"], point["value"]])
        exact[name] = float(
            np.diff(spline_basis(ends, spline["knots"]) @ coefficients)[0]
        )
        truth[name] = float(np.diff(spline_basis(ends, knots) @ weights)[0])
        shown.append({**point, "term": name, "bias": curve["bias"]})
    trial.compare(design, epsilon, {**result, "terms": shown}, exact, truth)


def contrasts(trial: Trial) -> None:
    """Contrasts of a stored fit, and the joint test of a category that has no effect in three quarters of the designs."""
    random, design = trial.random, trial.draw()
    levels, has_effect = int(random.integers(3, 7)), trial.number // 4 % 4 == 3
    design.add_category(
        "ward",
        draw_unequal_groups(random, design, levels),
        random.normal(0, 0.3, levels - 1) * has_effect,
    )
    draw_outcome(random, design)
    combinations = {
        "age=70 vs age=50": {"age": 20.0},
        "ward=v2 vs ward=v1": {"ward=v2": 1.0, "ward=v1": -1.0},
        "`treated` + `ward=v1`": {"treated": 1.0, "ward=v1": 1.0},
    }
    exact, truth = (
        {
            name: sum(weight * values[term] for term, weight in terms.items())
            for name, terms in combinations.items()
        }
        for values in (reference.fit(design), design.truth)
    )
    for epsilon in trial.epsilons:
        fit = trial.regress(design, epsilon)
        result = trial.call(
            ["contrast", trial.store(fit, epsilon), *combinations, "--test", "ward"]
        )
        if "refused" in result:
            continue
        terms = [
            {**row, "term": name}
            for name, row in zip(combinations, result["contrasts"], strict=True)
        ]
        trial.compare(
            design, epsilon, {"terms": terms, "warnings": fit["warnings"]}, exact, truth
        )
        trial.note_test("joint test of a category", not has_effect, result["tests"][0])


def overlap_weights(trial: Trial) -> None:
    """A model of the treatment alone, weighted by a noisy propensity model of all other inputs, one of which is a strong
    confounder. The treatment has no effect, so the marginal effect is known in every family. The fit without noise also
    has a propensity model without noise."""
    random, design = trial.random, trial.draw(("linear", "logistic", "poisson"))
    severity = random.normal(random.uniform(0.3, 1.5) * design.terms["treated"])
    design.add_number("severity", severity, (-8, 10), random.uniform(0.2, 0.6))
    design.truth["treated"] = 0.0
    draw_outcome(random, design)
    covariates = {
        name: values for name, values in design.terms.items() if name != "treated"
    }
    treated, outcome = design.terms["treated"], design.cells["y"]
    propensity = replace(
        design,
        family="logistic",
        response="treated",
        inputs=[name for name in design.inputs if name != "treated"],
        cells={**design.cells, "y": treated},
        terms=covariates,
        truth=dict.fromkeys(covariates, 0.0),
    )
    log_odds = replace(propensity, truth=reference.fit(propensity)).predictor()
    weights = np.abs(treated - 1 / (1 + np.exp(-log_odds)))
    exact = {"treated": fit_treatment(design, weights, outcome)["treated"]}
    for epsilon in trial.epsilons:
        # The two fits have independent noise.
        stored = trial.store(
            trial.run(design, "regress", arguments(propensity, epsilon, 1)), epsilon
        )
        result = trial.regress(
            replace(design, inputs=["treated"]), epsilon, "--overlap", stored
        )
        trial.compare(design, epsilon, result, exact)
    # A propensity model with a withheld coefficient is rightly refused. The treatment's effect then counts as withheld.
    trial.refusals = [text for text in trial.refusals if "were withheld" not in text]


def survey_weights(trial: Trial) -> None:
    """A model of the treatment alone, with skewed weights. An undersampled stratum, of 0.2 to 20 % of the rows, has weights
    3 to 30 times as large, and another mean and effect. Capping its weights therefore biases both coefficients."""
    random = trial.random
    design = draw_rows(
        random, trial.number, ("linear", "logistic")[trial.number % 2], []
    )
    add_inputs(random, design)
    rows, treated = len(design), design.terms["treated"]
    is_undersampled = random.random(rows) < log_uniform(random, 0.002, 0.2)
    weights = 100 * random.lognormal(0, random.uniform(0.1, 0.7), rows)
    weights *= np.where(is_undersampled, log_uniform(random, 3, 30), 1)
    design.set_column("weight", weights, (0, wide_bound(random, weights)))
    shift, change = random.choice([-1, 1], 2) * random.uniform(0.5, 1.5, 2)
    means = design.predictor() - design.predictor().mean()
    means += is_undersampled * (shift + change * treated)
    if design.family == "linear":
        design.set_column("y", random.normal(means, 2), (-20, 20))
    else:
        means = 1 / (1 + np.exp(random.uniform(0, 3.5) - means))
        design.set_column("y", 1.0 * (random.random(rows) < means), (0, 1))
    exact, truth = (
        fit_treatment(design, weights, values) for values in (design.cells["y"], means)
    )
    for epsilon in trial.epsilons:
        result = trial.regress(
            replace(design, inputs=["treated"]), epsilon, "--weight", "weight"
        )
        trial.compare(design, epsilon, result, exact, truth)


def fit_treatment(design: Design, weights: Floats, outcome: Floats) -> dict[str, float]:
    """Returns the coefficients of a weighted model of the treatment alone."""
    arms, exposure = design.terms["treated"].astype(int), design.cells.get("time", 1.0)
    means = np.bincount(arms, weights * outcome) / np.bincount(arms, weights * exposure)
    untreated, treated = {
        "linear": means,
        "logistic": np.log(means / (1 - means)),
        "poisson": np.log(means),
    }[design.family]
    return {INTERCEPT: float(untreated), "treated": float(treated - untreated)}
