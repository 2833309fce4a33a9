"""A simulated federation, from a scenario to its results."""

from __future__ import annotations

import inspect
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, Callable, Iterable, Mapping, Optional, Union

from . import _names, _scenario, _settings
from ._experiment.server import OwnCode, serve
from ._experiment.strategy import Callback, list_callbacks
from ._messages import warn
from ._program import MISUSED, Output, SimulationError, call
from ._progress import Display, display, without_progress
from ._scenario import GIVEN, AnyPath, Scenario
from .cluster import trainers
from .results import Run

if TYPE_CHECKING:
    from .cluster import AnyCluster


def simulate(
    scenario: Scenario,
    out: Optional[AnyPath] = None,
    *,
    rounds: Optional[int] = None,
    protocol: Optional[str] = None,
    cluster: Optional[AnyCluster] = None,
    callbacks: Union[Callback, Iterable[Callback], None] = None,
    progress: bool = True,
    **more: Any,
) -> Run:
    """Runs a whole federation on this machine and returns its results.

    Args:
        scenario: The file, or a dictionary with the same keys. In a dictionary, ``job`` may be a dictionary, too, and
            the ``table`` of a ``partition`` a data frame: they are written into the folder ``from-python`` of the
            results, where ``tributary run`` finds them.
        out: Results folder; files of an earlier run in it are replaced. The default is a temporary folder, which is
            removed when Python exits.
        rounds: The number of training rounds, which overrides the scenario and the job.
        protocol: ``"full"`` runs the whole secure aggregation protocol, and ``"sums"`` computes only the sums. Both
            produce the same model.
        cluster: A Dask cluster, client or address. Its workers train the models that need libtorch.
        callbacks: Functions that receive the test metrics after each training round, as in ``fit``.
        progress: Whether to show progress and the summary. With tqdm installed, progress is a bar in a notebook or a terminal.
        more: Further options of ``tributary run``, such as ``verbose=True``, ``trainer="reference"``, or ``assets="folder"`` with the
            tokenizer and base model that the job names.

    Interrupting the call stops the simulation and leaves the results folder incomplete. Repeating the call resumes from
    the last saved round, and gives the same result as an uninterrupted run.

    Raises:
        SimulationError: If the simulator fails.
    """
    if more.get("strategy") is not None:
        raise TypeError("simulate runs a job file as it is: pass the strategy to tributary.fit, or with the scenario to tributary.sweep")
    options = {"rounds": rounds, "protocol": protocol, **more}
    output = Output()
    run = run_scenario(scenario, _scenario.folder(out), options, display(progress), cluster, output, OwnCode(callbacks=list_callbacks(callbacks)))
    if progress:
        print_summary(output)
    return run


def check_options(command: str, options: Mapping[str, Any], caller: Callable[..., Any], also_known: Iterable[str] = ()) -> None:
    """Refuses the arguments of ``caller`` that are no options of a command, before any work is done."""
    if all(value is None or value is False for value in options.values()):
        return
    output, absent = Output(), Path(os.devnull, "absent")
    try:
        # The program parses its options first, and then fails to read the file.
        call(command, absent, absent, options, without_progress(notes=False), output)
    except SimulationError as error:
        if error.code == MISUSED:
            raise SimulationError(_misuse(output, caller, also_known), error.code, None, error.error_code) from None


def run_draft(
    folder: Path,
    options: Mapping[str, Any],
    progress: bool,
    caller: Callable[..., Any],
    code: Optional[OwnCode] = None,
) -> Run:
    """Runs the job that ``caller`` has drafted, prints its summary, and leaves the job that ran in the draft's file."""
    shown, output, options = display(progress), Output(), {**options, "save_job": folder / GIVEN / "job.toml"}
    # Warnings about the table or the noise matter before a long run, so they are issued as they come.
    shown.quiet, shown.on_warning = not progress, lambda text: warn([text])
    cluster = options.pop("cluster", None)
    try:
        run = run_scenario(folder / GIVEN / "scenario.toml", folder, options, shown, cluster, output, code)
    except SimulationError as error:
        if error.code != MISUSED:
            raise
        raise SimulationError(_misuse(output, caller), error.code, error.folder, error.error_code) from None
    print_summary(output)
    return run


def print_summary(output: Output) -> None:
    """Prints the summary of a run, as the command does."""
    summary = output.last("summary")
    # The log of a local job may come from a release whose event had only "lines".
    lines = [*summary["shown"], f"results    {summary['report']}"] if "shown" in summary else summary["lines"]
    Display().say("\n".join(lines))


def run_scenario(
    scenario: Scenario,
    folder: Path,
    options: Mapping[str, Any],
    shown: Display,
    cluster: Optional[AnyCluster],
    output: Output,
    code: Optional[OwnCode] = None,
) -> Run:
    """Calls ``tributary run`` with these options, and passes what it says to ``shown``."""
    if options.get("plan") or options.get("dry_run"):
        raise TypeError("a plan has no results to return: the command `tributary run SCENARIO.toml --plan` prints it")
    with _scenario.left_to_the_next(folder), trainers(cluster) as elsewhere, serve(code or OwnCode()) as server:
        call("run", _scenario.file(scenario, folder), folder, {**options, **elsewhere}, shown, output, server)
    run = Run(folder)
    run._keep_copies()
    return run


def _misuse(output: Output, caller: Callable[..., Any], also_known: Iterable[str] = ()) -> str:
    """The program's complaint about its options, in terms of the arguments of ``caller``."""
    see_help = f"help(tributary.{caller.__name__}) lists the arguments"
    name = (output.last("error").get("unknown") or "").replace("-", "_")
    if not name:
        return f"{output.problem('run').splitlines()[0]}\n{see_help}; {_names.OTHER_SETTINGS}"
    known = [*inspect.signature(caller).parameters, *also_known, *_settings.SHORTCUTS, *_names.OTHER_NAMES, "rounds"]
    return f"unexpected argument {name!r}: {_names.advice(name, known, {})}\n{see_help}"
