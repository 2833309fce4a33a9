"""The results of ``survival``, ``rates`` and ``table1``. A value that is withheld as unreliable is NaN."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from .._scenario import AnyPath
from ._tables import TEXT, frame
from .results import Result

if TYPE_CHECKING:
    import pandas


def _numbers(*names: str) -> dict[str, str]:
    return dict.fromkeys(names, "float64")


class Survival(Result):
    """Kaplan-Meier curves by group."""

    def summary(self) -> pandas.DataFrame:
        """A row for each group: its size, number of events, and median survival time with a 95 % interval."""
        rows = []
        for curve in self.data["curves"]:
            median = curve.get("median") or {}
            bounds = {
                "median_low": median.get("low"),
                "median_high": median.get("high"),
            }
            rows.append({**curve, "median": median.get("estimate"), **bounds})
        dtypes = {
            "group": TEXT,
            **_numbers("n", "events", "median", "median_low", "median_high"),
            "withheld": TEXT,
        }
        return frame(rows, dtypes).set_index("group")

    @property
    def curves(self) -> pandas.DataFrame:
        """A row for each group and time, with the estimate ``survival`` and its pointwise 95 % interval."""
        rows = (
            {"group": curve["group"], **point}
            for curve in self.data["curves"]
            for point in curve["points"]
        )
        numbers = _numbers(
            "time",
            "at_risk",
            "events",
            "censored",
            "survival",
            "std_error",
            "low",
            "high",
        )
        return frame(rows, {"group": TEXT, **numbers})

    @property
    def log_rank(self) -> dict[str, float] | None:
        """The ``statistic``, ``degrees_of_freedom`` and ``p_value`` of the log-rank test; ``None`` for one group."""
        test: dict[str, float] | None = self.data["log_rank"]
        return test

    def _title(self) -> str:
        return f"Kaplan-Meier estimate: {self.data['formula']}"

    def _remarks(self) -> list[str]:
        if not (test := self.log_rank):
            return []
        statistic = f"chi-square {test['statistic']:.2f} with {test['degrees_of_freedom']} degrees of freedom"
        return [f"Log-rank test: {statistic}, p = {test['p_value']:.2g}."]


class Rates(Result):
    """Events per person-time by group."""

    def summary(self) -> pandas.DataFrame:
        """A row for each group: its ``events``, its person-``time``, and its ``rate`` with a 95 % interval."""
        numbers = _numbers("events", "time", "rate", "std_error", "low", "high")
        dtypes = {"group": TEXT, **numbers, "withheld": TEXT}
        return frame(self.data["rates"], dtypes).set_index("group")

    def _title(self) -> str:
        return f"Rates {self.data['label']}: {self.data['formula']}"


class Table1(Result):
    """The characteristics of a population by group."""

    def summary(self) -> pandas.DataFrame:
        """The table as it is printed in a paper: its cells are strings. ``statistics`` has the numbers."""
        import pandas

        header, *rows = self.data["table"]
        index = pandas.Index(
            [row[0] for row in rows], name=header[0] or "characteristic"
        )
        return pandas.DataFrame(
            [row[1:] for row in rows], index=index, columns=header[1:]
        )

    @property
    def groups(self) -> pandas.DataFrame:
        """The size ``n`` of each group."""
        return frame(self.data["groups"], {"group": TEXT, "n": "float64"})

    @property
    def statistics(self) -> pandas.DataFrame:
        """A row for each column, level and group. The interval is that of the mean, or of a level's percentage."""
        numbers = _numbers("count", "percent", "mean", "sd", "low", "high", "missing")
        return frame(
            self.data["rows"],
            {"column": TEXT, "level": TEXT, "group": TEXT, **numbers, "withheld": TEXT},
        )

    @property
    def quartiles(self) -> pandas.DataFrame:
        """A row for each column of ``median=`` and each group, with ``q1``, ``median`` and ``q3``.

        The columns that end in ``_low`` and ``_high`` bound their 95 % intervals.
        """
        fields = {
            name + suffix: (name, field)
            for name in ("q1", "median", "q3")
            for suffix, field in (("", "estimate"), ("_low", "low"), ("_high", "high"))
        }
        rows = (
            {**row, **{key: (row[name] or {}).get(field) for key, (name, field) in fields.items()}}
            for row in self.data.get("quartiles", [])
        )
        return frame(rows, {"column": TEXT, "group": TEXT, **_numbers(*fields), "withheld": TEXT})

    @property
    def differences(self) -> pandas.DataFrame:
        """The standardised mean difference ``smd`` of each column between each group and the reference group."""
        names = {"column": TEXT, "group": TEXT, "reference": TEXT}
        return frame(
            self.data["differences"],
            {**names, **_numbers("smd", "low", "high"), "withheld": TEXT},
        )

    @property
    def balance(self) -> pandas.DataFrame:
        """With ``overlap=``, each column's standardised difference ``smd_unweighted`` beside the weighted ``smd``."""
        if "balance" not in self.data:
            raise AttributeError("this table has no weights to compare: pass overlap= to table1")
        names = {"column": TEXT, "group": TEXT, "reference": TEXT}
        numbers = _numbers("smd_unweighted", "low_unweighted", "high_unweighted", "smd", "low", "high")
        return frame(self.data["balance"], {**names, **numbers})

    def save(self, path: AnyPath) -> Path:
        """Writes the table as ``.csv``, ``.html``, ``.md`` or ``.json``, by the file's extension."""
        file = Path(path).expanduser()
        if file.suffix.lower() != ".md":
            return super().save(file)
        file.write_text(self.data["markdown"], encoding="utf-8")
        return file

    def _title(self) -> str:
        return "Table 1" + (
            f" by {', '.join(self.data['by'])}" if self.data["by"] else ""
        )
