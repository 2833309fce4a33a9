"""The plots of a sweep: a metric against a setting, or against the training rounds."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from .._settings import SHORTCUTS
from .arguments import KEYS

if TYPE_CHECKING:
    import pandas
    from matplotlib.axes import Axes

    from ..sweep import Sweep

#: Characters in a line of a legend, beyond which it would run out of the picture.
LEGEND_WIDTH = 48
#: Epsilons that differ by this factor get a logarithmic axis.
MIN_LOGARITHMIC_RATIO = 16
#: The metrics that lie between 0 and 1.
SHARES = ("accuracy", "auc", "macro_f1")
#: The line style and the marker of each privacy unit.
STYLES = {"agency": ("-.", "s"), "person": (":", "^")}


def plot(sweep: Sweep, x: str, y: str | None, ax: Axes | None, epsilons: Sequence[float | None] | None, file: Any) -> Axes:
    """Implements ``Sweep.plot``."""
    table, runs = sweep.table, sweep.runs
    # The names of runs with one mean differ in the seed alone.
    rows = [name.removesuffix(f"-{seed}") for name, seed in zip(runs["name"], runs["seed"])]
    first = runs.assign(name=rows).drop_duplicates("name").reset_index(drop=True)
    y = y or next((name for name in ("explained", "squared_error", "accuracy", "loss") if name in table), "accuracy")
    if "privacy_unit" not in table:
        # Earlier releases wrote no such column.
        table = table.assign(privacy_unit=None)
    if epsilons is not None:
        table = table[table["target"].isin(epsilons) | (table["target"].isna() & (None in epsilons))]
    is_curve = x == "round" or (x == "rounds" and "rounds" not in table)
    # Tables have the settings of the usual sections without these.
    column = x if x in first else re.sub(r"^(training|privacy)\.", "", {**KEYS, **SHORTCUTS, "partition": "partition.by"}.get(x, x))
    if is_curve and y not in (metrics := sorted(set(sweep.curves["metric"]))):
        raise KeyError(f"there is no learning curve of {y}; there are curves of {', '.join(metrics) or 'no metric'}")
    for name, there in () if is_curve else ((column, dict.fromkeys([*first, *table])), (y, table)):
        if name not in there:
            raise KeyError(f"there is no column {name}; the columns are {', '.join(map(str, there))}")
    are_own_axes, ax = ax is None, ax or _new_axes()
    if is_curve:
        _plot_curves(ax, sweep.curves, table, y)
    else:
        places = first["target"].fillna(first["epsilon"]) if x == "epsilon" else (first if column in first else table)[column]
        _plot_means(ax, table.assign(place=places.where(first["what"] == "federated")), column, y)
    ax.set(xlabel="training round" if is_curve else column, ylabel=f"{y}, mean over {table['seeds'].max()} seeds")
    ax.legend(fontsize="small")
    if y in SHARES and are_own_axes:
        # An interval from few seeds can reach beyond the values that are possible.
        ax.set_ylim(max(ax.get_ylim()[0], 0), min(ax.get_ylim()[1], 1))
    if file is not None:
        figure: Any = ax.figure
        figure.savefig(file)
    return ax


def _new_axes() -> Axes:
    try:
        from matplotlib import pyplot
    except ImportError as missing:
        raise ImportError('plots need matplotlib: pip install "tributary-federated[notebook]"') from missing
    return pyplot.subplots()[1]


def _plot_curves(ax: Axes, curves: pandas.DataFrame, table: pandas.DataFrame, metric: str) -> None:
    ax.locator_params(axis="x", integer=True)
    for number, (row, result) in enumerate(table.iterrows()):
        line, colour = curves[(curves["row"] == row) & (curves["metric"] == metric)], f"C{number}"
        if len(line):
            style, _ = STYLES.get(result["privacy_unit"], ("-", "o"))
            ax.plot(line["round"], line["mean"], label=_wrap(line["label"].iloc[0]), color=colour, linestyle=style)
            ax.fill_between(line["round"], line["low"], line["high"], color=colour, alpha=0.12, linewidth=0)
        elif result["what"] != "federated" and metric in result:
            ax.axhline(result[metric], label=_wrap(result["label"]), color=colour, linestyle="--")


def _plot_means(ax: Axes, table: pandas.DataFrame, x: str, y: str) -> None:
    # The name of a line has the settings in which it differs from others, but for the one on the axis.
    setting = re.compile(rf", {re.escape(x)} (\[.*?\]|[^,]*)")
    names = [setting.sub("", label) for label in table["label"]]
    for at, (what, unit, epsilon) in enumerate(zip(table["what"], table["privacy_unit"], table["target"])):
        if what == "federated" and isinstance(unit, str):
            # The privacy unit says as much as these modes' names.
            names[at] = re.sub(r"^(none|record|person|silo)(?=,|$)", "federated", names[at])
            names[at] += ", no privacy" if unit == "none" else f", {unit}-level privacy"
        # Without privacy, epsilon is not a number.
        names[at] += f", epsilon {epsilon:g}" if x != "epsilon" and epsilon > 0 else ""
    for number, (name, line) in enumerate(table.assign(line=[*map(_wrap, names)]).groupby("line", sort=False)):
        line, colour = line.sort_values("place"), f"C{number}"
        if line["place"].isna().all():
            ax.axhline(line[y].mean(), label=name, color=colour, linestyle="--")
        else:
            style, marker = STYLES.get(line["privacy_unit"].iloc[0], ("-", "o"))
            around = [line[y] - line[f"{y}_low"], line[f"{y}_high"] - line[y]]
            ax.errorbar(line["place"], line[y], around, label=name, color=colour, linestyle=style, marker=marker, capsize=3)
    places = table["place"].dropna()
    if x == "epsilon" and len(places) and places.max() >= MIN_LOGARITHMIC_RATIO * places.min():
        ax.set_xscale("log")
        ax.set_xticks(sorted(set(places)), [f"{place:.3g}" for place in sorted(set(places))])
        ax.minorticks_off()


def _wrap(name: str) -> str:
    """Returns a legend's entry. Matplotlib would hide a name that starts with ``_``, and read one with ``$`` as a formula."""
    text = textwrap.fill(name, LEGEND_WIDTH, break_on_hyphens=False).replace("$", r"\$")
    return f" {text}" if text.startswith("_") else text
