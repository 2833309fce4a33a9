"""From a PyTorch module, its loss and the description of a dataset to the network of a job.

``fit`` and federations share this module. The export sees only made-up records within the columns' bounds.
"""

from __future__ import annotations

import copy
import functools
import importlib
import inspect
import itertools
import math
import re
import shutil
from collections import Counter
from collections.abc import (
    Callable,
    Iterable,
    Iterator,
    Mapping,
    MutableMapping,
    Sequence,
)
from contextlib import suppress
from dataclasses import InitVar, dataclass, field, fields, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from ._arrays import ArrayColumn, has_other_scale
from ._experiment.seeding import seeded
from ._messages import warn
from ._models import tables
from ._models.files import BASE_FILE, CARD_JSON, FILL_VALUES_FILE, TENSOR_FILE
from ._progress import Display
from ._scenario import temporary_folder
from ._toml import _value
from .export import ExportError, Network, export, load
from .export.refusals import unsupported
from .model import load_model

if TYPE_CHECKING:
    from torch import Tensor, nn

    from ._experiment.module.local import LocalModule
    from ._simulated_module import Simulation

#: PyTorch's words for a tensor that should have held integers or booleans.
WRONG_TYPE = re.compile(r"\blong|bool|integer|scalar type|indices|target size", re.IGNORECASE)
#: PyTorch's words for a class that has no output.
NO_SUCH_CLASS = re.compile(r"out of bounds|class values must|target out of range", re.IGNORECASE)
#: The combinations of types that are tried at most.
MAX_TRIALS = 81
#: The most metrics that a job's network may have.
MAX_METRICS = 8
#: The type of an array on a card, which does not say whether its elements are whole numbers.
UNKNOWN_TYPE = "float"
#: The seed of a run that states none.
DEFAULT_SEED = 1

Converted = TypeVar("Converted", Network, "LocalModule")


