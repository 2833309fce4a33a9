"""The tables and the chart of ``narratives.py``."""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy
from matplotlib.figure import Figure
from matplotlib.ticker import NullFormatter, ScalarFormatter
from numpy.typing import ArrayLike, NDArray

from narrative_study.models import AGENCIES, Consortium

#: Each model's label, colour and marker. Each site has its own model of the first two kinds.
MODELS = {
    "alone": ("each agency alone", "tab:orange", "s"),
    "adapted": ("shared, then adapted", "tab:green", "^"),
    "shared": ("shared, epsilon 8", "tab:blue", "o"),
    "pooled": ("pooled, no noise", "tab:grey", "+"),
}
LOCAL = ("alone", "adapted")
COLUMNS = ("base", "alone", "shared", "adapted", "pooled")


def read_scores(consortium: Consortium, model: str, site: str | None = None) -> NDArray[numpy.float64]:
    """Returns the nats, tokens and right tokens in the test texts of one site, or of all."""
    if site is None:
        return _add_rows([read_scores(consortium, model, each) for each in consortium.count_sites()])
    scores = numpy.array(json.loads((consortium.folder / (f"{model}-{site}.json" if model in LOCAL else f"{model}.json")).read_bytes()))
    return _add_rows(scores if model in LOCAL else scores[(consortium.texts("test")["site"] == site).to_numpy()])


def perplexity(consortium: Consortium, model: str, site: str | None = None) -> float:
    nats, tokens, _ = read_scores(consortium, model, site)
    return math.exp(nats / tokens)


def ratio(consortium: Consortium, model: str, other: str, site: str | None = None) -> float:
    return perplexity(consortium, model, site) / perplexity(consortium, other, site)


def estimate_worth(consortium: Consortium, consortia: Sequence[Consortium]) -> float:
    """Returns the texts with which training without noise equals the shared model, by a power law through the equal agencies' results."""
    equal = [each for each in consortia if each.name == consortium.name and not each.has_real_sites]
    sizes = [size for each in equal for size in (each.size / AGENCIES, each.size)]
    ratios = [ratio(each, model, "base") for each in equal for model in ("alone", "pooled")]
    slope, intercept = numpy.polyfit(numpy.log(ratios), numpy.log(sizes), 1)
    return math.exp(intercept + slope * math.log(ratio(consortium, "shared", "base")))


def print_overview(consortia: Sequence[Consortium]) -> None:
    rows = []
    for each in consortia:
        sites = each.count_sites()
        wins = [f"{sum(ratio(each, model, 'alone', site) < 1 for site in sites)} of {len(sites)}" for model in ("shared", "adapted")]
        rows.append([_describe(each), *(_format_scores(each, model) for model in COLUMNS), f"{estimate_worth(each, consortia):,.0f}", *wins])
    _print_table(["corpus, texts", *COLUMNS, "worth in texts", "sites where shared beats alone", "where adapted does"], rows)


def print_gaps(consortia: Sequence[Consortium]) -> None:
    rows = [
        [Path(each.base).name, _describe(each), *(_format_scores(each, model) for model in ("base", "shared", "curator")), f"{ratio(each, 'shared', 'curator'):.3f}"]
        for each in consortia
    ]
    _print_table(["base model", "corpus, texts", "base", "shared", "curator", "shared ÷ curator"], rows)


def print_causes(consortium: Consortium, causes: Mapping[str, Any]) -> None:
    """``causes`` has the test scores of a curator after each further disadvantage."""
    totals = {cause: _add_rows(scores) for cause, scores in causes.items()}
    found = {cause: math.exp(nats / tokens) for cause, (nats, tokens, _) in totals.items()}
    found["the job itself"] = perplexity(consortium, "shared")
    earlier = [None, *found.values()]
    rows = [[cause, f"{value:.1f}", f"{value / before - 1:+.1%}" if before else ""] for (cause, value), before in zip(found.items(), earlier)]
    _print_table([_describe(consortium), "perplexity", "change"], rows)


def print_sites(consortium: Consortium) -> None:
    rows = [
        [site, f"{count:,} / {len(consortium.texts('test', site)):,}", *(_format_scores(consortium, model, site) for model in COLUMNS)]
        for site, count in consortium.count_sites().items()
    ]
    _print_table([f"site of {_describe(consortium)}", "training / test texts", *COLUMNS], rows)


def draw(consortia: Sequence[Consortium], file: Path) -> None:
    """Draws a column for each corpus: all sites together against the consortium's size, and each real site against its own."""
    names = list(dict.fromkeys(each.name for each in consortia))
    figure = Figure(figsize=(4.6 * len(names), 7), layout="constrained")
    grid = figure.subplots(2, len(names), squeeze=False, sharey=True)
    for name, by_size, by_site in zip(names, *grid):
        own = [each for each in consortia if each.name == name]
        sizes, sites = [len(each.texts("train")) for each in own], own[-1].count_sites()
        for model, (label, colour, marker) in MODELS.items():
            by_size.plot(sizes, [ratio(each, model, "base") for each in own], marker=marker, color=colour, label=label)
            by_site.scatter(list(sites.values()), [ratio(own[-1], model, "base", site) for site in sites], 18, colour, marker)
        by_size.set(title=f"{name.upper()}: five equal agencies, then {len(sites)} real sites", xlabel="training texts of all agencies")
        by_site.set(title=f"{name.upper()}: each real site", xlabel="training texts of the site")
        for axes, ticks in ((by_size, sizes), (by_site, [50, 100, 200, 500, 1000])):
            axes.set(xscale="log", xticks=ticks)
            axes.xaxis.set(major_formatter=ScalarFormatter(), minor_formatter=NullFormatter())
            axes.grid(alpha=0.3)
    for axes in grid[:, 0]:
        axes.set(ylabel="perplexity ÷ the base's (lower is better)", ylim=(0, None))
    grid[0, 0].legend(loc="lower left", fontsize="small")
    figure.savefig(file, metadata={"Date": None})


def _add_rows(rows: ArrayLike) -> NDArray[numpy.float64]:
    return numpy.asarray(numpy.sum(rows, axis=0), numpy.float64)


def _describe(consortium: Consortium) -> str:
    return f"{consortium.name.upper()}, {len(consortium.texts('train')):,}"


def _format_scores(consortium: Consortium, model: str, site: str | None = None) -> str:
    nats, tokens, right = read_scores(consortium, model, site)
    return f"{math.exp(nats / tokens):.1f} / {100 * right / tokens:.0f}"


def _print_table(header: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    print(f"\n| {' | '.join(header)} |\n{'|---' * len(header)}|")
    print("\n".join(f"| {' | '.join(row)} |" for row in rows), flush=True)
