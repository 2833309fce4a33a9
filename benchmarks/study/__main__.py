"""Prints the study's figures from R, from Tributary without noise, and from a run of the notebook.

    python examples/notebooks/nafld.py tables
    python -m benchmarks.study tables --paper paper --repeats 20

``--paper`` is the folder that the notebook wrote. ``--repeats`` also runs its analyses on the local tables with as many
seeds, and gives how often each figure is shown, its median, and how often its interval contains R's. The script needs the
package tributary, and ``Rscript`` with the packages survival and sandwich.
"""

from __future__ import annotations

import argparse
import io
import json
import math
import subprocess
import warnings
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import pandas
import tributary
from tributary.federation import Rates, Regression, Subgroups, Survival, Table1

NOTEBOOK = Path(__file__).resolve().parents[2] / "examples/notebooks/federation.ipynb"
RESULT_CLASSES: dict[str, Callable[[Any], object]] = {
    "table1": Table1,
    "rates": Rates,
    "curves": Survival,
    "adjusted": Regression,
    "subgroups": Subgroups,
}


class Figure(NamedTuple):
    """An estimate with its 95 % interval. What is withheld or absent is NaN."""

    estimate: float
    low: float
    high: float

    def __str__(self) -> str:
        def number(value: float) -> str:
            return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.{1 if abs(value) >= 10 else 2}f}"

        estimate = "withheld" if math.isnan(self.estimate) else number(self.estimate)
        return estimate if math.isnan(self.low) else f"{estimate} ({number(self.low)} to {number(self.high)})"


def read_steps() -> list[Callable[..., Any]]:
    """The notebook's analyses, each a function of a federation."""
    cells = json.loads(NOTEBOOK.read_text(encoding="utf-8"))["cells"]
    names: dict[str, Any] = {}
    exec("".join(next(cell for cell in cells if cell["id"] == "steps")["source"]), names)  # noqa: S102
    return list(names["STEPS"])


def read_paper(folder: Path) -> dict[str, Any]:
    results = {name: kind(json.loads((folder / f"{name}.json").read_text())) for name, kind in RESULT_CLASSES.items()}
    return {"flow": pandas.read_csv(folder / "flow.csv"), **results}


def pooled_figures(tables: Path) -> dict[str, Figure]:
    script = Path(__file__).with_name("pooled.R")
    output = subprocess.run(["Rscript", str(script), str(tables)], stdout=subprocess.PIPE, text=True, check=True).stdout
    return {name: Figure(*numbers) for name, *numbers in pandas.read_csv(io.StringIO(output)).itertuples(index=False)}


def figures_of(results: Mapping[str, Any]) -> dict[str, Figure]:
    """The figures of the notebook's results, under the names that ``pooled.R`` gives them."""
    figures = {}

    def add(name: str, row: Mapping[str, float], field: str, prefix: str | None = None) -> None:
        ends = (f"{field}_" if prefix is None else prefix) + "{}"
        figures[name] = Figure(row[field], *(row.get(ends.format(end), math.nan) for end in ("low", "high")))

    for row in results["flow"].to_dict("records"):
        for count in ("persons", "deaths"):
            add(f"{count}, {row['cohort']}", row, count)
    for row in results["table1"].statistics.query("level == 'female'").to_dict("records"):
        add(f"percent female, {row['group']}", row, "percent", "")
    for row in results["table1"].quartiles.to_dict("records"):
        for quartile in ("q1", "median", "q3"):
            add(f"{quartile} of {row['column']}, {row['group']}", row, quartile)
    for row in results["curves"].curves.query("time == 10").to_dict("records"):
        dead = (100 * (1 - row[field]) for field in ("survival", "high", "low"))
        figures[f"percent dead at 10 years, {row['group']}"] = Figure(*dead)
    for group, row in results["rates"].summary().iterrows():
        add(f"rate, {group}", row, "rate", "")
    for group, row in results["subgroups"].summary("nafld=yes").iterrows():
        add(f"hazard ratio of NAFLD, {group}", row, "ratio")
    for name, term in (("NAFLD", "nafld=yes"), ("male", "sex=male")):
        add(f"adjusted hazard ratio, {name}", results["adjusted"].summary().loc[term], "ratio")
    add("adjusted hazard ratio, age 70 against 50", results["adjusted"].contrast("age=70 vs age=50").iloc[0], "ratio")
    return figures


class Seeded:
    """Local tables whose analyses draw their noise from a seed."""

    def __init__(self, federation: tributary.federation.Federation, seed: int) -> None:
        self.federation, self.seed = federation, seed

    def __getattr__(self, method: str) -> Callable[..., Any]:
        return lambda *arguments, **options: getattr(self.federation, method)(*arguments, **options, seed=self.seed)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tables", type=Path)
    parser.add_argument("--paper", type=Path)
    parser.add_argument("--repeats", type=int, default=0)
    options = parser.parse_args()
    warnings.simplefilter("ignore", tributary.TributaryWarning)
    local, steps = tributary.local(options.tables, progress=False), read_steps()
    pooled = pooled_figures(options.tables)
    columns = {"R": pooled, "no noise": figures_of({step.__name__: step(local, epsilon=None) for step in steps})}
    if options.paper:
        columns["notebook"] = figures_of(read_paper(options.paper))
    runs = [
        figures_of({step.__name__: step(Seeded(local, len(steps) * run + index)) for index, step in enumerate(steps)})
        for run in range(options.repeats)
    ]
    headings = ["figure", *columns, *(["shown", "median", "contains R"] if runs else [])]
    print("|", " | ".join(headings), "|\n|" + "---|" * len(headings))
    for name, truth in pooled.items():
        cells = [name, *(str(column.get(name, "withheld")) for column in columns.values())]
        if runs:
            shown = [run[name] for run in runs if name in run and not math.isnan(run[name].estimate)]
            hits = sum(figure.low <= truth.estimate <= figure.high for figure in shown)
            median = pandas.Series([figure.estimate for figure in shown], dtype=float).median()
            cells += [f"{len(shown)} of {len(runs)}", str(Figure(median, math.nan, math.nan)), str(hits)]
        print("|", " | ".join(cells), "|")
    differences = {name: abs(columns["no noise"][name].estimate / truth.estimate - 1) for name, truth in pooled.items()}
    for kind in ("q1", "median", "q3", "rate", "percent dead", "hazard", "adjusted"):
        largest = max(difference for name, difference in differences.items() if name.startswith(kind))
        print(f"largest relative difference from R without noise, {kind}: {largest:.1e}")


if __name__ == "__main__":
    main()
