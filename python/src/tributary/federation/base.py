"""The methods that real federations and local files share. Each is a command of ``tributary`` with its JSON output."""

from __future__ import annotations

import copy
import os
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import date
from enum import Enum
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Union, overload

from .. import _settings
from .._experiment.arguments import Method, take
from .._networks import DEFAULT_SEED, Program, columns_of_cards
from .._scenario import AnyPath, temporary_folder
from .._training import codes_file
from ..tuning import label_text
from . import _command
from ._catalogue import Entry, columns_frame, datasets_frame
from ._derived import parse_definitions, propensity_file
from ._evaluation import comparison_frame, finished_models, model_name
from ._tables import answer_frame, require_pandas
from .descriptive import Rates, Survival, Table1
from .jobs import Job, jobs_frame
from .regression import Regression
from .results import Plan, Result
from .studies import Status, Study, projects_frame, studies_frame
from .subgroups import Subgroups
from .synthetic import Measurement, Synthetic

if TYPE_CHECKING:
    import pandas
    from typing_extensions import Self


#: The column or columns that a job learns.
Target = Union[str, Sequence[str], None]


class Default(Enum):
    """Selects the command's default for an argument for which ``None`` has its own meaning."""

    DEFAULT = "the command's default"

    def __repr__(self) -> str:
        return "default"


DEFAULT = Default.DEFAULT
#: A number, or ``None`` for a result without noise.
Epsilon = Union[float, Literal["none"], Default, None]
#: One column's name, or several.
Names = Union[str, Sequence[str]]

#: The arguments of ``tributary.tune`` that a federation has no use for, with what replaces them.
SIMULATION_ARGUMENTS = {
    "site": "each agency has its own rows; choose among them with agencies=",
    "out": "write the model with job.wait().save(folder)",
    "test_share": "hold out records with evaluate=True, or with settings={'evaluation.holdout': 0.2}",
}

#: The class of a result by the field ``analysis`` of its JSON.
RESULTS: dict[str, type[Result]] = {
    "regression": Regression,
    "subgroups": Subgroups,
    "survival": Survival,
    "rates": Rates,
    "table1": Table1,
    "synthesize": Measurement,
}


