"""Sweeps, which run simulations over a grid of settings and seeds, and their results."""

from __future__ import annotations

import hashlib
import inspect
import json
import numbers
import os
import tomllib
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Iterable, Mapping, Optional, Sequence, Union

from . import _scenario
from ._draft import Draft
from ._experiment import plots
from ._experiment.grid import Grid
from ._experiment.server import OwnCode, serve
from ._experiment.strategy import list_callbacks
from ._messages import warn
from ._names import with_own_names
from ._program import SimulationError, call
from ._progress import display
from ._scenario import AnyPath
from ._simulated_module import Simulation
from .fitting import fit
from .results import check_pandas

if TYPE_CHECKING:
    import pandas
    from matplotlib.axes import Axes

    from ._experiment.module.local import LocalModule

#: A line for each run, in the second with its learning curve; and the means over the seeds.
RUNS, CURVES, MEANS = "results.csv", "results.jsonl", "means.csv"
#: The mean learning curves.
MEAN_CURVES = "curves.csv"
#: Each agency's mean scores.
AGENCY_SCORES = "agencies.csv"
#: The number of seeds, unless the call or its scenario states another.
DEFAULT_SEEDS = 3
#: The most seeds that the program accepts.
MAX_SEEDS = 10_000
#: The delta of a job that states none.
DEFAULT_DELTA = 1e-6
#: The arguments that are top-level keys of a sweep file.
FILE_KEYS = ("compare", "curve", "sites", "same_start")
#: The points of a learning curve in a sweep of a table.
CURVE_POINTS = 50
#: What a run is measured by, as against its settings.
FIGURES = ("accuracy", "auc", "bits", "explained", "squared_error", "loss", "backdoor_success", "epsilon", "seconds")