@dataclass
class Program:
    """A researcher's module, and the arguments of ``fit`` that say how it learns."""

    module: nn.Module
    targets: list[str]
    loss: Callable[..., Tensor] | None = None
    metrics: Mapping[str, Any] | None = None
    inputs: str | Sequence[str] | None = None
    prediction: str | int | None = None
    base: Any = None
    loss_bounds: tuple[float, float] | None = None
    microbatch: int | None = None
    origin: Any = None
    #: Whether no real agency will receive the module's tensors.
    is_simulated: InitVar[bool] = False
    #: After ``write`` for a simulation, the module with the work that it does there.
    local: LocalModule | None = field(default=None, init=False)
    #: Why the earlier job's module could not be exported, if it could not.
    _stage_refusal: str | None = field(default=None, init=False)
    _was_on_gpu: bool = field(default=False, init=False)
    #: A copy of the released model of an earlier job, if that is the base.
    _stage: Path | None = field(default=None, init=False)
    #: The fill values by column: those of the earlier job, and after ``write`` those of the dataset.
    fill_values: dict[str, Sequence[float]] = field(default_factory=dict, init=False)
    #: The bounds of the earlier job's inputs, by column.
    _stage_bounds: dict[str, tuple[float, float]] = field(default_factory=dict, init=False)
    #: The earlier job's named classes by column, unless a new layer predicts them.
    _stage_classes: dict[str, list[str]] = field(default_factory=dict, init=False)

    #: Whether a target of classes gets an accuracy. That changes the network's hash, which agencies' policies may list.
    adds_accuracy: bool = field(default=True, init=False)

    #: After ``write``, the network and a number within the bounds of each of its columns.
    _exported: tuple[Network, dict[str, float]] | None = field(default=None, init=False)

    def __post_init__(self, is_simulated: bool) -> None:
        from .export.base import find_stage

        names_job = self.origin not in (None, "untrained", "public")
        if earlier := find_stage(self.module, self.origin if names_job else self.base, is_simulated):
            model = load_model(earlier)
            if is_simulated and not model._stored.parse(CARD_JSON):
                raise ExportError(
                    f"the module has the weights of a model without its {CARD_JSON}, which states the privacy cost: export that model "
                    "again. An agency's own model from a run with local tensors has no card, and cannot be continued"
                )
            section = model.description["model"]
            self._stage_refusal = section.get("python", {}).get("reason")
            if names_job:
                self.origin = model
            elif "base" in section or "python" in section:
                # Its tensors are in two files or have no steps, and a base is one network in one file.
                self.origin, self.base = model, None
            else:
                self._stage = earlier
            self.fill_values = tables.fill_values(model._stored)
            arrays = {each["column"]: each for each in model.description["data"].get("features", []) if each["kind"] == "array"}
            self._stage_bounds = {name: (arrays[name]["min"], arrays[name]["max"]) for name in model.columns if name in arrays}
            shapes = Counter(tuple(each.shape) or (1,) for each in self.module.parameters() if not hasattr(each, "materialize"))
            lost = Counter(tuple(each["shape"]) for each in model.description["model"].get("tensors", [])) - shapes
            classes = model.description["data"].get("class_names", {})
            self._stage_classes = {name: classes[name] for name in classes if not lost or name in model.columns}

    @classmethod
    def take(cls, model: Any, target: Any, arguments: MutableMapping[str, Any], seed: int = DEFAULT_SEED, is_simulated: bool = False) -> Program:
        """Removes the program's arguments from those of a call. ``model`` is a module, which is never changed, or builds one."""
        module = _build(model, seed) if builds_module(model) else model
        if not hasattr(module, "named_parameters"):
            advice = "; a built-in model is chosen with family=" if isinstance(module, str) else ""
            raise TypeError(f"model must be a torch.nn.Module, or a function that returns one, and not {module!r}{advice}")
        own = {each.name: arguments.pop(each.name, None) for each in fields(cls)[2:] if each.init}
        tensors = (*module.parameters(), *module.buffers())
        # A loss may refer to the caller's module, as a penalty on its weights does, so a copy is the last resort.
        is_ready = all(tensor.is_cpu and not hasattr(tensor, "materialize") for tensor in tensors)
        program = cls(module if is_ready else _copied(module).cpu(), _listed(target), is_simulated=is_simulated, **own)
        program._was_on_gpu = any(tensor.is_cuda for tensor in tensors)
        return program

    def expect_bare_array(self) -> None:
        """Gives the column ``x`` the fill values of the earlier job's only input, for which a bare array stands."""
        if len(self._stage_bounds) == 1:
            self.fill_values["x"] = self.fill_values.get(next(iter(self._stage_bounds)), ())

    def write(self, columns: Mapping[str, ArrayColumn], path: Path, *, is_ordered: bool = False, simulation: Simulation | None = None) -> Path:
        """Exports the network for a dataset's numeric columns, and writes the file that ``--network`` takes.

        ``is_ordered`` says that the user chose the order of the columns, which can then stand for that of the arguments.
        Without a ``simulation``, the network is for real nodes.
        """
        named = [*_listed(self.inputs), *self.targets]
        columns = {name: column for name, column in columns.items() if name in named or not column.classes}
        inputs = _listed(self.inputs) or self._choose_inputs(columns, is_ordered)
        for name in [*inputs, *self.targets]:
            if name not in columns:
                raise ValueError(
                    f"{name!r} is not among the columns of numbers or arrays, {[*columns]}. Classes must be numbers from 0, "
                    "or names in a file, and a folder of pictures needs a card with `columns.picture.array`"
                )
            if not math.isfinite(columns[name].min):
                raise ValueError(
                    f"the card describes {name!r} as a vector, which has no bounds: describe it as "
                    f"`array = {{ shape = {[*columns[name].shape]}, min = ..., max = ... }}`"
                )
        learned = f"learns {', '.join(self.targets)}" if self.targets else "has no target"
        unused = [name for name in columns if name not in inputs and name not in self.targets]
        if not (simulation and simulation.is_repeated):
            Display().say(f"The network reads {', '.join(inputs)} and {learned}." + f" It does not use {', '.join(unused)}." * bool(unused))
        self.fill_values = {name: column.fill_values for name, column in columns.items() if column.fill_values}
        used = {name: _renumbered(columns[name], self._stage_classes.get(name, [])) for name in [*inputs, *self.targets]}
        network = self._export(used, simulation)
        self._exported = network, {name: min(max(1, column.min), column.max) for name, column in used.items()}
        self.module = _copied(self.module)
        path.parent.mkdir(parents=True, exist_ok=True)
        for outdated in path.parent.glob("tensors-*.safetensors"):
            outdated.unlink()
        classes = "".join(f"{_value(name)} = {_value(used[name].classes)}\n" for name in used if used[name] is not columns[name])
        path.write_text(network.to_toml(path.parent) + (f"\n[data.class_names]\n{classes}" if classes else ""), encoding="utf-8")
        return path

    def agencies_to_leave_out(self, cards: Mapping[str, Mapping[str, Any]]) -> list[str]:
        """Returns, with a warning, the agencies whose records would teach nothing because their ``cards`` lack targets."""
        from .export.trials.absent_targets import has_loss_without

        left_out = []
        for agency, columns in cards.items():
            offered = {name.casefold() for name in columns}
            absent = [name for name in self.targets if name.casefold() not in offered]
            if not absent or not self._exported:
                continue
            network, record = self._exported
            if len(absent) == len(self.targets):
                warn([f"{agency} is left out, because it does not offer {' or '.join(absent)}"])
            elif not has_loss_without(network, self.module, record, absent):
                problem = f"{agency} is left out, because it does not offer {', '.join(absent)}, and the loss needs the targets together"
                warn([f"{problem}: to learn from its other targets, reduce each target's loss to one number before adding them"])
            else:
                continue
            left_out.append(agency)
        return left_out

    def load(self, folder: Path) -> nn.Module:
        """Returns the trained module for the model in a folder, and puts the earlier stage beside that model."""
        (folder / FILL_VALUES_FILE).unlink(missing_ok=True)
        if self._stage:
            (folder / BASE_FILE).write_bytes(self._stage.read_bytes())
        return self._load_copy(load_model(folder))

    def load_personalised(self, folder: Path) -> dict[str, nn.Module]:
        """Returns each agency's trained module, if some tensors have stayed at the agencies of the run in this folder."""
        files = sorted((folder / "run" / "models").glob("*.safetensors"))
        return {file.stem: self._load_copy(self._with_companions(file, folder), self._stage) for file in files}

    def _load_copy(self, model: Any, base: Path | None = None) -> nn.Module:
        from .export.base import forgetting_unchanged

        with forgetting_unchanged(self.module):
            return load(_copied(self.module), model, base)

    def _with_companions(self, file: Path, folder: Path) -> Path:
        """Returns a copy of an agency's model beside the frozen tensors of its run. The run's card does not hold for that model."""
        target = temporary_folder()
        for source in filter(Path.is_file, (file, folder / TENSOR_FILE)):
            shutil.copy(source, target)
        return target / file.name

    def _choose_inputs(self, columns: Mapping[str, ArrayColumn], is_ordered: bool) -> list[str]:
        arguments, free = _arguments(self.module), [name for name in columns if name not in self.targets]
        every = list(inspect.signature(self.module.forward).parameters)
        optional = [name for name in every if name in free and name not in arguments]
        if (arguments or optional) and all(name in free for name in arguments):
            return [*arguments, *optional]
        # In the models of transformers, every argument is optional.
        arguments, free = arguments or every[:1], [name for name in free if name not in optional]
        arrays = [name for name in free if columns[name].shape]
        for choice in (free, arrays):
            if len(choice) == len(arguments) and (is_ordered or len(choice) == 1):
                return [*choice, *optional]
        if len(arguments) == 1 and free and not arrays and not optional and is_ordered:
            return free
        raise ValueError(f"forward() takes {arguments}, and the data have {free}: list its columns in order with inputs=[...]")

    def _export(self, columns: Mapping[str, ArrayColumn], simulation: Simulation | None) -> Network:
        from .export.objective import default_loss
        from .export.trials.coupling import POOLED

        module, loss = self.module, self.loss
        metrics = {name: (metric,) if callable(metric) else metric for name, metric in (self.metrics or {}).items()}
        arguments = inspect.signature(module.forward).parameters
        # A module that takes the targets may compute the loss itself.
        if not loss and not all(name in arguments for name in self.targets):
            target = columns[self.targets[0]]
            if (target.min, target.max, target.dtype) == (0, 1, UNKNOWN_TYPE):
                raise ValueError(
                    f"the card does not say whether {self.targets[0]!r} holds classes or amounts from 0 to 1: pass "
                    "loss=nn.BCEWithLogitsLoss() or loss=nn.MSELoss()"
                )
            loss = default_loss(target.min, target.max)
        inputs = [name for name in columns if name not in self.targets]
        if len(_arguments(module)) == 1 < len(inputs) and not any(columns[name].shape or name in [*arguments][1:] for name in inputs):
            module, loss, metrics = _with_stacked_columns(module, loss, metrics, bool(self.targets))
        options: dict[str, Any] = {"microbatch": self.microbatch} if self.microbatch else {}
        options.update(target=self.targets, loss=loss, metrics=metrics, loss_bounds=self.loss_bounds, base=self._stage or self.base)
        options["origin"] = self.origin
        bounds = self._compare_with_stage({name: (columns[name].min, columns[name].max) for name in inputs})
        options["missing"] = {name: (low + high) / 2 for name, (low, high) in bounds.items() if not low <= 0 <= high}
        options["prediction"] = self.prediction

        def try_types(convert: Callable[[nn.Module, dict[str, Tensor], dict[str, Any]], Converted]) -> Converted:
            """Converts with floats, and with booleans or integers for those columns that PyTorch does not accept as floats."""
            errors: list[Exception] = []
            for example in itertools.islice(_examples(columns, self.targets, is_typed=loss is not self.loss), MAX_TRIALS):
                try:
                    return _convert_with_classes(convert, module, example, columns, options, self.loss, self.adds_accuracy)
                except Exception as error:
                    if not WRONG_TYPE.search(str(error)):
                        raise
                    errors.append(error)
            raise next((error for error in errors if getattr(error, "is_unsupported", False)), errors[0])

        if simulation is None:
            network = try_types(lambda module, example, options: export(module, example, **options))
            # A named algorithm has a fixed learning rate, so the scale of its loss matters. The export warns of a pooled loss.
            if self.adds_accuracy and network.difference not in (None, POOLED):
                warn([f"the steps at real agencies differ from PyTorch's: {network.difference}"])
            return network
        self.local = simulation.assign_work(self._convert_for(simulation, try_types), columns, self._was_on_gpu)
        return self.local.network

    def _convert_for(self, simulation: Simulation, try_types: Callable[[Any], LocalModule]) -> LocalModule:
        """Exports the module or, if only the export is at fault and no run needs it, keeps the module in Python."""
        from ._experiment.module.conversion import describe_module, export_module

        try:
            if self._stage_refusal and not simulation.has_noise:
                # An export would now succeed with fixed running statistics, and so train otherwise than the earlier run.
                raise unsupported(self._stage_refusal)
            return try_types(functools.partial(export_module, wrong_type=WRONG_TYPE))
        except ExportError as error:
            if not error.is_unsupported or not simulation.stays_in_python:
                raise
            if simulation.needs_record_gradients:
                error.args = (f"{error}\n  Only DP-SGD and real agencies need this: with epsilon=None, the module trains in Python",)
                raise
            refusal = error
        if self._stage:
            # Only a network with steps can have a base.
            self.origin, self._stage = load_model(self._stage), None
        return try_types(functools.partial(describe_module, refusal=refusal, origin=self.origin, has_noise=simulation.has_noise))

    def _compare_with_stage(self, bounds: Mapping[str, tuple[float, float]]) -> dict[str, tuple[float, float]]:
        """Returns the bounds that determine each input's replacement for missing values, and warns of inputs on another scale.

        An input on the scale of the earlier job keeps that job's replacement, which its weights have learned.
        """
        earlier, chosen = self._stage_bounds, dict(bounds)
        if len(earlier) == len(bounds) == 1:
            earlier = dict(zip(bounds, earlier.values()))
        for name in (name for name in bounds if name in earlier):
            (low, high), (earlier_low, earlier_high) = bounds[name], earlier[name]
            if has_other_scale(bounds[name], earlier[name]):
                problem = f"{name} ranges from {low:g} to {high:g}, but the earlier model read {earlier_low:g} to {earlier_high:g}"
                warn([f"{problem}: check the units, and replace fill values by NaN or list them in the file's card"])
            else:
                chosen[name] = earlier[name]
        return chosen