class Federation(ABC):
    """Tables at several agencies: real ones from ``tributary.connect``, or files from ``tributary.local``.

    Keyword arguments that a method does not list are options of its command: ``records_per_person=3`` is
    ``--records-per-person 3``, and ``again=True`` is ``--again``. All methods that submit a job take ``study`` and
    ``project``, and choose agencies with ``agencies=[...]`` or ``without=[...]``. At real agencies, ``periods=2026`` or
    ``periods=["..2025", "2026-Q1"]`` reads and charges only those periods. With ``plan=True`` they return a
    ``Plan`` and spend no privacy budget. Failures raise ``FederationError``.

    Queries and analyses take ``derive``, which defines variables that are used like columns, as in
    ``derive={"days": "left - entered", "band": "cut(age, c(-Inf, 40, 60, Inf))"}``. Analyses take ``overlap``, a logistic
    ``Regression`` of the treatment or its JSON file, and then weight the rows by overlap weights.
    """

    def __init__(self, progress: bool) -> None:
        require_pandas()
        #: Whether progress bars and the commands' notes are shown. Warnings always are.
        self.progress = progress
        self._scope: dict[str, Any] = {}
        self._variables: dict[str, str] = {}

    def using(
        self,
        study: Study | str | None = None,
        *,
        project: str | None = None,
        derive: Mapping[str, str] | None = None,
    ) -> Self:
        """Returns a copy of this object whose calls use the given study, project and derived variables by default."""
        scoped = copy.copy(self)
        scoped._scope = self._scoped({"study": study, "project": project})
        scoped._variables = {**self._variables, **parse_definitions(derive)}
        return scoped

    def catalogue(
        self,
        table: str | None = None,
        *,
        search: str | None = None,
        by_agency: bool = False,
    ) -> pandas.DataFrame:
        """The datasets of all agencies or, with ``table``, that dataset's columns with their bounds and categories.

        Args:
            table: A dataset's name. Each column is listed with the widest bounds and the union of the category values
                over all agencies.
            search: Only list the datasets that match all of these words.
            by_agency: With ``table``, give a row for each column and agency.
        """
        if table is None:
            return datasets_frame(self._datasets(search or ""))
        if search is not None:
            raise TypeError(
                "pass either `search`, to find datasets, or `table`, to list one dataset's columns"
            )
        return columns_frame(self._entries(table), by_agency)

    catalog = catalogue

    @overload
    def query(
        self, sql: str, *, plan: Literal[False] = False, **options: Any
    ) -> pandas.DataFrame: ...
    @overload
    def query(self, sql: str, *, plan: Literal[True], **options: Any) -> Plan: ...
    def query(
        self, sql: str, *, epsilon: Epsilon = DEFAULT, plan: bool = False, **options: Any
    ) -> pandas.DataFrame | Plan:
        """Runs an SQL query. A result column ``n`` has its 95 % interval in the columns ``n_low`` and ``n_high``.

        The frame's ``attrs`` have ``epsilon``, ``delta``, ``agencies``, ``job``, ``warnings``, ``notes`` and
        ``row_account``, and at real agencies ``covered`` and ``left_out_agencies``. ``epsilon`` is the cost to each
        agency, or ``None`` for the exact answer on local files. Options include ``noise`` (the noise multiplier),
        ``within`` (the 95 % margin of error of a count, in rows), ``person`` (the person identifier column) and
        ``again`` (compute a new answer to a repeated query, which otherwise fails; ``job(ID).wait()`` gets the stored one).
        """
        options = {**options, "epsilon": _epsilon(epsilon), "plan": plan, "format": "report"}
        data = self._ask("query", self._with_variables(options), [sql])
        return Plan(data) if plan else answer_frame(data)

    @overload
    def regress(
        self,
        formula: str,
        table: str,
        *,
        by: None = None,
        plan: Literal[False] = False,
        **options: Any,
    ) -> Regression: ...
    @overload
    def regress(
        self,
        formula: str,
        table: str,
        *,
        by: Names,
        plan: Literal[False] = False,
        **options: Any,
    ) -> Subgroups: ...
    @overload
    def regress(
        self, formula: str, table: str, *, plan: Literal[True], **options: Any
    ) -> Plan: ...
    def regress(
        self,
        formula: str,
        table: str,
        *,
        family: str | None = None,
        by: Names | None = None,
        epsilon: Epsilon = DEFAULT,
        where: str | None = None,
        plan: bool = False,
        **options: Any,
    ) -> Any:
        """Fits a regression with standard errors.

        Args:
            formula: As in R, such as ``"back ~ age + sex"`` or ``"Surv(start, stop, died) ~ age + strata(site)"``.
            table: The dataset's name.
            family: ``"linear"``, ``"logistic"``, ``"poisson"`` or ``"cox"``.
            by: A column or an expression in each of whose subgroups the model is fitted, for the cost of one fit. The
                result is then a ``Subgroups``, and the option ``term`` chooses the term of its forest plot.
            epsilon: The privacy cost to each agency; ``None`` for a result without noise.
            where: A condition in SQL that selects the rows.
            plan: Whether to return the privacy cost and the intervals' expected half-widths instead.
            options: Those of ``tributary regress``, such as ``exposure``, ``weight``, ``person``, ``agency_effects``,
                and for Cox models ``agency_strata`` and ``ph_test``.
        """
        return self._analyse(
            "regress",
            [formula, table],
            epsilon,
            plan,
            {**options, "family": family, "by": _listed(by), "where": where},
        )

    @overload
    def survival(
        self, formula: str, table: str, *, plan: Literal[False] = False, **options: Any
    ) -> Survival: ...
    @overload
    def survival(
        self, formula: str, table: str, *, plan: Literal[True], **options: Any
    ) -> Plan: ...
    def survival(
        self,
        formula: str,
        table: str,
        *,
        breaks: Sequence[float] | None = None,
        epsilon: Epsilon = DEFAULT,
        where: str | None = None,
        plan: bool = False,
        **options: Any,
    ) -> Any:
        """Estimates Kaplan-Meier curves, as in ``survival("Surv(days, died) ~ arm", "visits")``.

        ``breaks`` are the ends of the time intervals; for intervals of equal width, pass ``every`` (their width) or
        ``intervals`` (their number), and optionally ``until`` (the end of the last one). Other arguments are as for
        ``regress``.
        """
        options = {**options, "breaks": _listed(breaks), "where": where}
        return self._analyse("survival", [formula, table], epsilon, plan, options)

    @overload
    def rates(
        self, formula: str, table: str, *, plan: Literal[False] = False, **options: Any
    ) -> Rates: ...
    @overload
    def rates(
        self, formula: str, table: str, *, plan: Literal[True], **options: Any
    ) -> Plan: ...
    def rates(
        self,
        formula: str,
        table: str,
        *,
        per: int | None = None,
        unit: str | None = None,
        time_in: str | None = None,
        epsilon: Epsilon = DEFAULT,
        where: str | None = None,
        plan: bool = False,
        **options: Any,
    ) -> Any:
        """Estimates rates per person-time, as in ``rates("Surv(start, stop, died) ~ arm", "visits")``.

        A rate is the number of events in ``per`` (by default 1,000) of ``unit`` (by default ``"years"``). ``time_in`` is
        the unit of the formula's time, such as ``"days"``, if the dataset cards do not state it. ``max_events`` is the most
        events that one person can have. Other arguments are as for ``regress``.
        """
        options = {**options, "per": per, "unit": unit, "time_in": time_in, "where": where}
        return self._analyse("rates", [formula, table], epsilon, plan, options)

    @overload
    def table1(
        self,
        table: str,
        columns: Names | None = None,
        *,
        plan: Literal[False] = False,
        **options: Any,
    ) -> Table1: ...
    @overload
    def table1(
        self,
        table: str,
        columns: Names | None = None,
        *,
        plan: Literal[True],
        **options: Any,
    ) -> Plan: ...
    def table1(
        self,
        table: str,
        columns: Names | None = None,
        *,
        by: Names | None = None,
        categorical: Names | None = None,
        median: Names | None = None,
        clip: Mapping[str, tuple[float, float]] | None = None,
        epsilon: Epsilon = DEFAULT,
        where: str | None = None,
        plan: bool = False,
        **options: Any,
    ) -> Any:
        """Describes ``columns`` for each group of ``by``, with standardised differences.

        ``categorical`` names numeric columns to treat as categories, ``median`` those that get a median and quartiles,
        and ``clip`` gives columns narrower bounds. Other arguments are as for ``regress``.
        """
        names = {
            "columns": _listed(columns),
            "by": _listed(by),
            "categorical": _listed(categorical),
            "median": _listed(median),
        }
        bounds = [
            f"{column}={low}:{high}" for column, (low, high) in (clip or {}).items()
        ]
        return self._analyse(
            "table1",
            [table],
            epsilon,
            plan,
            {**options, **names, "clip": bounds, "where": where},
        )

    @overload
    def synthesize(
        self,
        table: str,
        out: AnyPath | None = None,
        *,
        plan: Literal[False] = False,
        **options: Any,
    ) -> Synthetic: ...
    @overload
    def synthesize(
        self,
        table: str,
        out: AnyPath | None = None,
        *,
        plan: Literal[True],
        **options: Any,
    ) -> Plan: ...
    def synthesize(
        self,
        table: str,
        out: AnyPath | None = None,
        *,
        from_cards: bool = False,
        columns: Names | None = None,
        epsilon: Epsilon = DEFAULT,
        plan: bool = False,
        **options: Any,
    ) -> Any:
        """Writes synthetic tables, on which you can develop an analysis with ``tributary.local``.

        ``from_cards=True`` draws random values within the bounds on the dataset cards, and spends no privacy budget.
        With ``epsilon``, rows are generated from noisy marginal distributions of the real data, at that privacy cost.
        ``out`` is the output folder, by default a temporary one.
        """
        folder = absolute(out) if out is not None else temporary_folder() / "synthetic"
        options = {
            **options,
            "from_cards": from_cards,
            "columns": _listed(columns),
            "epsilon": _epsilon(epsilon),
        }
        data = self._ask(
            "synthesize",
            {**options, "out": folder, "plan": plan, "format": "json"},
            [table],
        )
        return Plan(data) if plan else self._synthetic(data, folder, table)

    @overload
    def fit(
        self, table: str, target: Target = None, *, plan: Literal[False] = False, **options: Any
    ) -> Job: ...
    @overload
    def fit(
        self, table: str, target: Target = None, *, plan: Literal[True], **options: Any
    ) -> Plan: ...
    def fit(
        self,
        table: str,
        target: Target = None,
        *,
        model: Any = None,
        epsilon: Epsilon = DEFAULT,
        settings: Mapping[str, Any] | None = None,
        plan: bool = False,
        **options: Any,
    ) -> Job | Plan:
        """Starts a training job and returns at once. ``wait()`` of the job returns its model.

        Args:
            table: The dataset's name.
            target: The column to predict, or a list of several, any of which an agency may lack. A custom network may have none.
            model: Your own ``torch.nn.Module``, with ``loss``, ``metrics`` and ``inputs`` as in ``tributary.fit``. The
                dataset cards give the shapes and bounds. The ``module`` of the job's model is a trained copy.
                Its tensors reach real agencies only with an ``origin``: ``"untrained"``, ``"public"`` or an earlier job.
            epsilon: The privacy cost to each agency; ``None`` for no differential privacy.
            settings: Any keys of the job file, such as ``{"evaluation.every": 5}``.
            plan: Whether to return the job file and its privacy cost instead.
            options: ``algorithm``, ``local_epochs``, ``batch_size``, ``local_learning_rate``, ``proximal_mu`` and ``privacy_unit``, as in
                ``tributary.fit``; and those of ``tributary job new``, such as ``text``, ``codes``, ``multilabel``, ``list_format``,
                ``family``, ``ignore``, ``positive``, ``duration``, ``hours`` and
                ``person``; and the settings that ``tributary.fit`` takes by name, such as ``rounds`` and ``depth``.
                ``name`` names the job and its model.
                With ``base`` and no ``model``, the call is that of ``tune``.
        """
        if any(options.get(name) is not None for name in ("strategy", "callbacks")):
            raise TypeError("a strategy and callbacks exist only in simulations, because agencies run no submitted code: use tributary.fit")
        method = take(Method, options)
        own = method.to_settings(epsilon)
        if "privacy.mode" not in (settings or {}):
            method.check(epsilon, has_person=options.get("person") is not None)
        if "training.algorithm" in own and model is None and options.get("base") is None and options.get("duration") is None:
            options["family"] = options.get("family") or "mlp"
        settings = {**own, **(settings or {})}
        if model is not None:
            origin = options.get("origin")
            if isinstance(origin, str) and origin not in ("untrained", "public") and not absolute(origin).exists():
                origin = self.job(origin)
            options["origin"] = origin.wait() if isinstance(origin, Job) else origin
            program = Program.take(model, target, options, _settings.for_seed(options.get("seed")).get("seed", DEFAULT_SEED))
            # A call without an algorithm keeps the network that the agencies' policies may have listed.
            program.adds_accuracy = "training.algorithm" in settings
            cards = {entry["agency"]: entry["card"] for entry in self._entries(table) if entry.get("card")}
            persons = [options.get("person"), *(card.get("person") for card in cards.values())]
            columns = columns_of_cards((card.get("columns", {}) for card in cards.values()), persons)
            options["network"] = program.write(columns, temporary_folder() / "network.toml")
            named, without = (_names(options.get(name)) for name in ("agencies", "without"))
            chosen = {name: card.get("columns", {}) for name, card in cards.items() if name in (named or cards) and name not in without}
            options["without"] = [*without, *program.agencies_to_leave_out(chosen)]
            job = self._train(table, {**options, "optional": program.targets}, epsilon, {}, settings, plan)
            if isinstance(job, Job):
                job._program = program
            return job
        if options.get("base") is not None:
            tuning: Callable[..., Job | Plan] = self.tune
            return tuning(table, target=target, epsilon=epsilon, settings=settings, plan=plan, **options)
        return self._train(table, {**options, "target": target}, epsilon, {}, settings, plan)

    @overload
    def tune(self, table: str, base: Any, *, plan: Literal[False] = False, **options: Any) -> Job: ...
    @overload
    def tune(self, table: str, base: Any, *, plan: Literal[True], **options: Any) -> Plan: ...
    def tune(
        self,
        table: str,
        base: Any,
        *,
        epsilon: Epsilon = DEFAULT,
        rank: int | None = None,
        passes: float | str | None = None,
        positive: Any = None,
        settings: Mapping[str, Any] | None = None,
        progress: bool | None = None,
        plan: bool = False,
        **options: Any,
    ) -> Job | Plan:
        """Starts a job that tunes a pretrained model, and returns at once. ``wait()`` of the job returns its model.

        A language model then has ``generate``, ``adapt`` and ``save``, and a classifier on an encoder has ``predict``.

        Args:
            table: The dataset's name.
            base: The model's name on the Hugging Face hub, or its folder. An earlier job, its identifier or its model is
                trained further; for a job that is still running, this call waits.
            epsilon: The privacy cost to each agency; ``None`` for no differential privacy.
            rank: The rank of the adapters.
            passes: How often each text is used on average.
            positive: For a classifier, the label whose probability is predicted.
            settings: Any keys of the job file, such as ``{"evaluation.holdout": 0.1}``.
            progress: Whether to show notes and the job's progress. The default is the federation's setting.
            plan: Whether to return the job file and its privacy cost instead.
            options: The other arguments of ``tributary.tune``, such as ``target``, ``prompt``, ``context``, ``person``,
                ``hours``, ``rounds`` and ``learning_rate``; and the options of ``tributary job new``, such as ``study`` and ``evaluate``.
        """
        for name, advice in SIMULATION_ARGUMENTS.items():
            if options.get(name) is not None:
                raise TypeError(f"{name} is an argument of a simulation on one table: {advice}")
        federation = copy.copy(self)
        federation.progress = self.progress if progress is None else progress
        options = {**options, "base": federation._base_name(base), "positive": None if positive is None else label_text(positive)}
        return federation._train(table, options, epsilon, _settings.for_tuning(rank, passes), settings, plan)

    @overload
    def evaluate(
        self, table: str, models: Any, *, plan: Literal[False] = False, **options: Any
    ) -> pandas.DataFrame: ...
    @overload
    def evaluate(
        self, table: str, models: Any, *, plan: Literal[True], **options: Any
    ) -> Plan: ...
    def evaluate(
        self,
        table: str,
        models: Any,
        *,
        epsilon: Epsilon = DEFAULT,
        plan: bool = False,
        **options: Any,
    ) -> pandas.DataFrame | Plan:
        """Evaluates models on the agencies' records, and returns one row for each model.

        Language models have the metrics ``bits_per_token`` and ``exact_match``, and classifiers ``accuracy``, ``log_loss``
        and ``auc``; time-to-event models have ``concordance`` and ``log_loss``.
        ``METRIC_difference`` is the difference from the first model, and the columns that end in ``_low``
        and ``_high`` bound 95 % intervals. All models are evaluated on the same records: those that their jobs
        held out, if they were trained on this dataset.

        Args:
            table: The dataset's name.
            models: A list of language models on the Hugging Face hub, folders, jobs or trained models.
            epsilon: The privacy cost of all evaluations together, 1 by default; ``None`` for no differential privacy.
            plan: Whether to return the jobs and their cost instead.
            options: Those of ``tributary evaluate``, such as ``target``, ``prompt``, ``person`` and ``holdout``.
        """
        models = finished_models(models)
        names = [model_name(model) for model in models]
        data = self._ask(
            "evaluate",
            {**options, "model": names, "epsilon": _epsilon(epsilon), "plan": plan, "json": True},
            [table],
        )
        return Plan(data) if plan else comparison_frame(data, models)

    def jobs(
        self,
        *,
        dataset: str | None = None,
        state: str | None = None,
        by: str | None = None,
    ) -> pandas.DataFrame:
        """Lists the jobs that you can see, newest first.

        ``state="open"`` selects waiting and running jobs, and ``by`` selects a submitter.
        """
        return jobs_frame(self._jobs({"dataset": dataset, "state": state, "by": by}))

    @abstractmethod
    def job(self, id: str) -> Job:
        """Returns the job with this identifier, even if another Python process or a command started it."""

    def request_study(
        self,
        dataset: str,
        *,
        title: str,
        purpose: str,
        epsilon: float,
        until: date | str,
        **fields: Any,
    ) -> Study:
        """Asks the agencies that have a dataset to approve a study, once for all of its jobs.

        Args:
            dataset: The dataset's name.
            title: The study's title.
            purpose: The study's purpose, in words that a data steward can judge.
            epsilon: The maximum total that its jobs may spend from each agency's privacy budget.
            until: The study's last day.
            fields: Other keys of a study file: ``columns``, ``agencies``, ``operations``, ``research``, ``commercial``,
                ``ethics`` and ``project``.
        """
        day = until if isinstance(until, str) else f"{until:%Y-%m-%d}"
        study = {
            "title": title,
            "purpose": purpose,
            "dataset": dataset,
            "epsilon": float(epsilon),
            "until": day,
        }
        return self._request_study(
            {**study, "project": self._scope.get("project"), **fields}
        )

    def studies(self) -> pandas.DataFrame:
        """The studies that you can see, newest first."""
        return studies_frame(self._studies())

    @abstractmethod
    def study(self, hash: str) -> Study:
        """Returns the study with this hash or hash prefix."""

    def projects(self) -> pandas.DataFrame:
        """The projects of which you are a member. Operators and auditors see all projects."""
        return projects_frame(self._projects())

    def _scoped(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """The options that are given, with the study and the project of ``using`` where they name none."""
        given = {name: value for name, value in options.items() if value is not None}
        if not isinstance(given.get("periods", ()), Iterable):
            given["periods"] = [given["periods"]]
        for name in ("agencies", "without", "periods"):
            if name in given:
                given[name] = _listed(given[name])
        for name in ("agencies", "periods"):
            if given.get(name) == "":
                raise ValueError(f"{name} is empty: leave it out to use all {name}")
        if given.get("without") == "":
            del given["without"]
        if isinstance(given.get("study"), Study):
            given["study"] = given["study"].hash
        return {**self._scope, **given}

    def _with_variables(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """The options with the derived variables of the call and of ``using``, as the command takes them."""
        variables = {**self._variables, **parse_definitions(options.get("derive"))}
        return {**options, "derive": [f"{name} = {text}" for name, text in variables.items()]}

    def _ask(
        self, command: str, options: Mapping[str, Any], arguments: Sequence[str]
    ) -> Any:
        return _command.run(
            command, self._located(self._scoped(options)), arguments, echo=self.progress
        ).json()

    def _analyse(
        self,
        command: str,
        arguments: Sequence[str],
        epsilon: Epsilon,
        plan: bool,
        options: Mapping[str, Any],
    ) -> Any:
        options = {**options, "epsilon": _epsilon(epsilon), "plan": plan, "format": "json"}
        with propensity_file(options.get("overlap")) as overlap:
            data = self._ask(command, {**self._with_variables(options), "overlap": overlap}, arguments)
        return Plan(data) if plan else RESULTS[data["analysis"]](data)

    def _synthetic(
        self, data: Mapping[str, Any], folder: Path, table: str
    ) -> Synthetic:
        return Synthetic(data, folder, table, partial(self.catalogue, table))

    def _train(
        self,
        table: str,
        arguments: Mapping[str, Any],
        epsilon: Epsilon,
        own: Mapping[str, Any],
        settings: Mapping[str, Any] | None,
        plan: bool,
    ) -> Job | Plan:
        """Starts or plans a training job. ``own`` has the settings for the arguments that only the caller has."""
        changes, options = _settings.split(arguments, settings)
        if (name := options.pop("name", None)) is not None:
            changes["name"] = name
        if options.get("codes") is not None:
            options["codes"] = codes_file(options["codes"], temporary_folder())
        return self._fit(table, self._scoped({**options, "rounds": None, "epsilon": _epsilon(epsilon)}), {**own, **changes}, plan)

    def _base_name(self, base: Any) -> str:
        """The name by which a job finds its base from any folder."""
        if isinstance(base, Job):
            base._await_end(progress=self.progress)
            return self._earlier_model(base.id)
        name = model_name(base)
        return os.path.abspath(name) if os.path.isdir(name) else self._earlier_model(name)

    @abstractmethod
    def _earlier_model(self, job: str) -> str:
        """The name of the model of the job with this identifier, as a base; any other name is unchanged."""

    def _training_plan(self, table: str, job_file: str) -> Plan:
        """A training job's privacy cost against the aggregator and its colluders, for the declared record counts."""
        records = {
            entry["agency"]: entry["declared_records"] for entry in self._entries(table)
        }
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            file = Path(folder, "job.toml")
            file.write_text(job_file, encoding="utf-8")
            data = _command.run("privacy", {"job": file, "json": True}).json()
            declared = [
                records.get(agency, assumed) for agency, assumed in data["agencies"]
            ]
            data = _command.run(
                "privacy", {"job": file, "json": True, "declared": _listed(declared)}
            ).json()
        costs = {
            cost["adversary"]: cost["epsilon"] for cost in data.get("epsilon") or []
        }
        return Plan(
            {**data, "epsilon": costs.get("colluders"), "adversaries": costs},
            job_file=job_file,
        )

    @abstractmethod
    def _located(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """A command's options, plus those that select the real federation or the local folder."""

    @abstractmethod
    def _datasets(self, words: str) -> list[Entry]:
        """The catalogue's entries that match all of these words."""

    @abstractmethod
    def _entries(self, table: str) -> list[Entry]:
        """The catalogue's entries of one dataset, with its columns. It fails if no agency has the dataset."""

    @abstractmethod
    def _fit(
        self,
        table: str,
        options: dict[str, Any],
        settings: Mapping[str, Any],
        plan: bool,
    ) -> Job | Plan:
        """Drafts a job with these options, changes its settings, and starts or plans it."""

    @abstractmethod
    def _jobs(self, filters: Mapping[str, str | None]) -> list[Status]:
        """The statuses of the jobs that pass these filters of ``job list``."""

    @abstractmethod
    def _request_study(self, study: Mapping[str, Any]) -> Study:
        """Requests the study with these keys of a study file."""

    @abstractmethod
    def _studies(self) -> list[Status]:
        """The statuses of all studies."""

    @abstractmethod
    def _projects(self) -> list[Status]:
        """The statuses of all projects."""


def absolute(path: AnyPath) -> Path:
    """A path that stays valid when the working directory changes."""
    return Path(os.path.abspath(os.path.expanduser(path)))


def _epsilon(epsilon: Epsilon) -> float | str | None:
    """The value of the option ``--epsilon``."""
    if isinstance(epsilon, bool):
        raise TypeError(
            f"epsilon must be a number, or None for a result without noise, and not {epsilon}"
        )
    if isinstance(epsilon, Default):
        return None
    return "none" if epsilon is None else epsilon


def _names(values: str | Sequence[Any] | None) -> list[str]:
    """The entries of an option that takes a list with commas."""
    return [name.strip() for name in (_listed(values) or "").split(",") if name.strip()]


def _listed(values: str | Sequence[Any] | None) -> str | None:
    """The value of an option that takes a list with commas."""
    return (
        values
        if values is None or isinstance(values, str)
        else ",".join(map(str, values))
    )
