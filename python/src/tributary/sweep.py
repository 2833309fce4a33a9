"""Sweeps, which run simulations over a grid of settings and seeds, and their results."""

from __future__ import annotations

import hashlib
import json
import re
import textwrap
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Iterable, Mapping, Optional, Sequence, Union

from . import _scenario
from ._program import SimulationError, call
from ._progress import display
from ._scenario import AnyPath, Scenario
from .results import check_pandas

if TYPE_CHECKING:
    import pandas
    from matplotlib.axes import Axes

#: A line for each run, in the second with its learning curve; and the means over the seeds.
RUNS, CURVES, MEANS = "results.csv", "results.jsonl", "means.csv"
#: Characters in a line of a legend.
WORDS = 48
#: What a run is measured by, as against its settings.
FIGURES = ("accuracy", "auc", "bits", "explained", "squared_error", "loss", "backdoor_success", "epsilon", "seconds")


def sweep(
    scenario: Scenario,
    out: Optional[AnyPath] = None,
    seeds: Union[int, Iterable[int], None] = None,
    jobs: int = 1,
    vary: Union[Mapping[str, Any], Sequence[Mapping[str, Any]], None] = None,
    *,
    progress: bool = True,
    **more: Any,
) -> Sweep:
    """Runs every combination of the values that ``vary`` lists, each with several seeds.

    >>> tributary.sweep("scenario.toml", "results", seeds=10, vary={"epsilon": [0.5, 1, 2, 4]})

    Args:
        scenario: As for ``simulate``. It may define the grid itself, in ``[[vary]]``.
        out: Results folder. Finished runs are kept there, and the same call resumes an interrupted sweep. The default
            is a temporary folder, which is removed when Python exits.
        seeds: The number of runs of each combination, or a list of their seeds; 3 runs unless the scenario says
            otherwise.
        jobs: The number of concurrent runs.
        vary: Settings with a value or a list of them, such as ``{"mode": "record", "training.rounds": 40}``; or several
            such dictionaries, whose combinations are concatenated. This overrides the scenario's own lists.
        progress: Whether to show progress.
        more: Further options of ``tributary sweep``, such as ``quick=True``.

    Combinations that no federation can train, such as an epsilon that cannot be reached, are reported before the first
    run and skipped.

    Raises:
        SimulationError: If the simulator fails. If only some runs failed, the others are in ``Sweep(error.folder)``.
    """
    folder = _scenario.folder(out)
    own: dict[str, Any] = {}
    if isinstance(seeds, Iterable):
        own["seeds"], seeds = list(seeds), None
    if vary is not None:
        own["vary"] = [vary] if isinstance(vary, Mapping) else vary
    if isinstance(scenario, Mapping):
        scenario = {**scenario, **own}
    file = _scenario.file(scenario, folder)
    if own and not isinstance(scenario, Mapping):
        written = folder / _scenario.GIVEN / "sweep.toml"
        if written.exists() and file.exists() and written.samefile(file):
            raise ValueError(f"{file} would be replaced: choose another folder for the results")
        file = _scenario.write(written, {"scenario": file.absolute(), **own})
    earlier_table = _file_version(folder / RUNS)
    try:
        with _scenario.left_to_the_next(folder):
            call("sweep", file, folder, {"seeds": seeds, "jobs": jobs, **more}, display(progress))
    except SimulationError as error:
        # The program writes the table of the other runs before it reports those that failed.
        if _file_version(folder / RUNS) not in (None, earlier_table):
            others = f"{error}\nthe successful runs are in tributary.Sweep({str(folder)!r})"
            raise SimulationError(others, error.code, folder, error.error_code) from None
        raise
    except BaseException:
        _forget_runs(folder)
        raise
    return Sweep(folder)


def _file_version(file: Path) -> Optional[tuple[int, int]]:
    """A value that changes whenever the file is written; ``None`` if there is no such file."""
    if not file.is_file():
        return None
    status = file.stat()
    return status.st_ino, status.st_mtime_ns


def _forget_runs(folder: Path) -> None:
    """Removes the table of runs after an interruption: it may lack some, or be that of an earlier sweep.

    The next sweep makes it again from the runs that are kept. A file that the program has not listed is somebody's own.
    """
    table, listed = folder / RUNS, folder / ".simulate" / "sweep"
    if table.is_file() and listed.is_file():
        line = f"{hashlib.sha256(table.read_bytes()).hexdigest()}  {RUNS}"
        if line in listed.read_text(encoding="utf-8").splitlines():
            table.unlink()