def _renumbered(column: ArrayColumn, earlier: Sequence[str]) -> ArrayColumn:
    """Gives named classes the numbers that they had in an earlier job. New classes first take those of absent ones."""
    if set(earlier).isdisjoint(column.classes):
        return column
    new = (name for name in column.classes if name not in earlier)
    kept = [name if name in column.classes else next(new, name) for name in earlier]
    classes = (*kept, *new)
    return replace(column, max=len(classes) - 1, classes=classes)


def _copied(module: nn.Module) -> nn.Module:
    from .export.state import copied

    return copied(module)


def builds_module(model: Any) -> bool:
    """Whether the argument ``model`` is a function or a class, as against a module."""
    return isinstance(model, type) or (callable(model) and not hasattr(model, "named_parameters"))


def _build(function: Callable[[], Any], seed: int) -> Any:
    """Returns what the function builds after ``torch.manual_seed(seed)``."""
    try:
        inspect.signature(function).bind()
    except TypeError as error:
        raise TypeError(f"a function or class that builds the model must take no arguments ({error}): pass model=lambda: Net(...)") from None
    importlib.import_module("torch")
    with seeded(seed):
        return function()


def _convert_with_classes(
    convert: Callable[[nn.Module, dict[str, Tensor], dict[str, Any]], Converted],
    module: nn.Module,
    example: dict[str, Tensor],
    columns: Mapping[str, ArrayColumn],
    options: Mapping[str, Any],
    own_loss: Any,
    adds_accuracy: bool,
) -> Converted:
    """Converts with targets that the loss accepts. Their bounds may be an ignored class, far from the real ones.

    With ``adds_accuracy``, a single target of classes gets an accuracy, unless the user's metrics have one or leave no room for it.
    """
    import torch

    from ._experiment.accuracy import find_accuracy
    from .export.objective import Objective, returned_loss
    from .export.state import unchanged

    targets = [name for name in options["target"] if columns[name].min % 1 == columns[name].max % 1 == 0]

    def accepts(record: Mapping[str, Tensor]) -> bool:
        objective = Objective.bind(module, record, options["target"], options["prediction"])
        try:
            with unchanged(module), torch.no_grad():
                module.eval()
                if called := objective if options["loss"] else objective.with_own_loss():
                    values = list(called.columns.values())
                    called.score(options["loss"] or returned_loss, called.call(values), values)
        except Exception as error:  # noqa: BLE001
            # The export reports any other error.
            return not NO_SUCH_CLASS.search(str(error))
        return True

    first = {name: (example[name].long() % 2 + max(columns[name].min, 0)).to(example[name].dtype) for name in targets}
    valid, impossible = {**example, **first}, []
    for name in targets if targets and accepts(valid) else ():
        low, high = columns[name].min, columns[name].max
        for value in (low, high, low + 1, high - 1):
            if not accepts({**valid, name: torch.full_like(valid[name], value)}):
                example = {**example, name: first[name]}
                impossible += [(name, value)] if value in (low, high) else []
    metrics = dict(options["metrics"])
    if adds_accuracy and len(targets) == len(options["target"]) == 1 and "accuracy" not in metrics and len(metrics) < MAX_METRICS:
        objective, column = Objective.bind(module, example, targets, options["prediction"]), columns[targets[0]]
        # The export reports a module that fails on the example.
        with suppress(Exception):
            accuracy = find_accuracy(objective, own_loss, column.min, column.max)
            metrics.update({"accuracy": (accuracy, 0, 1)} if accuracy else {})
    converted = convert(module, example, {**options, "metrics": metrics})
    for name, value in impossible:
        problem = f"{name} goes {'up' if value > 0 else 'down'} to {value:g}, and the module has no output for that class"
        remedy = f"number the classes from 0, with an output each, and mark missing labels by NaN or with ignore_index={value:g}"
        if value < 0 or columns[name].shape:
            raise ExportError(f"{problem}: {remedy}")
        # A card's upper bound of a number need not occur in any record.
        warn([f"{problem}. Such records teach it nothing, and falsify the loss of an evaluation round: {remedy}"])
    # The network gives such a record a loss of 0, whereas the module leaves it out of a simulation's test loss.
    return converted if isinstance(converted, Network) or not impossible else replace(converted, scores=True)


