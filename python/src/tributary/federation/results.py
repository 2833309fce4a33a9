"""What all results of analyses have in common: privacy cost, plot, display in notebooks, and saving to files."""

from __future__ import annotations

import base64
import csv
import html
import json
import re
from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from statistics import NormalDist
from typing import TYPE_CHECKING, Any

from .._messages import with_arguments
from .._scenario import AnyPath
from ._tables import records_frame

if TYPE_CHECKING:
    import pandas

#: The beginning of a text that a spreadsheet would evaluate. It excludes negative numbers, even with an interval.
FORMULA = re.compile(r"\s*([=+@]|-(?![\d.,]*( \(([-\d.,% ]| to )*\))?$))")


@dataclass(frozen=True, repr=False)
class Figure:
    """A plot, which notebooks display."""

    #: A standalone SVG document.
    svg: str

    def __repr__(self) -> str:
        return "<SVG figure: save('figure.svg') writes it>"

    def _repr_svg_(self) -> str:
        return self.svg

    def save(self, path: AnyPath) -> Path:
        """Writes the figure into a file whose name ends in ``.svg``."""
        file = Path(path).expanduser()
        if file.suffix.lower() != ".svg":
            raise ValueError(
                f"{file.name}: figures are SVG, so the file's name must end in .svg"
            )
        file.write_text(self.svg, encoding="utf-8")
        return file


class Result(ABC):
    """The result of an analysis. It is plain data, and can be pickled."""

    def __init__(self, data: Mapping[str, Any]) -> None:
        #: The command's JSON output.
        self.data = dict(data)
        #: The privacy cost to each agency; ``None`` for a result without noise.
        self.epsilon: float | None = data.get("epsilon")
        self.delta: float | None = data.get("delta")
        #: The identifier for ``federation.job``; ``None`` for local files.
        self.job: str | None = data.get("job")
        #: The agencies whose rows the result covers.
        self.covered: list[str] = list(data.get("covered", data.get("agencies", [])))
        #: The other agencies that have the dataset, each with its ``agency`` and the ``reason``.
        self.left_out_agencies: list[dict[str, str]] = list(
            data.get("left_out_agencies", [])
        )
        #: The warnings about this result.
        self.warnings: list[str] = with_arguments(data.get("warnings", []))
        #: Notes on how to read this result.
        self.notes: list[str] = with_arguments(data.get("notes", []))
        #: The rows that were ``read``, ``used``, ``left_out`` and ``changed``; ``None`` if the rows were not checked.
        self.row_account: dict[str, Any] | None = data.get("row_account")
        #: The plot, if the analysis has one.
        self.figure = Figure(data["svg"]) if data.get("svg") else None

    @abstractmethod
    def summary(self) -> pandas.DataFrame:
        """The main table."""

    @abstractmethod
    def _title(self) -> str:
        """The line above the table."""

    def _remarks(self) -> list[str]:
        """The lines below the table that are specific to this type of analysis."""
        return []

    def __repr__(self) -> str:
        return "\n".join(
            [self._title(), self._shown().to_string(na_rep="-"), *self._footer()]
        )

    def _repr_html_(self) -> str:
        parts = [
            f"<p><b>{html.escape(self._title())}</b></p>",
            self._shown().to_html(na_rep="-"),
        ]
        parts += [f"<p>{html.escape(line)}</p>" for line in self._footer()]
        if self.figure:
            # As an image, the figure's styles cannot reach the notebook's page.
            source = base64.b64encode(self.figure.svg.encode()).decode()
            parts.append(
                f'<img alt="{html.escape(self._title())}" src="data:image/svg+xml;base64,{source}">'
            )
        return "\n".join(parts)

    def save(self, path: AnyPath) -> Path:
        """Writes the table (``.csv``), the figure (``.svg``), both (``.html``) or the full result (``.json``)."""
        file = Path(path).expanduser()
        suffix = file.suffix.lower()
        if suffix == ".csv":
            table = self.summary().reset_index()
            rows = [
                list(table.columns),
                *table.astype(object).where(table.notna(), None).to_numpy().tolist(),
            ]
            with file.open("w", encoding="utf-8", newline="") as stream:
                csv.writer(stream).writerows(map(_inert, row) for row in rows)
        elif suffix == ".svg":
            if self.figure is None:
                raise ValueError(
                    "this result has no figure: save it as .csv, .html or .json"
                )
            self.figure.save(file)
        elif suffix == ".html":
            head = f'<!doctype html>\n<html lang="en"><meta charset="utf-8"><title>{html.escape(self._title())}</title>\n'
            file.write_text(f"{head}{self._repr_html_()}\n</html>\n", encoding="utf-8")
        elif suffix == ".json":
            messages = {name: with_arguments(self.data[name]) for name in ("warnings", "notes") if name in self.data}
            file.write_text(
                json.dumps({**self.data, **messages}, indent=2, ensure_ascii=False) + "\n",
                encoding="utf-8",
            )
        else:
            raise ValueError(
                f"{file.name}: the name must end in .csv, .svg, .html or .json (or .md, for a result of table1)"
            )
        return file

    def _shown(self) -> pandas.DataFrame:
        """The table as it is displayed: without columns that are empty."""
        table = self.summary()
        return table.dropna(axis="columns", how="all") if len(table) else table

    def _footer(self) -> list[str]:
        cost = (
            "Exact, without noise"
            if self.epsilon is None
            else f"Epsilon {self.epsilon:.3g} at delta {self.delta:g}"
        )
        source = f"job {self.job}" if self.job else "local files"
        account = self.data.get("row_account")
        return [
            *self._remarks(),
            *([account["summary"]] if account else []),
            *self.data.get("notes", []),
            *(f"Warning: {warning}" for warning in self.warnings),
            f"{cost}; {source}.",
        ]