class Sweep:
    """The results folder of a sweep."""

    def __init__(self, folder: AnyPath) -> None:
        self.folder = Path(folder)
        if not (self.folder / RUNS).is_file():
            raise FileNotFoundError(f"{self.folder} has no {RUNS}, which `tributary sweep` writes at its end")

    def __repr__(self) -> str:
        return f"Sweep({str(self.folder)!r})"

    @cached_property
    def runs(self) -> pandas.DataFrame:
        """A data frame with one row for each run.

        ``what`` is ``federated`` or the name of a baseline, ``mode`` the privacy mode or algorithm, ``target`` the
        requested epsilon, and ``epsilon`` the privacy cost of the planned rounds and noise.

        ``run`` is the run's number in ``rounds.parquet``, and ``name`` is the name of its file in the folder ``cells``.
        """
        return self._read(RUNS)

    @cached_property
    def table(self) -> pandas.DataFrame:
        """One row for each combination, which ``label`` names in a few words; other columns are those of ``runs``.

        Each metric is a mean over the seeds, with its 95 % interval in the columns that end in ``_low`` and ``_high``.
        """
        return self._read(MEANS)

    def plot(self, x: str = "epsilon", y: Optional[str] = None, ax: Optional[Axes] = None) -> Axes:
        """Plots a metric of ``table``, with its intervals, against a setting. Needs matplotlib.

        Name the setting as in ``vary``. The default metric is R squared or the explained deviance for a numeric or count
        label, the squared error for other regressions, a network's own loss, and otherwise the accuracy.
        A result without the setting, such as a model without privacy, is drawn as a horizontal line.
        """
        table, runs = self.table, self.runs
        # The names of runs with one mean differ in the seed alone.
        rows = [name.removesuffix(f"-{seed}") for name, seed in zip(runs["name"], runs["seed"])]
        first = runs.assign(name=rows).drop_duplicates("name").reset_index(drop=True)
        y = y or next((name for name in ("explained", "squared_error", "loss") if name in table), "accuracy")
        # Tables have the settings of the usual sections without these.
        x = x if x in first else re.sub(r"^(training|privacy)\.", "", x)
        for name, there in ((x, first), (y, table)):
            if name not in there:
                raise KeyError(f"there is no column {name}; the columns are {', '.join(map(str, there))}")
        if ax is None:
            try:
                from matplotlib import pyplot
            except ImportError as missing:
                raise ImportError('plots need matplotlib: pip install "tributary-federated[notebook]"') from missing

            ax = pyplot.subplots()[1]
        places = first["target"].fillna(first["epsilon"]) if x == "epsilon" else first[x]
        table = table.assign(place=places.where(first["what"] == "federated"))
        # The name of a line has the settings in which it differs from others, but for epsilon.
        setting = re.compile(rf", {re.escape(x)} (\[.*?\]|[^,]*)")
        names = table["label"].map(lambda name: setting.sub("", name))
        if x != "epsilon":
            # Without privacy it is not a number.
            names += table["target"].map(lambda epsilon: f", epsilon {epsilon:g}" if epsilon == epsilon else "")
        # What has many settings has a long name, and the legend would run out of the picture.
        names = names.map(lambda name: textwrap.fill(name, WORDS, break_on_hyphens=False))
        for number, (name, line) in enumerate(table.groupby(names, sort=False)):
            line, colour = line.sort_values("place"), f"C{number}"
            if line["place"].isna().all():
                ax.axhline(line[y].mean(), label=name, color=colour, linestyle="--")
            else:
                around = [line[y] - line[f"{y}_low"], line[f"{y}_high"] - line[y]]
                ax.errorbar(line["place"], line[y], around, label=name, color=colour, marker="o", capsize=3)
        ax.set(xlabel=x, ylabel=f"{y}, mean over {table['seeds'].max()} seeds")
        ax.legend()
        return ax

    def to_mlflow(self, experiment: Optional[str] = None) -> None:
        """Logs each run's settings, metrics and learning curve to MLflow. Needs mlflow.

        ``experiment`` is created if it does not exist. The default is MLflow's active experiment.
        """
        import mlflow

        identifier = None
        if experiment is not None:
            found = mlflow.get_experiment_by_name(experiment)
            identifier = found.experiment_id if found else mlflow.create_experiment(experiment)
        lines = (self.folder / CURVES).read_text(encoding="utf-8").splitlines()
        for run, line in zip(self.runs.to_dict("records"), lines):
            known = {str(name): value for name, value in run.items() if value == value}  # What is missing is NaN.
            figures = {name: known.pop(name) for name in FIGURES if name in known}
            with mlflow.start_run(experiment_id=identifier, run_name=run["name"], nested=True):
                mlflow.log_params(known)
                mlflow.log_metrics(figures)
                for round_, quality in json.loads(line).get("curve", []):
                    mlflow.log_metric("learning_curve", quality, step=round_)

    def _read(self, name: str) -> pandas.DataFrame:
        check_pandas()
        import pandas

        # An agency or a class may be called "NA".
        return pandas.read_csv(self.folder / name, keep_default_na=False, na_values=[""])