def columns_of_cards(cards: Iterable[Mapping[str, Any]], ignored: Sequence[Any]) -> dict[str, ArrayColumn]:
    """The columns of numbers or arrays, as the first card that has each describes it. Vectors have no bounds.

    A fill value must be on all cards, because it may be a real value at another agency.
    """
    fill_values: dict[str, set[float]] = {}
    found: dict[str, ArrayColumn] = {}
    for name, card in itertools.chain.from_iterable(columns.items() for columns in cards):
        numbers = {float(text) for text in card.get("missing", []) if tables.NUMBER.fullmatch(text)}
        fill_values[name] = fill_values.get(name, numbers) & numbers
        levels = card.get("category", {}).get("values", [])
        if (name in found and not found[name].classes) or name in ignored:
            continue
        if "vector" in card:
            found[name] = ArrayColumn((card["vector"]["length"],), -math.inf, math.inf, "float32")
        elif kind := card.get("array") or card.get("number"):
            dtype = "int64" if kind.get("whole") else UNKNOWN_TYPE if "array" in card else "float32"
            found[name] = ArrayColumn(tuple(kind.get("shape", ())), kind["min"], kind["max"], dtype)
        elif levels and all(map(str.isdigit, levels)):
            found[name] = ArrayColumn((), min(map(int, levels)), max(map(int, levels)), "int64")
        elif levels and all(level.lower() in ("true", "false", "yes", "no") for level in levels):
            found[name] = ArrayColumn((), 0, 1, "bool")
        elif not all(map(tables.NUMBER.fullmatch, levels)):
            classes = tuple(dict.fromkeys([*(found[name].classes if name in found else ()), *levels]))
            found[name] = ArrayColumn((), 0, len(classes) - 1, "int64", classes=classes)
    return {name: replace(column, fill_values=tuple(sorted(fill_values[name]))) for name, column in found.items()}


