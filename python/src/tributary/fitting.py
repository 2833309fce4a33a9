"""From a data frame to a model in one call, with the methods that users of scikit-learn know."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Callable, Iterable, Mapping, Optional, Sequence, Union

from . import _scenario
from ._draft import Draft
from ._experiment.arguments import MODES, Method, Population, take
from ._experiment.server import OwnCode
from ._experiment.strategy import Callback, Strategy, list_callbacks
from ._models.files import ModelFiles
from ._models.labels import find_labels, single_classes
from ._models.module_outputs import ModuleInputs
from ._models.verbs import ModelVerbs
from ._scenario import GIVEN, AnyPath
from ._simulated_module import Simulation
from .results import Run
from .run import run_draft

if TYPE_CHECKING:
    from pathlib import Path

    from numpy.typing import NDArray
    from torch import nn

    from ._models.labels import Labels
    from ._models.tables import Table

#: One column's name, or several.
Names = Union[str, Sequence[Any], None]


@dataclass(frozen=True, repr=False)
class Fitted(ModelVerbs):
    """A model that a simulated federation has trained, with its run. A pickle of it contains both.

    The noise of a simulation gives no privacy, so the model is as sensitive as the table.
    """

    #: The run: ``run.rounds``, ``run.privacy``, ``run.model`` and all other results.
    run: Run
    #: The labels, in the order of the columns of ``predict_proba``. ``None`` for a regression.
    classes_: Optional[NDArray[Any]] = field()
    #: The decisions of ``fit`` about the table. Each has a ``topic``, a ``column``, a ``text``, the ``option`` that changes it,
    #: and whether it is a ``warning``.
    decisions: tuple[dict[str, Any], ...] = ()
    #: The column names that an array to predict may stand for.
    _layouts: tuple[tuple[str, ...], ...] = ()
    #: For a custom network, a trained copy of the ``torch.nn.Module``, in evaluation mode. If some tensors stay at the
    #: agencies, there is no shared module, and ``modules`` has that of each agency.
    module: Optional[nn.Module] = None
    #: The labels of each target, in the types of the table.
    _typed_labels: Optional[Labels] = field(default=None, compare=False)
    #: The module of each agency, if some tensors stay at the agencies.
    modules: Mapping[str, nn.Module] = field(default_factory=dict)
    #: How to call a module that has no exported network.
    _module_inputs: Optional[ModuleInputs] = field(default=None, compare=False)

    def __repr__(self) -> str:
        return f"<fitted by a simulated federation: {self.run.folder}>"

    @property
    def report(self) -> Path:
        """The run's HTML report."""
        return self.run._path("report.html")

    @property
    def job(self) -> Path:
        """The job file with every setting that the run chose, which you can edit or simulate again.

        Its bounds, category values and classes were read from the table, and epsilon does not cover them. Replace them
        with public ones before you submit it to real agencies.
        """
        return self.run._path(f"{GIVEN}/job.toml")

    @property
    def runs_at_nodes(self) -> bool:
        """Whether real agencies could run this job. They run no Python: no strategy, and only a module and metrics that were exported."""
        return not self.run.summary.get("needs_python", False)

    def _outputs(self, table: Table, options: dict[str, Any]) -> NDArray[Any]:
        if self._module_inputs is None or self.module is None:
            return super()._outputs(table, options)
        if options:
            raise TypeError(f"this model runs only as a PyTorch module, so predict takes no {next(iter(options))}")
        return self._module_inputs.predict(self.module, table)

    def _read_files(self) -> ModelFiles:
        return self.run.model._stored

    def _summary(self) -> dict[str, Any]:
        return self.run.summary