def sweep(
    scenario: Any = None,
    out: Optional[AnyPath] = None,
    seeds: Union[int, Iterable[int], None] = None,
    jobs: int = 1,
    vary: Union[Mapping[str, Any], Sequence[Mapping[str, Any]], None] = None,
    *,
    progress: bool = True,
    **more: Any,
) -> Sweep:
    """Trains a model for every combination of the listed values, each with several seeds.

    >>> tributary.sweep(table=x, target=y, agencies=20, algorithm=["fedavg", "fedprox"], epsilon=None)
    >>> tributary.sweep("scenario.toml", "results", seeds=10, vary={"epsilon": [0.5, 1, 2, 4]})

    Args:
        scenario: As for ``simulate``. It may define the grid itself, in ``[[vary]]``. Leave it out to sweep a ``table``
            with the arguments of ``fit``.
        out: Results folder. Finished runs are kept there, and the same call resumes an interrupted sweep. The default
            is a temporary folder, which is removed when Python exits.
        seeds: The number of runs of each combination, or a list of their seeds; 3 runs unless the scenario says
            otherwise.
        jobs: The number of concurrent runs.
        vary: Settings with a value or a list of them, such as ``{"mode": "record", "training.rounds": 40}``; or several
            such dictionaries, whose combinations are concatenated. This overrides the scenario's own lists. The keys may also be
            the arguments of ``fit`` that can vary.
        progress: Whether to show progress.
        more: The arguments of ``fit``, such as ``table``, ``target``, ``model``, ``test`` and ``callbacks``. A list of values
            varies ``epsilon`` (with ``None`` for no privacy), ``privacy_unit``, ``algorithm``, ``strategy``, ``rounds``, and the
            numeric arguments of the agencies, the partition and the training. Each applies to the runs that have it, so
            ``proximal_mu`` changes only FedProx. A dictionary of strategies names them. ``model`` should be a function, so that
            each seed builds its own module. ``compare=["pooled", "alone"]`` adds baselines, and a dictionary states their
            hyperparameters, as in ``{"pooled": {"epochs": 50, "batch_size": 4, "learning_rate": 0.001, "optimiser": "adam"}}``.
            ``curve`` is the number of points on a learning curve. Other arguments are options of
            ``tributary sweep``, such as ``quick=True``.

    Invalid combinations, such as FedAvg with record-level privacy or an epsilon that cannot be reached, are skipped before
    the first run, with a warning that gives the reason. Runs that call your Python code are never cached.

    Raises:
        SimulationError: If the simulator fails. If only some runs failed, the others are in ``Sweep(error.folder)``.
    """
    if not isinstance(out, (str, os.PathLike, type(None))):
        raise TypeError("the second argument of sweep is the results folder: name the data, as in sweep(table=x, target=y)")
    more = with_own_names(more)
    callbacks = list_callbacks(more.pop("callbacks", None))
    own: dict[str, Any] = {key: more.pop(key) for key in FILE_KEYS if key in more}
    if isinstance(seeds, Iterable):
        own["seeds"], seeds = list(seeds), None
    if isinstance(own.get("compare"), Mapping):
        own["compare"], own["baselines"] = list(own["compare"]), {name: stated for name, stated in own["compare"].items() if stated}
    modules: Sequence[LocalModule] = ()
    choices = [] if vary is None else [vary] if isinstance(vary, Mapping) else list(vary)
    if scenario is None or any(name in more for name in ("table", "target", "model")):
        grid, folder, own["vary"], draft = _draft_sweep(scenario, out, choices, more, _list_seeds(own, seeds, bool(more.get("quick"))))
        derived = {"curve": CURVE_POINTS, "networks": draft.networks, "sites": bool(draft.test_sites)}
        own = {**{key: value for key, value in derived.items() if value}, **own}
        scenario, more, modules = folder / _scenario.GIVEN / "scenario.toml", draft.options, draft.modules
    else:
        grid, folder = Grid(more, choices, has_scenario=True), _scenario.folder(out)
        entries = grid.entries(None, {})
        own.update({"vary": entries} if entries != [{}] or vary is not None else {})
    if isinstance(scenario, Mapping):
        scenario = {**scenario, **own}
    file = _scenario.file(scenario, folder)
    if own and not isinstance(scenario, Mapping):
        written = folder / _scenario.GIVEN / "sweep.toml"
        if written.exists() and file.exists() and written.samefile(file):
            raise ValueError(f"{file} would be replaced: choose another folder for the results")
        file = _scenario.write(written, {"scenario": file.absolute(), **own})
    earlier_table = _file_version(folder / RUNS)
    shown = display(progress)
    shown.on_warning = lambda text: warn([text])
    try:
        with _scenario.left_to_the_next(folder), serve(OwnCode(grid.strategies, callbacks, modules)) as server:
            call("sweep", file, folder, {"seeds": seeds, "jobs": jobs, **more}, shown, server=server)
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


def _list_seeds(own: Mapping[str, Any], count: Optional[int], is_quick: bool) -> list[int]:
    """Returns the seeds that need a module of their own. The program reports those that are invalid."""
    seeds = own.get("seeds", range(count if isinstance(count, numbers.Integral) and 0 < count <= MAX_SEEDS else DEFAULT_SEEDS))
    valid = [int(seed) for seed in dict.fromkeys([0] if is_quick else seeds) if isinstance(seed, numbers.Integral) and int(seed) >= 0]
    return valid[:1] if own.get("same_start") else valid