def _examples(columns: Mapping[str, ArrayColumn], targets: Sequence[str], is_typed: bool) -> Iterator[dict[str, Tensor]]:
    """Made-up records, by increasing number of columns that are not floats. With ``is_typed``, binary targets begin as integers."""
    import torch

    generator, variants = torch.Generator().manual_seed(1), []
    for name, column in columns.items():
        values = column.min + (column.max - column.min) * torch.rand(column.shape, generator=generator)
        whole = [values.round().bool()] * ((column.min, column.max) == (0, 1)) + [values.round().long()]
        if values.numel() == 1 and name in (targets or columns):
            # The loss's bounds follow from this one number, so it must not be close to 0 by chance.
            values = torch.full_like(values, max(column.min, column.max, key=abs))
        if is_typed and name in targets and not column.dtype.startswith("float") and 0 <= column.min < column.max <= 1:
            variants.append([whole[-1], values])
        else:
            variants.append([values, *whole] if column.min % 1 == column.max % 1 == 0 else [values])
    # The targets are the last columns, and the likeliest to be integers.
    for count in range(len(variants) + 1):
        for changed in itertools.combinations(reversed(range(len(variants))), count):
            chosen = (each[1:] if at in changed else each[:1] for at, each in enumerate(variants))
            yield from (dict(zip(columns, record)) for record in itertools.product(*chosen))