class Plan:
    """The privacy cost and expected precision of a call. Nothing was submitted."""

    def __init__(
        self,
        data: Mapping[str, Any],
        job_file: str | None = None,
    ) -> None:
        #: The command's JSON output.
        self.data = dict(data)
        #: The privacy cost to each agency; ``None`` without differential privacy.
        self.epsilon: float | None = data.get("epsilon")
        self.delta: float | None = data.get("delta")
        #: For a training job, the text of its job file.
        self.job_file = job_file

    @property
    def widths(self) -> pandas.DataFrame:
        """The expected half-widths of the intervals. The plan of a training job has none."""
        if "count_noise" in self.data:
            half_width = NormalDist().inv_cdf(0.975) * self.data["count_noise"]
            return records_frame([{"figure": "count", "noise_half_width": half_width}])
        table = records_frame(self.data.get("widths") or self.data.get("terms") or self.data.get("jobs") or [])
        # Text columns come before numeric columns.
        return table[
            sorted(table.columns, key=lambda name: table[name].dtype.kind in "if")
        ]

    def __repr__(self) -> str:
        return "\n".join(
            [
                *self._lines(),
                self.job_file or self.widths.to_string(index=False, na_rep="-"),
            ]
        )

    def _repr_html_(self) -> str:
        details = (
            f"<pre>{html.escape(self.job_file)}</pre>"
            if self.job_file
            else self.widths.to_html(index=False, na_rep="-")
        )
        return "\n".join(
            [*(f"<p>{html.escape(line)}</p>" for line in self._lines()), details]
        )

    def _lines(self) -> list[str]:
        cost = (
            "no differential privacy"
            if self.epsilon is None
            else f"epsilon {self.epsilon:.3g} at delta {self.delta:g}"
        )
        return [
            *self.data.get("releases", []),
            f"Cost to each agency: {cost}. Nothing was submitted.",
        ]


def _inert(cell: Any) -> Any:
    """A cell of a CSV file, with an apostrophe before a text that a spreadsheet would take for a formula."""
    return f"'{cell}" if isinstance(cell, str) and FORMULA.match(cell) else cell
