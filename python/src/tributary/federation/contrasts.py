"""Contrasts, joint tests and curves of a fitted regression. ``tributary contrast`` computes them, at no privacy cost."""

from __future__ import annotations

import json
import re
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._command import run
from ._tables import TEXT, frame
from .results import Result

if TYPE_CHECKING:
    import pandas

INTERVAL_COLUMNS = ("estimate", "std_error", "low", "high")
RATIO_COLUMNS = ("ratio", "ratio_low", "ratio_high")


class Curve(Result):
    """The effect of a numeric column along its values, relative to a reference value. ``figure`` is its plot."""

    @property
    def reference(self) -> float:
        """The value of the column at which the curve is 0, and its ratio is 1."""
        reference: float = self.data["curve"]["reference"]
        return reference

    @property
    def withheld(self) -> str | None:
        """Why the curve has no points, if it has none."""
        reason: str | None = self.data["curve"]["withheld"]
        return reason

    def summary(self) -> pandas.DataFrame:
        """A row for each value of the column: the estimate, its standard error, its 95 % interval, and the ratios."""
        curve = self.data["curve"]
        numbers = ("value", *INTERVAL_COLUMNS, *(RATIO_COLUMNS if self.data["ratio_name"] else ()))
        table = frame(curve["points"], dict.fromkeys(numbers, "float64"))
        return table.set_index("value").rename_axis(curve["column"])

    def _shown(self) -> pandas.DataFrame:
        return self.summary().iloc[::10]

    def _title(self) -> str:
        curve = self.data["curve"]
        held = "".join(f", at {column} = {value}" for column, value in curve["at"].items())
        name = self.data["ratio_name"] or "difference"
        return f"The {name} by {curve['column']}, relative to {self.reference:g}{held}"

    def _remarks(self) -> list[str]:
        return ["Every tenth point is shown. Intervals are pointwise 95 % confidence intervals."]


def compute(
    fit: Mapping[str, Any],
    contrasts: Sequence[str],
    at: Mapping[str, Any] | None,
    options: Mapping[str, Any],
) -> dict[str, Any]:
    """The JSON that ``tributary contrast`` prints for a fit."""
    settings = [f"{_quoted(column)}={_quoted(value)}" for column, value in (at or {}).items()]
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "fit.json"
        # The fit has issued its own warnings already.
        file.write_text(json.dumps({**fit, "warnings": []}), encoding="utf-8")
        output = run("contrast", {**options, "at": settings, "json": True}, [file, *contrasts])
    result: dict[str, Any] = output.json()
    return result


def contrasts_frame(result: Mapping[str, Any]) -> pandas.DataFrame:
    """A row for each contrast."""
    numbers = (*INTERVAL_COLUMNS, "p_value", *(RATIO_COLUMNS if result["ratio_name"] else ()))
    dtypes = {"contrast": TEXT, **dict.fromkeys(numbers, "float64"), "withheld": TEXT}
    return frame(result["contrasts"], dtypes).set_index("contrast")


def tests_frame(result: Mapping[str, Any]) -> pandas.DataFrame:
    """A row for each joint test."""
    dtypes = {
        "test": TEXT,
        "statistic": "float64",
        "degrees_of_freedom": "int64",
        "p_value": "float64",
        "withheld": TEXT,
    }
    return frame(result["tests"], dtypes).set_index("test")


def describe_spline(spline: Mapping[str, Any]) -> str:
    """The line about a spline below the table of a fit."""

    def outcome(test: Mapping[str, Any]) -> str:
        return "withheld" if test["withheld"] else f"p = {test['p_value']:.3g}"

    nonlinearity = f"; nonlinearity: {outcome(spline['nonlinearity'])}" if spline["nonlinearity"] else ""
    return f"Joint test of {spline['call']}: {outcome(spline['test'])}{nonlinearity}."


def _quoted(value: Any) -> str:
    text = str(value).lower() if isinstance(value, bool) else str(value)
    if re.fullmatch(r"[\w.+-]+", text):
        return text
    return f"'{text}'" if '"' in text else f'"{text}"'