def _with_stacked_columns(module: nn.Module, loss: Any, metrics: Mapping[str, Any], has_target: bool) -> tuple[Any, Any, Any]:
    """A module, loss and metrics that take separate columns of numbers, in place of one matrix of these columns."""
    import torch

    class Stacked(type(module)):  # type: ignore[misc]
        stacks_columns = True

        def forward(self, *columns: Tensor) -> Any:
            return super().forward(torch.stack(columns, 1))

    def stacked(score: Any) -> Any:
        if len(_arguments(score)) == 1:
            return score
        return lambda output, *columns: score(output, torch.stack(columns, 1))

    module = copy.copy(module)
    module.__class__ = Stacked
    if has_target:
        return module, loss, metrics
    metrics = {name: (stacked(score), *bounds) for name, (score, *bounds) in metrics.items()}
    return module, stacked(loss or torch.nn.functional.mse_loss), metrics


def _arguments(function: Any) -> list[str]:
    """The names of the arguments that a function or a module's ``forward`` needs."""
    parameters = inspect.signature(getattr(function, "forward", function)).parameters.values()
    return [each.name for each in parameters if each.default is each.empty and each.kind <= each.POSITIONAL_OR_KEYWORD]


def _listed(names: str | Sequence[str] | None) -> list[str]:
    return [names] if isinstance(names, str) else list(names or ())
