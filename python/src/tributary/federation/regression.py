"""The result of ``regress``, with the attributes that users of statsmodels know."""

from __future__ import annotations

from statistics import NormalDist
from typing import TYPE_CHECKING

from ._tables import TEXT, frame
from .results import Result

if TYPE_CHECKING:
    import pandas

LINEAR_COLUMNS = ("estimate", "std_error", "low", "high", "p_value")
RATIO_COLUMNS = ("ratio", "ratio_low", "ratio_high")


class Regression(Result):
    """A fitted regression.

    Standard errors account for sampling error and privacy noise. If a term cannot be estimated reliably, it is
    withheld: all of its values are NaN.
    """

    def summary(self) -> pandas.DataFrame:
        """A row for each term: estimate, standard error, 95 % interval, p-value, ratio, and why it is ``withheld``.

        ``ratio`` is the odds, rate or hazard ratio; a linear model has none.
        """
        numbers = LINEAR_COLUMNS + (RATIO_COLUMNS if self.data["ratio_name"] else ())
        dtypes = {"term": TEXT, **dict.fromkeys(numbers, "float64"), "withheld": TEXT}
        return frame(self.data["terms"], dtypes).set_index("term")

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

    def _title(self) -> str:
        return f"{self.data['family'].capitalize()} regression: {self.data['formula']}"

    def _remarks(self) -> list[str]:
        counts = [
            f"{self.data[unit]:,.0f} {unit}"
            for unit in ("records", "persons")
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
        return [" ".join(f"{sentence}." for sentence in sentences if sentence)]