def _draft_sweep(
    table: Any, out: Optional[AnyPath], vary: Sequence[Mapping[str, Any]], arguments: dict[str, Any], seeds: Sequence[int]
) -> tuple[Grid, Path, list[dict[str, Any]], Draft]:
    """Drafts the job and the scenario of a table. Returns the grid, the folder, its entries, and the draft."""
    if (table is None) == (arguments.get("table") is None):
        raise TypeError("sweep needs either a scenario, or one table with the arguments of fit, as in sweep(table=x, target=y)")
    if any(name in arguments for name in ("seed", "random_state")):
        raise TypeError("a sweep has several seeds: pass seeds=3 or seeds=[1, 2, 3]")
    known = inspect.signature(fit).parameters
    arguments = {"epsilon": known["epsilon"].default, **arguments, **({} if table is None else {"table": table})}
    grid = Grid(arguments, vary, has_scenario=False)
    implies_network = any("algorithm" in entry or "model.hidden" in entry for entry in grid.entries(None, {}))
    draft = Draft(arguments, sweep, "sweep", implies_network, known, seeds)
    grid.has_sites = draft.has_sites
    # An algorithm replaces the job's own settings of the training, so the user's are stated in each entry instead.
    stated = {key: value for key, value in draft.changes.items() if key.startswith(("training.", "privacy.")) and value is not None}
    modes = [entry.get("mode", entry.get("privacy.mode")) for entry in grid.entries(None, stated)]
    modes = [each for mode in modes for each in (mode if isinstance(mode, list) else [mode])]
    has_own_training = any("train" in strategy.methods for strategy in grid.strategies)
    simulation = Simulation("none" in modes, set(modes) != {"none"}, not {"none", "silo"} & {*modes}, draft.options, has_own_training)
    folder, private = _scenario.folder(out), [each for each in grid.epsilons if each is not None]
    draft.write(folder, max(private, default=None), {key: value for key, value in draft.changes.items() if key not in stated}, simulation)
    mode = tomllib.loads((folder / _scenario.GIVEN / "job.toml").read_text(encoding="utf-8"))["privacy"]["mode"]
    if private and mode == "none":
        # The job of a module that cannot be exported is drafted without privacy.
        mode, stated = "record", {"privacy.delta": DEFAULT_DELTA, **stated}
    return grid, folder, grid.entries(mode, stated), draft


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

        ``algorithm``, ``strategy`` and ``privacy_unit`` have columns of their own. ``run`` is the run's number in ``rounds.parquet``, and ``name`` is the name of its file in the folder ``cells``.
        """
        return self._read(RUNS)

    @cached_property
    def table(self) -> pandas.DataFrame:
        """One row for each combination, which ``label`` names in a few words; other columns are those of ``runs``.

        Each metric is a mean over the seeds, with its 95 % interval in the columns that end in ``_low`` and ``_high``.
        """
        return self._read(MEANS)

    @cached_property
    def curves(self) -> pandas.DataFrame:
        """The learning curves: the ``mean`` over the seeds of each ``metric`` after each evaluated training ``round``.

        ``low`` and ``high`` are the 95 % interval. ``row`` is the position of the combination in ``table``.
        """
        return self._read(MEAN_CURVES)

    @cached_property
    def agency_scores(self) -> pandas.DataFrame:
        """One row for each combination and agency, with the means and intervals of its scores on its own test records.

        ``row`` is the position of the combination in ``table``. These scores have no noise, so epsilon does not cover them.
        """
        return self._read(AGENCY_SCORES)

    def plot(
        self,
        x: str = "epsilon",
        y: Optional[str] = None,
        ax: Optional[Axes] = None,
        *,
        epsilons: Optional[Sequence[Optional[float]]] = None,
        file: Optional[AnyPath] = None,
    ) -> Axes:
        """Plots a metric, with its intervals, against a setting or against the training ``"round"``. Needs matplotlib.

        Name the setting as in the call of ``sweep``. The default metric is R squared or the explained deviance for a numeric or
        count label, the squared error for other regressions, the accuracy for classes, and otherwise a network's own loss.
        A result without the setting, such as a model without privacy, is drawn as a horizontal line. Each line's name states
        its privacy unit, because epsilons of different units are not comparable. ``epsilons`` limits the plot to the runs with
        these epsilons, where ``None`` selects those without privacy. With ``file``, the figure is also saved there.
        """
        return plots.plot(self, x, y, ax, epsilons, file)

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
            stored = json.loads(line)
            figures = {name: known.pop(name) for name in (*FIGURES, *stored.get("metrics", ())) if name in known}
            with mlflow.start_run(experiment_id=identifier, run_name=run["name"], nested=True):
                mlflow.log_params(known)
                mlflow.log_metrics(figures)
                for round_, quality in stored.get("curve", []):
                    mlflow.log_metric("learning_curve", quality, step=round_)

    def _read(self, name: str) -> pandas.DataFrame:
        check_pandas()
        import pandas

        # An agency or a class may be called "NA".
        return pandas.read_csv(self.folder / name, keep_default_na=False, na_values=[""])
