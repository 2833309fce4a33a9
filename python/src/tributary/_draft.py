"""From the arguments of ``fit`` or ``sweep`` to the files of a simulation: its tables, its job and its scenario."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from . import _network_data, _settings, _training
from ._arrays import ArrayColumn, _is_dataset, scalar_columns
from ._cards import card_path
from ._experiment import partitions
from ._experiment.datasets import Datasets
from ._experiment.seeding import derive_seed, seeded
from ._frames import cell_text, column_of, is_missing, timedelta_options, write_csv
from ._given import Given
from ._networks import DEFAULT_SEED, Program, builds_module
from ._scenario import GIVEN
from ._simulated_module import Simulation
from .run import check_options

if TYPE_CHECKING:
    from ._experiment.module.local import LocalModule

#: The arguments that name a column with a role, or give its values.
ROLES = ("target", "duration", "site", "person", "exposure")
#: The arguments that say which part of a file to read.
FILE_PARTS = ("sheet", "member", "layout", "lines_above", "positions", "pattern", "picture")
FORMATS = ("delimiter", "decimal", "encoding", "skip_rows", *FILE_PARTS, "date", "first_year", "timedeltas")
#: The arguments that list columns.
CHOICES = ("keep", "ignore", "category", "number", "text", "multilabel", "empty_means_none")
#: The other arguments of a draft.
OTHERS = (
    *("table", "test", "model", "codes", "family", "hours", "kind", "positive", "event", "keep_all", "missing", "timezone"),
    *("class_weight", "seed", "random_state", "settings", "list_format"),
)
#: The arguments that the callers use themselves.
CALLERS_OWN = ("epsilon", "strategy", "callbacks", "out", "progress")


class Draft:
    """The checked arguments of one call. Nothing is read or written before ``write``."""

    def __init__(
        self,
        arguments: Mapping[str, Any],
        caller: Callable[..., Any],
        command: str,
        implies_network: bool,
        also_known: Iterable[str] = (),
        seeds: Sequence[int] = (),
    ) -> None:
        """``arguments`` are those of ``fit``, and may include options of ``command``, which will run the job.

        ``implies_network`` says that the training needs gradients, so that the default model is a perceptron. ``seeds`` are those
        of a sweep, each of which gets its own module if ``model`` is a function.
        """
        rest = {name: value for name, value in arguments.items() if name not in CALLERS_OWN}
        self._roles, self._formats, self._choices, own = (
            {name: rest.pop(name, None) for name in names} for names in (ROLES, FORMATS, CHOICES, OTHERS)
        )
        self._own, has_module = own, own["model"] is not None
        if own["seed"] is not None and own["random_state"] is not None:
            raise TypeError("seed and random_state are the same setting: give one of them")
        if has_module and any(each is not None for each in (self._choices["text"], own["codes"], self._choices["multilabel"])):
            raise TypeError("text, codes and multilabel are for the built-in models: leave out either them or model")
        if has_module and (own["list_format"] or self._choices["empty_means_none"]):
            raise TypeError("list_format and empty_means_none are for the built-in models: leave out either them or model")
        if has_module and own["class_weight"] is not None:
            raise TypeError("class_weight is for the built-in models: give a module a weighted loss, such as nn.CrossEntropyLoss(weight=...)")
        self._seed_settings = _settings.for_seed(own["random_state"] if own["seed"] is None else own["seed"])
        stated_seed = dict(_settings.flatten(own["settings"] or {})).get("seed")
        self._seeds = [*seeds] or [self._seed_settings.get("seed", DEFAULT_SEED) if stated_seed is None else stated_seed]
        self._arguments = dict(rest)
        self._program = Program.take(own["model"], None, rest, self._seeds[0], is_simulated=True) if has_module else None
        #: After ``write``, the module of each seed or one for all, and the file of each seed's network if they differ.
        self.modules: list[LocalModule] = []
        self.networks: dict[str, Path] = {}
        self._bounds = rest.pop("bounds", None) if has_module else None
        self._encoder = rest.pop("base", None) if self._choices["text"] is not None else None
        #: The settings that the arguments stand for, and the options of the command.
        self.changes, self.options = _settings.split(rest, own["settings"])
        check_options(command, {name: value for name, value in self.options.items() if name != "cluster"}, caller, also_known)
        if has_module and command == "run":
            self.options = {"no_comparisons": True, **self.options}
        if implies_network and own["family"] == "trees":
            raise ValueError('trees are grown by boosting, so they take neither an algorithm nor a strategy: use family="mlp" or model=')
        wants_perceptron = implies_network or self.changes.get("model.hidden") is not None
        if own["family"] is None and not has_module and self._roles["duration"] is None and wants_perceptron:
            own["family"] = "mlp"
        self._datasets: Datasets | None = None
        #: The agency of each test record, if every agency has its own test set.
        self.test_sites: list[str] | None = None
        with self._reading():
            self._agencies = self._read_partitions()
        if self._roles["target"] is None and not has_module:
            raise TypeError("fit needs a target, unless model is a self-supervised network")
        if own["test"] is not None and self.changes.get("partition.test_share") is not None:
            raise TypeError("test is a separate test set, and test_share holds out a part of the table: give one of them")
        #: Whether the data say which agency has each record.
        self.has_sites = self._roles["site"] is not None

    def write(
        self, out: Path, epsilon: Any, changes: Mapping[str, Any], simulation: Simulation
    ) -> tuple[Given, Program | None, tuple[dict[str, Any], ...]]:
        """Writes the files into the results folder, with these settings, and shows the decisions about the table.

        Returns the table, the network's program if there is one, and those decisions.
        """
        own, formats, folder = self._own, self._formats, out / GIVEN
        table, network, test = own["table"], None, None
        if self._program:
            table, network, test = self._write_network(self._program, folder, simulation)
            # In a sweep, each run states its own privacy, and those that this module cannot have are skipped.
            epsilon = None if self.modules[0].network.python and "privacy.mode" not in changes else epsilon
        given = Given(table, self._roles)
        if given.columns and (formats["delimiter"] or formats["encoding"]):
            raise TypeError("delimiter and encoding describe a file, and this table is in memory: leave them out")
        if given.columns and any(formats[name] is not None for name in FILE_PARTS):
            raise TypeError(f"{', '.join(FILE_PARTS)} describe a file, and this table is in memory: leave them out")
        if own["test"] is not None and not self._program:
            test = _write_test(own["test"], self.test_sites, given, folder / "test.csv", formats["encoding"])
        settings = {
            **self._seed_settings,
            **({"partition.keep_row_numbers": True} if self._reads_anew(simulation) else {}),
            **_weights(given, own["class_weight"]),
            **({"partition.test": str(test.absolute())} if test else {}),
            # The draft would merge small sites, but every partition is an agency.
            **({"agencies": self._agencies} if self._agencies else {}),
            **changes,
        }
        list_format = given.format_options(own["list_format"])
        options = {
            **given.roles,
            **given.column_options(self._choices, infers_kind=own["kind"] is None and self._roles["exposure"] is None, lists=list_format),
            "list_format": list_format,
            **{name: given.label_text(own[name]) for name in ("positive", "event")},
            **{name: own[name] for name in ("kind", "family", "keep_all", "timezone", "hours")},
            **formats,
            **timedelta_options(scalar_columns(own["table"]) if self._program else given.columns or ()),
            "target": given.targets,
            "codes": _training.codes_file(own["codes"], folder),
            "missing": own["missing"] if isinstance(own["missing"], Mapping) else _texts(own["missing"]),
            "network": network,
            "base": None if self._encoder is None else os.path.expanduser(self._encoder),
        }
        file = given.file(folder / "table.csv", formats["encoding"], formats["skip_rows"], formats["pattern"])
        decisions = _training.draft(file, folder, epsilon, options, settings)
        if self._agencies:
            decisions = [each for each in decisions if each["column"] != given.roles["site"]]
        return given, self._program, _training.show_decisions(decisions, bool(self.options.get("verbose")))

    def _reading(self) -> AbstractContextManager[None]:
        """Lets the seed determine the values that a dataset with random transforms gives when it is first read."""
        return seeded(derive_seed("table", self._seeds[0])) if self._program else nullcontext()

    def _reads_anew(self, simulation: Simulation) -> bool:
        return any(module.datasets and (module.training_reason or simulation.has_own_training) for module in self.modules)

    def _read_partitions(self) -> list[str] | None:
        """Separates a test set from the table and joins its partitions. Returns the partitions' agencies, if it has any."""
        own, roles = self._own, self._roles
        own["table"], own["test"] = partitions.split_test(own["table"], own["test"])
        if partitions.is_pair(own["table"]) and roles["target"] is None:
            own["table"], roles["target"] = own["table"]
        pooled = partitions.pool(own["table"], roles["target"], own["test"], for_network=self._program is not None)
        if self._program and not self._program.fill_values:
            self._datasets = Datasets.find([*pooled.parts.values()] if pooled else [own["table"]])
        if pooled is None:
            return None
        if tests := partitions.pool_tests(own["test"], pooled, roles["target"], for_network=self._program is not None):
            has_own_targets = partitions.is_pair(next(iter(tests.parts.values())))
            own["test"], self.test_sites = (tests.table, tests.target) if has_own_targets else tests.table, tests.sites
        if roles["site"] is not None:
            raise TypeError("the partitions already say which agency has each record: leave out site")
        own["table"], roles["target"], roles["site"] = pooled.table, pooled.target, pooled.sites
        return pooled.agencies

    def _write_network(self, program: Program, folder: Path, simulation: Simulation) -> tuple[Path, Path, Path | None]:
        """Returns the files of the records, of the network and of the test records. The target leaves the roles."""
        data, roles, formats = self._own["table"], self._roles, self._formats
        is_bare = _network_data.is_bare_array(data)
        data = _network_data.name_roles(data, roles)
        target = roles.pop("target")
        program.targets = [target] if isinstance(target, str) else list(target or ())
        if is_bare:
            program.expect_bare_array()
        with self._reading():
            # Without noise, bounds protect nothing, and would only make the test scores differ from PyTorch's.
            test_inputs = {} if simulation.has_noise else self._describe_test_inputs(program, folder)
            table, columns = _network_data.as_file(data, folder / "table.parquet", self._bounds, formats, program.fill_values, test_inputs)
        if _texts(self._own["missing"]) and any(column.shape for column in columns.values()):
            raise TypeError("missing does not apply to arrays: replace their fill values by NaN, or list them in the file's card")
        if _is_dataset(data) and [*columns] == ["x", "y"] and not program.inputs:
            # A dataset of pairs holds inputs and targets.
            program.targets = program.targets or ["y"]
        columns = {name: column for name, column in columns.items() if name not in roles.values()}
        simulation = replace(simulation, datasets=self._datasets)
        network = self._export_each_seed(program, columns, folder, not isinstance(data, (str, os.PathLike)), simulation)
        test = self._own["test"]
        if test is None:
            return table, network, None
        if isinstance(test, (str, os.PathLike)) and os.path.isdir(test) and "picture" in columns:
            # Held-out pictures are read in the size of the others.
            return table, network, Path(test)
        with self._reading():
            return table, network, self._write_network_test(program, folder, program.targets)[0]

    def _export_each_seed(self, first: Program, columns: Mapping[str, ArrayColumn], folder: Path, is_ordered: bool, simulation: Simulation) -> Path:
        """Returns the file of the first seed's network."""
        files = [first.write(columns, folder / "network.toml", is_ordered=is_ordered, simulation=simulation)]
        programs, model, repeated = [first], self._own["model"], replace(simulation, is_repeated=True)
        for seed in self._seeds[1:] if builds_module(model) else ():
            programs.append(Program.take(model, first.targets, dict(self._arguments), seed, is_simulated=True))
            files.append(programs[-1].write(columns, folder / f"seed-{seed}" / "network.toml", is_ordered=is_ordered, simulation=repeated))
        for file in files[1:]:
            # A trainer looks for a network's frozen tensors beside the job.
            for tensors in file.parent.glob("tensors-*.safetensors"):
                shutil.copy(tensors, folder)
        self.modules = [program.local for program in programs if program.local]
        _check_starts(self.modules, simulation)
        self.networks = {str(seed): file.absolute() for seed, file in zip(self._seeds, files) if len(files) > 1}
        return files[0]

    def _describe_test_inputs(self, program: Program, folder: Path) -> dict[str, ArrayColumn]:
        """Returns the columns of a test set in memory that are no targets."""
        if isinstance(self._own["test"], (str, os.PathLike, type(None))):
            return {}
        targets = program.targets or ["y"]
        return {name: column for name, column in self._write_network_test(program, folder, targets)[1].items() if name not in targets}

    def _write_network_test(self, program: Program, folder: Path, targets: list[str]) -> tuple[Path, dict[str, ArrayColumn]]:
        test = self._own["test"]
        if partitions.is_pair(test):
            test = {**_network_data.name_roles(test[0], {}), _only_target(targets): test[1]}
        test = _network_data.name_roles(test, {})
        if self.test_sites:
            test = {**test, self._roles["site"]: self.test_sites}
        return _network_data.as_file(test, folder / "test.parquet", None, self._formats, program.fill_values)


