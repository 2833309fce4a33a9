"""The result of ``regress``, with the attributes that users of statsmodels know."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import NormalDist
from typing import TYPE_CHECKING, Any

from .._scenario import AnyPath
from . import contrasts as stored
from ._tables import TEXT, frame
from .contrasts import INTERVAL_COLUMNS, RATIO_COLUMNS, Curve
from .results import Result

if TYPE_CHECKING:
    import pandas

LINEAR_COLUMNS = (*INTERVAL_COLUMNS, "p_value")


class Regression(Result):
    """A fitted regression.

    Standard errors account for sampling error and privacy noise. If a term cannot be estimated reliably, it is
    withheld: all of its values are NaN. ``contrast``, ``wald_test`` and ``curve`` spend no privacy budget, and also work
    on a fit that ``save("fit.json")`` has stored and ``tributary.load_fit`` has read.
    """

    def summary(self) -> pandas.DataFrame:
        """A row for each term: estimate, standard error, 95 % interval, p-value, ratio, and why it is ``withheld``.

        ``ratio`` is the odds, rate or hazard ratio; a linear model has none.
        """
        return self._table(self.data["terms"])

    @property
    def against_largest(self) -> pandas.DataFrame:
        """Like ``summary``, for a column's levels against its largest one.

        It is empty unless the reference level has too few records or events for a comparison.
        """
        return self._table(self.data.get("against_largest", []))

    def _shown(self) -> pandas.DataFrame:
        rows = [*self.data["terms"], *self.data.get("against_largest", [])]
        return self._table(rows).dropna(axis="columns", how="all")

    def _table(self, rows: list[dict[str, Any]]) -> pandas.DataFrame:
        numbers = LINEAR_COLUMNS + (RATIO_COLUMNS if self.data["ratio_name"] else ())
        dtypes = {"term": TEXT, **dict.fromkeys(numbers, "float64"), "withheld": TEXT}
        return frame(rows, dtypes).set_index("term")

    @property
    def params(self) -> pandas.Series[float]:
        """The coefficients, on the scale of the linear predictor, such as log-odds."""
        return self.summary()["estimate"]

    @property
    def bse(self) -> pandas.Series[float]:
        """The standard errors of the coefficients."""
        return self.summary()["std_error"]

    @property
    def tvalues(self) -> pandas.Series[float]:
        """Each coefficient divided by its standard error."""
        return self.params / self.bse

    @property
    def pvalues(self) -> pandas.Series[float]:
        """Two-sided p-values."""
        return self.summary()["p_value"]

    @property
    def nobs(self) -> float | None:
        """The number of records used in the fit, noisy unless ``epsilon=None``; ``None`` with person-level privacy."""
        records: float | None = self.data["records"]
        return records

    @property
    def events(self) -> int | None:
        """The number of events of a Cox model, noisy unless ``epsilon=None``.

        It is ``None`` for a noisy model of persons that has no strata, entry times or ``ph_test``.
        """
        events: int | None = self.data.get("events")
        return events

    @property
    def strata(self) -> pandas.DataFrame:
        """A row for each stratum of a Cox model: its records (NaN with noise), its events, and its weight in the fit."""
        numbers = dict.fromkeys(("records", "events", "weight"), "float64")
        rows = self.data.get("strata") or []
        return frame(rows, {"stratum": TEXT, **numbers}).set_index("stratum")

    @property
    def ph_test(self) -> pandas.DataFrame:
        """The test of proportional hazards of a fit with ``ph_test=True``: a row for each variable, and ``GLOBAL``."""
        test = self.data.get("ph_test")
        if not test:
            raise AttributeError("the fit has no test of proportional hazards: fit a Cox model with ph_test=True")
        dtypes = {"term": TEXT, "statistic": "float64", "degrees_of_freedom": "int64", "p_value": "float64"}
        return frame([*test["terms"], test["global"]], dtypes).set_index("term")

    def conf_int(self, alpha: float = 0.05) -> pandas.DataFrame:
        """Confidence intervals at the level ``1 - alpha``, in the columns ``0`` and ``1``."""
        import pandas

        if not 0 < alpha < 1:
            raise ValueError(
                f"alpha must be between 0 and 1, such as 0.05 for 95 % intervals, and not {alpha!r}"
            )
        table = self.summary()
        if alpha == 0.05:
            return pandas.DataFrame({0: table["low"], 1: table["high"]})
        half_width = -NormalDist().inv_cdf(alpha / 2) * table["std_error"]
        return pandas.DataFrame(
            {0: table["estimate"] - half_width, 1: table["estimate"] + half_width}
        )

    def cov_params(self) -> pandas.DataFrame:
        """The covariance matrix of the coefficients."""
        import pandas

        terms = self.summary().index
        rows = [row or [None] * len(terms) for row in self.data["covariance"]]
        return pandas.DataFrame(
            rows, index=terms, columns=terms.rename(None), dtype="float64"
        )

    @property
    def knots(self) -> dict[str, list[float]]:
        """All knots of each spline, including its boundary knots, by its name, such as ``"ns(age)"``."""
        return {spline["term"]: spline["knots"] for spline in self.data.get("splines", [])}

    def contrast(self, *contrasts: str, at: Mapping[str, Any] | None = None) -> pandas.DataFrame:
        """A row for each contrast, with the columns of ``summary``.

        Args:
            contrasts: Comparisons such as ``"age=70 vs age=50"``, or combinations of terms such as ``"10*age"``.
            at: The values of columns that interact with those that are compared, such as ``{"sex": "female"}``.
        """
        if not contrasts:
            raise TypeError('give at least one contrast, such as "age=70 vs age=50"')
        return stored.contrasts_frame(stored.compute(self.data, contrasts, at, {}))

    def wald_test(
        self, *terms: str, contrasts: Sequence[str] = (), at: Mapping[str, Any] | None = None
    ) -> pandas.DataFrame:
        """A row for each joint test: the chi-square statistic, its degrees of freedom, and the p-value.

        Without arguments, each column, interaction and spline of the model is tested.

        Args:
            terms: What each test sets to 0: all terms of a column (``"stage"``), an interaction (``"age:sex"``), a
                spline's nonlinearity (``"nonlinear(age)"``), or several of these (``"stage + sex"``).
            contrasts: Contrasts that one more test sets to 0 together.
            at: As for ``contrast``.
        """
        listed = [contrasts] if isinstance(contrasts, str) else contrasts
        options = {"test": terms, "joint": bool(listed)}
        return stored.tests_frame(stored.compute(self.data, listed, at, options))

    def curve(
        self,
        column: str,
        *,
        reference: float | None = None,
        limits: tuple[float, float] | None = None,
        at: Mapping[str, Any] | None = None,
    ) -> Curve:
        """The effect of a numeric column along its values. ``summary()`` has its points, and ``figure`` its plot.

        Args:
            column: The column's name.
            reference: The value with which all others are compared; for a spline, by default about the median.
            limits: The first and the last value; for a spline, by default about the 1st and the 99th percentile.
            at: The values of interacting columns, by default their reference levels.
        """
        first, last = limits or (None, None)
        options = {"curve": column, "reference": reference, "from": first, "to": last}
        source = {key: self.data.get(key) for key in ("epsilon", "delta", "job")}
        return Curve({**stored.compute(self.data, (), at, options), **source})

    def _title(self) -> str:
        return f"{self.data['family'].capitalize()} regression: {self.data['formula']}"

    def _remarks(self) -> list[str]:
        counts = [
            f"{self.data[unit]:,.0f} {unit}"
            for unit in ("records", "persons", "events")
            if self.data.get(unit) is not None
        ]
        references = [
            f"{column} = {level}" for column, level in self.data["references"].items()
        ]
        sentences = [", ".join(counts), "Intervals are 95 % confidence intervals"]
        if self.data["ratio_name"]:
            sentences.append(f"Ratios are {self.data['ratio_name']}s")
        if references:
            sentences.append(f"Reference levels: {', '.join(references)}")
        overall = (self.data.get("ph_test") or {}).get("global", {}).get("p_value")
        if overall is not None:
            sentences.append(f"The global test of proportional hazards has the p-value {overall:.2g}")
        splines = map(stored.describe_spline, self.data.get("splines", []))
        return [" ".join(f"{sentence}." for sentence in sentences if sentence), *splines]


def load_fit(path: AnyPath) -> Regression:
    """Reads a regression from the file that ``fit.save("fit.json")`` or ``tributary regress --format json`` wrote."""
    file = Path(path).expanduser()
    try:
        data = json.loads(file.read_bytes())
    except ValueError:
        data = None
    if isinstance(data, dict) and data.get("analysis") == "subgroups" and "groups" in data:
        raise ValueError(f'{file.name} has a fit for each subgroup: save one of them, as in result.groups["female"]')
    if not isinstance(data, dict) or "covariance" not in data:
        raise ValueError(f'{file.name} is not a fitted regression: write one with fit.save("fit.json")')
    return Regression(data)
