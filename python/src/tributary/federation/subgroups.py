"""The result of ``regress(..., by=...)``: one regression for each subgroup."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._tables import TEXT, frame
from .contrasts import RATIO_COLUMNS
from .regression import LINEAR_COLUMNS, Regression
from .results import Result

if TYPE_CHECKING:
    import pandas

#: The fields of the whole result that do not describe a single subgroup.
NOT_INHERITED = ("groups", "heterogeneity", "by", "term", "svg", "row_account")


class Subgroups(Result):
    """A regression in each of several subgroups. ``figure`` is the forest plot of one term."""

    def summary(self, term: str | None = None) -> pandas.DataFrame:
        """A row for each subgroup, with the estimate of ``term``, by default that of the forest plot.

        The columns are the subgroup's counts and those of ``Regression.summary``. For a subgroup without a fit,
        ``withheld`` gives the reason.
        """
        name = term or self.data["term"]
        fitted = next(group for group in self.data["groups"] if not group["error"])
        names = [row["term"] for row in fitted["terms"]]
        if name not in names:
            raise KeyError(f"the model has no term {name!r}; its terms are: {', '.join(names)}")
        rows = [
            {**group, "withheld": group["error"]}
            if group["error"]
            else {**group, **group["terms"][names.index(name)]}
            for group in self.data["groups"]
        ]
        counts = [unit for unit in ("records", "persons", "events") if fitted.get(unit) is not None]
        numbers = LINEAR_COLUMNS + (RATIO_COLUMNS if self.data["ratio_name"] else ())
        dtypes = {
            "group": TEXT,
            **dict.fromkeys(counts, "Int64"),
            **dict.fromkeys(numbers, "float64"),
            "withheld": TEXT,
        }
        return frame(rows, dtypes).set_index("group")

    @property
    def groups(self) -> dict[str, Regression]:
        """The regression of each subgroup that has a fit, by the subgroup's level, such as ``"female"``."""
        shared = {key: value for key, value in self.data.items() if key not in NOT_INHERITED}
        return {
            group["group"]: Regression({**shared, **group})
            for group in self.data["groups"]
            if not group["error"]
        }

    @property
    def heterogeneity(self) -> pandas.DataFrame:
        """Wald tests that a coefficient, or all coefficients of a variable, are the same in all subgroups."""
        dtypes = {
            "term": TEXT,
            "groups": "int64",
            "statistic": "float64",
            "degrees_of_freedom": "int64",
            "p_value": "float64",
            "p_value_if_independent": "float64",
        }
        return frame(self.data["heterogeneity"], dtypes).set_index("term")

    def _title(self) -> str:
        model = f"{self.data['family'].capitalize()} regression: {self.data['formula']}"
        return f"{model}, by {' and '.join(self.data['by'])}: {self.data['term']}"

    def _remarks(self) -> list[str]:
        sentences = ["Intervals are 95 % confidence intervals."]
        if self.data["ratio_name"]:
            sentences.append(f"Ratios are {self.data['ratio_name']}s.")
        sentences += [
            f"The p-value for heterogeneity is {test['p_value']:.3g}."
            for test in self.data["heterogeneity"]
            if test["term"] == self.data["term"] and test["p_value"] is not None
        ]
        return [" ".join(sentences)]