def _write_test(test: Any, sites: list[str] | None, training: Given, path: Path, encoding: str | None) -> Path:
    """Returns the file of a built-in model's test set, whose columns have the names of the training table's."""
    if not partitions.is_pair(test):
        given = Given(test, {})
        columns = given.columns
    else:
        given = Given(test[0], {"target": test[1]})
        name = _only_target(training.targets)
        columns = [replace(column, name=name) if column is given.labels else column for column in given.columns]
    if sites:
        columns = [*columns, column_of(training.roles["site"], sites)]
    if not columns:
        return given.file(path, encoding)
    if absent := [name for name in training.targets if name not in (column.name for column in columns)]:
        raise ValueError(f"test has no column {absent[0]!r}: add the target, or pass the pair test=(inputs, targets)")
    # Without a card of its own, the test set is read like the training table.
    card_path(path).unlink(missing_ok=True)
    return write_csv(path, columns)


def _only_target(targets: list[str]) -> str:
    if len(targets) != 1:
        raise TypeError(f"test=(inputs, targets) needs one target, and the model has {len(targets)}: pass one table with all columns")
    return targets[0]


def _texts(values: Any) -> list[str]:
    """One value or several, as texts."""
    is_one = isinstance(values, (str, bytes)) or not hasattr(values, "__iter__")
    return [cell_text(value) for value in ([values] if is_one else values) if not is_missing(value)]


def _weights(given: Given, class_weight: Mapping[Any, float] | str | None) -> dict[str, Any]:
    """The setting for class weights, if there are any."""
    if class_weight is None:
        return {}
    if isinstance(class_weight, Mapping):
        return {_training.CLASS_WEIGHTS: {given.label_text(label): weight for label, weight in class_weight.items()}}
    if class_weight != "balanced" or given.labels is None:
        raise ValueError('class_weight must be a dictionary of weights by label or, for a table in memory, "balanced"')
    return {_training.CLASS_WEIGHTS: _training.balanced_weights(given.labels.values)}


def _check_starts(modules: Sequence[LocalModule], simulation: Simulation) -> None:
    """Refuses the modules of several seeds if Python could not tell from a job which of them to use."""
    firsts = {module.start: module for module in reversed(modules)}
    for module in modules:
        is_used = module.training_reason or module.scores or simulation.has_own_training
        if is_used and not module.has_buffers_of(firsts[module.start]):
            raise ValueError("the seeds' modules differ only in their buffers: give a layer random starting values, or call fit for each seed")