def fit(
    table: Table,
    target: Any = None,
    *,
    text: Names = None,
    codes: Any = None,
    multilabel: Names = None,
    list_format: Optional[Mapping[Any, str]] = None,
    empty_means_none: Names = None,
    model: Union[nn.Module, Callable[[], nn.Module], None] = None,
    duration: Any = None,
    site: Any = None,
    person: Any = None,
    epsilon: Optional[float] = 2.0,
    privacy_unit: Optional[str] = None,
    test: Any = None,
    agencies: Optional[int] = None,
    partition: Optional[str] = None,
    alpha: Optional[float] = None,
    shards_per_agency: Optional[int] = None,
    agencies_per_round: Optional[int] = None,
    agency_dropout: Optional[float] = None,
    algorithm: Optional[str] = None,
    local_epochs: Optional[int] = None,
    local_steps: Optional[int] = None,
    batch_size: Union[int, str, None] = None,
    local_learning_rate: Optional[float] = None,
    proximal_mu: Optional[float] = None,
    strategy: Any = None,
    callbacks: Union[Callback, Iterable[Callback], None] = None,
    family: Optional[str] = None,
    hours: Optional[float] = None,
    kind: Optional[str] = None,
    exposure: Any = None,
    positive: Any = None,
    event: Any = None,
    keep: Names = None,
    ignore: Names = None,
    category: Names = None,
    number: Names = None,
    keep_all: bool = False,
    missing: Any = None,
    delimiter: Optional[str] = None,
    decimal: Optional[str] = None,
    date: Optional[str] = None,
    first_year: Optional[int] = None,
    encoding: Optional[str] = None,
    timezone: Optional[str] = None,
    timedeltas: Optional[str] = None,
    sheet: Optional[str] = None,
    member: Optional[str] = None,
    layout: Optional[AnyPath] = None,
    lines_above: Optional[int] = None,
    positions: Optional[str] = None,
    skip_rows: Optional[str] = None,
    pattern: Optional[str] = None,
    picture: Optional[str] = None,
    class_weight: Union[Mapping[Any, float], str, None] = None,
    seed: Any = None,
    random_state: Any = None,
    settings: Optional[Mapping[str, Any]] = None,
    out: Optional[AnyPath] = None,
    progress: bool = True,
    verbose: bool = False,
    **more: Any,
) -> Fitted:
    """Trains a model in a simulated federation, from a table and its target column.

    It prints how it interpreted the table's columns, with the argument that changes each decision, and then the
    summary of ``tributary run``.

    Args:
        table: A file, a frame of pandas or polars, an Arrow table, a dictionary of columns or an array. Time
            differences become days. Categorical columns stay categories, and so do strings that are all words, such as ``"None"``, or
            all numerals, such as ``"007"``. Beside numerals or dates, the strings ``"None"`` and ``"NA"`` are missing values unless the
            column is categorical. A file is CSV, JSON lines or
            fixed-width text (optionally compressed with gzip or zip), Parquet, Excel or, with pyreadstat installed, one
            of SAS, Stata or SPSS. Data that are already partitioned are a list or dictionary with one frame, dataset or pair
            ``(inputs, targets)`` for each agency, or a ``FederatedDataset`` or partitioner of Flower Datasets.
        target: The column to predict: a binary or multiclass label, a number, or a count. With a table in memory,
            ``target``, ``duration``, ``site``, ``person`` and ``exposure`` may each be a sequence with one value per
            row instead of a column name. A list of names, or a frame, gives several targets, each of which is
            multiclass, binary or multi-label. An empty cell is then a missing label.
        text: A column of texts, or several, to read as hashed words beside the other columns. Name the most telling one
            first. The model is then linear, and each class's initial weights favour the words of its title or name.
            With the further argument ``base``, the name or folder of a text encoder, the model also reads the texts' embedding.
        codes: A public list of the target's codes: a file or a frame with the columns ``code`` and ``title``, and ``target`` if
            there are several, or a dictionary of titles by code. Every listed code is learned, however rare.
        multilabel: The targets whose cells list any number of codes, as in ``"0801;0850"`` or ``["a", "b"]``. A cell may
            also be a tuple, a set or an array of texts or integers. An empty one means that no code applies.
        list_format: How a target lists its codes, if ``fit`` asks, as in ``{"symptoms": "flags"}``. The formats are ``"flags"``
            (a yes-or-no flag for each code), ``"spaces"``, another separator such as ``"/"``, and ``"codes"`` (the usual spellings).
        empty_means_none: The targets that list codes, and whose missing cells mean that no code applies.
        model: Your own ``torch.nn.Module``, which stays unchanged, or a function that builds one under the seed. The result's
            ``module`` is a trained copy. Without privacy, any module that PyTorch can train works. The table may then
            hold arrays: a dictionary of them, a PyTorch ``Dataset``, or a ``.npy``, ``.npz`` or Parquet file. ``target``
            may be several columns or, for a self-supervised network, none. The further arguments are ``loss``, ``metrics``,
            ``loss_bounds``, ``microbatch``, ``base`` and ``origin``, as in ``export``; ``inputs``, the columns that ``forward`` reads, if
            they are ambiguous; and ``bounds``, such as ``{"scan": (0, 255)}``. A target of classes gets the metric ``accuracy``.
        duration: The column with each row's follow-up time, if the target is an event indicator. The model then
            predicts the probability of the event.
        site: The column that identifies each row's agency. By default, rows are split randomly among five agencies.
        person: The column that identifies each row's person, if people have several rows.
        epsilon: The simulated epsilon per privacy unit. ``None`` disables differential privacy. The noise is
            derived from the seed and gives no privacy: it shows the accuracy that a real federation would reach.
        privacy_unit: What epsilon protects: a ``"record"``, a ``"person"``, or a whole ``"agency"`` (client-level privacy).
            The default is the person if ``person`` is given, and otherwise the record. Local training needs ``"agency"``.
        test: A separate test set: a table with the target's column, or a pair ``(inputs, targets)``. With partitioned data,
            it may be a list or dictionary with a test set for each agency. All of ``table`` is then used for training.
        agencies: The number of agencies (clients) among which the rows are divided; five by default.
        partition: How they are divided: ``"iid"``, ``"dirichlet"`` (label skew, as Flower defines it), ``"shards"`` (sorted by
            label, as in McMahan et al. 2017) or ``"quantity"`` (unequal sizes).
        alpha: The concentration of the partitions ``"dirichlet"`` and ``"quantity"``. Smaller values make agencies differ more.
        shards_per_agency: The number of shards that each agency gets in the partition ``"shards"``; two by default.
        agencies_per_round: The number of agencies that are sampled for each training round; all by default.
        agency_dropout: The probability that a sampled agency drops out of a training round.
        algorithm: ``"fedavg"``, ``"fedprox"``, ``"fedavgm"``, ``"fedadam"``, ``"fedyogi"``, ``"fedadagrad"``, ``"scaffold"`` or
            ``"fedsgd"``, each as its paper defines it. ``learning_rate`` is then the server's rate. Without an algorithm, the
            optimiser and its schedule are chosen for the model and epsilon.
        local_epochs: The passes of an agency over its records in each round; five by default.
        local_steps: The steps that every agency takes in each round, in place of ``local_epochs``.
        batch_size: The records in a local step, or ``"full"``; 32 by default.
        local_learning_rate: The learning rate of an agency's local SGD; 0.3 by default.
        proximal_mu: The weight of FedProx's proximal term; 0.01 by default.
        strategy: Your own method: an object with one or more of ``train(model, records, state)``, ``aggregate(updates, counts)``,
            ``server_step(model, update)`` and ``evaluate(model, records, state)``, which replace those parts of the ``algorithm``
            (FedAvg by default). Its attributes ``shared_values`` and ``local_tensors`` send more or less than the model. Models, updates
            and records are dictionaries of NumPy arrays, and an update is added to a model. Such a run cannot be resumed,
            verified or submitted to real agencies.
        callbacks: A function, or several, to call after each training round with a dictionary of the ``round``, the test
            ``loss``, the other test metrics and ``epsilon``. A callback that returns ``True`` ends the run.
        family: The model family, such as ``"trees"`` or ``"mlp"``. ``hidden`` and ``algorithm`` imply ``"mlp"``.
        hours: The most time that the job may take on one processor core of the largest agency. A longer job is shortened,
            and a decision says how much noise that adds.
        kind: The type of the target, if it is ambiguous: ``"classes"``, ``"number"`` or ``"count"``.
        exposure: For a count target, the column with the exposure, such as the time or population observed.
        positive: The positive label of a binary target, which comes second in ``classes_``.
        event: With ``duration``, the label that means that the event happened.
        keep: Columns to use as features even if ``fit`` would exclude them automatically. A column of dates gives the
            time, month, weekday and hour.
        ignore: Columns to leave out.
        category: Columns to read as categories.
        number: Columns to read as numbers.
        keep_all: Whether to keep every column and class that can be read.
        missing: A value, or several, that mean that a cell is missing, such as ``-99``. For single columns, give a
            dictionary such as ``{"smoker": [7, 9]}``.
        delimiter: The character between the cells of a CSV file.
        decimal: The decimal mark.
        date: The pattern of dates whose format is ambiguous, such as ``"D/M/YYYY"`` or ``"M/D/YY"``.
        first_year: The earliest year that a two-digit year can mean.
        encoding: The encoding of a text file that is not UTF-8.
        timezone: The time zone of timestamps.
        timedeltas: The unit of a Parquet file's time spans: ``"days"``, or ``"stored"`` for the file's own unit. The default is
            days, unless a card describes such a column.
        sheet: The worksheet of an Excel workbook that has several.
        member: The file to read in a zip archive that has several.
        layout: For fixed-width text, a CSV file with the columns ``name``, ``start`` and ``end`` or ``width``.
        lines_above: The number of lines or rows above the header, where it is not found automatically.
        positions: Whether the positions of ``layout`` count ``"characters"`` or ``"bytes"``. An error asks for it if
            that cannot be decided.
        pattern: The files of a folder that hold its records, such as ``"*.csv"`` or ``"*/{label}/*.png"``.
        picture: The size to which a folder's pictures are converted, such as ``"224x224x3"``.
        skip_rows: The rows to skip because they are not records, such as ``"ward=Total"``. If the table has such
            rows, the error names the value. ``"none"`` reads every row as a record.
        class_weight: Weights by label, or ``"balanced"``. Weights shift the predicted probabilities.
        seed: The seed of the split into agencies, the trees and the noise. ``random_state`` is another name for it.
        settings: Overrides of job and scenario settings, such as ``{"evaluation.every": 5}``. The value ``None``
            removes a setting.
        out: Results folder; files of an earlier run in it are replaced, but model objects that earlier calls returned
            are unaffected. The default is a temporary folder. The subfolder ``from-python`` contains the job file.
        progress: Whether to show progress and notes. Decisions and warnings are always shown.
        verbose: Whether to print a line for every column and score. By default, columns with the same decision or warning share one line.
        more: The settings ``depth``, ``learning_rate``, ``weight_decay``, ``trees_per_round``, ``hidden``, ``intervals``, ``clip_norm``,
            ``passes``, ``delta``, ``sampling_rate``, ``max_records_per_person`` and ``test_share``, and options of ``tributary run``,
            such as ``rounds=200``. Other libraries' names for these work too, such as ``max_depth``, ``n_estimators``,
            ``num_boost_round`` or ``max_iter`` (rounds), ``eta``, ``hidden_layer_sizes`` and ``test_size``.

    Without ``test``, a fifth of the rows (``test_share``) is held out. After an interruption the same call resumes the
    run.

    Raises:
        SimulationError: If the simulator fails.
    """
    arguments = {name: value for name, value in locals().items() if name != "more"} | more | {"verbose": bool(verbose)}
    method, population = take(Method, arguments), take(Population, arguments)
    strategies = [] if strategy is None else [Strategy(strategy)]
    listeners, has_strategy = list_callbacks(callbacks), strategy is not None
    if has_strategy and more.get("cluster") is not None:
        raise ValueError("a strategy runs in your own Python process, so it cannot be combined with a cluster: leave out one of them")
    experiment = method.to_settings(epsilon, has_strategy)
    draft = Draft(arguments, fit, "run", implies_network="training.algorithm" in experiment)
    changes = {**experiment, **population.to_settings(draft.has_sites), **draft.changes}
    population.check()
    mode = changes.get("privacy.mode")
    # A mode among the settings is the user's own choice, which the program checks.
    budget = None if mode not in (None, *MODES.values()) else epsilon
    unit = "agency" if mode == "silo" else privacy_unit
    for each in strategies:
        each.check(budget, unit, changes)
        changes.update(each.to_settings())
    replace(method, privacy_unit=unit, algorithm=experiment.get("training.algorithm")).check(budget, person is not None)
    folder = _scenario.folder(out)
    has_noise, has_own_training = epsilon is not None and mode != "none", any("train" in each.methods for each in strategies)
    simulation = Simulation(not has_noise, has_noise, has_noise and unit != "agency", draft.options, has_own_training)
    given, program, decisions = draft.write(folder, epsilon, changes, simulation)
    run = run_draft(folder, draft.options, progress, fit, OwnCode(strategies, listeners, draft.modules))
    if program:
        modules = program.load_personalised(folder) if run.summary.get("personal") else {}
        module = None if modules else program.load(folder)
        # Reading the model keeps copies of the files beside it, which a later run may replace.
        _ = run.model
        inputs = draft.modules[0].describe_inputs() if draft.modules[0].network.python else None
        return Fitted(run, None, decisions, module=module, modules=modules, _module_inputs=inputs)
    labels = find_labels(run.model.description, [given])
    return Fitted(run, single_classes(run.model.description, labels), decisions, given.layouts, _typed_labels=labels)


def adapt_network(base: Any, data: Any, *, head: nn.Module, **options: Any) -> Fitted:
    """Trains a module that contains the weights of ``base`` on one agency's records, without differential privacy."""
    # The run's headline recognises this description.
    options["settings"] = {"description": "Adapts a shared network at one agency", **(options.get("settings") or {})}
    return fit(data, model=head, base=base, epsilon=None, **options)
