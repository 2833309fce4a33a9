"""Runs a strategy's methods and the callbacks for one simulated run. ``simulations/federation/src/python/link.rs`` defines the calls.

A strategy's epsilon rests on its methods exchanging nothing except through their arguments. Each agency and the server
therefore get their own deep copy of the object, and every array is a fresh one.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from .._messages import warn
from .layout import Layout, Records, Shapes, join_arrays, take_arrays
from .seeding import derive_seed, seeded
from .strategy import Callback, Strategy

if TYPE_CHECKING:
    from numpy.typing import NDArray
    from torch import nn
    from torch.utils.data import Dataset

    from .module.local import LocalModule

    Arrays = dict[str, NDArray[Any]]


@dataclass(frozen=True)
class Context:
    """What a strategy's method knows about its call, if it has an argument ``context``."""

    #: The training round, counted from 1.
    round: int
    #: A seed for this party and round. It follows from the run's seed, and is independent of the noise and the samples.
    seed: int
    #: The agency's name, or ``None`` at the server.
    agency: str | None = None
    #: In ``train``, the agency's records as a PyTorch dataset, if you passed datasets.
    dataset: Dataset[Any] | None = field(default=None, repr=False)
    _local: LocalModule | None = field(default=None, repr=False)

    def build_module(self, model: Mapping[str, Any]) -> nn.Module:
        """Returns a copy of the run's module, with its frozen tensors and with the weights in ``model``, in training mode."""
        from ..export.state import copied

        if self._local is None:
            raise ValueError("this run trains no module of yours: pass one as model=")
        module, known = copied(self._local.module), self._local.list_tensors()
        self._local.load(module, {name: values for name, values in model.items() if name in known})
        return module.train()


class RunSession:
    """Answers the calls of one run."""

    def __init__(self, begin: Mapping[str, Any], strategy: Strategy | None, callbacks: Sequence[Callback], modules: Sequence[LocalModule]) -> None:
        self._strategy, self._callbacks, self._layout = strategy, callbacks, Layout(begin, modules)
        self._agencies, self._seed = begin["agencies"], begin["seed"]
        self._server_tensors: Shapes = {name: self._layout.tensors[name] for name in begin["server_tensors"]}
        self._run = {"run": begin["run"], "seed": begin["seed"]} if begin["run"] else {}
        #: The server's current shared values.
        self._shared: Arrays = dict(strategy.shared) if strategy else {}
        self._shared_shapes: Shapes = {name: array.shape for name, array in self._shared.items()}
        #: The copies of the strategy by agency, and the server's under ``None``.
        self._copies: dict[int | None, Any] = {}
        self._states: dict[int, dict[str, Any]] = {}
        if strategy and self._layout.lacks_weights and set(strategy.methods) - {"aggregate"}:
            raise ValueError(f"the job holds only the changes from its base, and {strategy.name} needs the weights: pass the module as model=")
        if taken := [name for name in self._shared if name in self._layout.tensors]:
            raise ValueError(f"the shared value {taken[0]!r} has the name of one of the model's tensors: rename it")

    def answer(self, call: Mapping[str, Any], values: NDArray[Any]) -> tuple[dict[str, Any], NDArray[Any] | None]:
        """Returns the answer's header and numbers."""
        method = call["method"]
        if method == "round":
            return {"stop": self._report(call)}, None
        if method == "evaluate":
            return {"scores": self._evaluate(call, values)}, None
        if method == "share":
            changes = take_arrays(values, self._shared_shapes)[0]
            self._shared = {name: value + changes[name] for name, value in self._shared.items()}
            return {}, None
        return {}, {"train": self._train, "aggregate": self._aggregate, "server_step": self._step}[method](call, values)

    def _train(self, call: Mapping[str, Any], values: NDArray[Any]) -> NDArray[Any]:
        # An agency's diverged model counts as no update, as in the built-in training.
        trained = self._collect("train", self._call_at_agency(call, values), self._layout.tensors, may_diverge=True)
        changes = [trained.pop(name) - value for name, value in self._shared.items()]
        return join_arrays([self._layout.write_model(trained), *changes])

    def _evaluate(self, call: Mapping[str, Any], values: NDArray[Any]) -> dict[str, float]:
        returned = self._call_at_agency(call, values)
        try:
            scores = {str(name): float(score) for name, score in returned.items()}
        except (AttributeError, TypeError, ValueError):
            raise TypeError(f"{self._name}.evaluate must return a dictionary of numbers, and not {returned!r}") from None
        if undefined := [name for name, score in scores.items() if not math.isfinite(score)]:
            warn([f"{self._name}.evaluate gave {self._agencies[call['agency']]} no finite {undefined[0]!r}, which is left out"])
        return {name: score for name, score in scores.items() if name not in undefined}

    def _aggregate(self, call: Mapping[str, Any], values: NDArray[Any]) -> NDArray[Any]:
        updates = [take_arrays(each, {**self._server_tensors, **self._shared_shapes})[0] for each in values.reshape(len(call["counts"]), -1)]
        return join_arrays(self._collect("aggregate", self._call(call, updates, call["counts"]), self._server_tensors).values())

    def _step(self, call: Mapping[str, Any], values: NDArray[Any]) -> NDArray[Any]:
        model, values = self._layout.read_model(values, self._server_tensors)
        update = take_arrays(values, {**self._server_tensors, **self._shared_shapes})[0]
        stepped = self._collect("server_step", self._call(call, self._with_shared(model), update), self._server_tensors)
        self._shared = {name: stepped.pop(name) for name in self._shared}
        return self._layout.write_model(stepped)

    def _report(self, call: Mapping[str, Any]) -> bool:
        import numpy

        epsilon = {} if call["epsilon"] is None else {"epsilon": call["epsilon"]}
        metrics = {**call["metrics"], "round": call["round"], "agencies": call["agencies"], **epsilon, **self._run}
        answers = [callback(dict(metrics)) for callback in self._callbacks]
        # A logger may return a count or an object, which must not stop the run.
        return any(isinstance(answer, (bool, numpy.bool_)) and bool(answer) for answer in answers)

    @property
    def _name(self) -> str:
        assert self._strategy is not None
        return self._strategy.name

    def _with_shared(self, model: Arrays) -> Arrays:
        return {**model, **{name: value.copy() for name, value in self._shared.items()}}

    def _call_at_agency(self, call: Mapping[str, Any], values: NDArray[Any]) -> Any:
        model, values = self._layout.read_model(values, self._layout.tensors)
        records = self._layout.read_records(values, call["records"])[0]
        columns, dataset = self._read(records, derive_seed("records", self._seed, call["agency"], call["round"]))
        return self._call(call, self._with_shared(model), columns, self._states.setdefault(call["agency"], {}), dataset=dataset)

    def _read(self, records: Records, seed: int) -> tuple[Arrays | None, Dataset[Any] | None]:
        """Returns the records' columns and, if they come from datasets, these records as a dataset."""
        if records.rows is None:
            return records.columns, None
        datasets = self._layout.module.datasets if self._layout.module else None
        if datasets is None:
            raise ValueError("the scenario's records come from PyTorch datasets: pass those as table=, or remove partition.keep_row_numbers")
        with seeded(seed):
            columns = datasets.read(records.rows.tolist(), self._layout.columns)
        return {name: columns[name].reshape(-1, *shape) for name, shape in self._layout.columns.items()}, datasets.select(records.rows.tolist())

    def _call(self, call: Mapping[str, Any], *arguments: Any, dataset: Dataset[Any] | None = None) -> Any:
        """Calls a method of an agency's or the server's copy, with a seed of its own."""
        assert self._strategy is not None
        party, method = call.get("agency"), call["method"]
        if party not in self._copies:
            self._copies[party] = self._strategy.make_copy()
        seed = derive_seed("strategy", self._seed, party, call["round"], method)
        context = Context(call["round"], seed, None if party is None else self._agencies[party], dataset, self._layout.module)
        with seeded(seed):
            return getattr(self._copies[party], method)(*arguments, **({"context": context} if method in self._strategy.takes_context else {}))

    def _collect(self, method: str, returned: Any, tensors: Shapes, may_diverge: bool = False) -> Arrays:
        """Returns the arrays of the ``tensors`` and of the shared values that a method has returned."""
        import numpy

        place, shapes, arrays = f"{self._name}.{method}", {**tensors, **self._shared_shapes}, {}
        if not isinstance(returned, Mapping):
            raise TypeError(f"{place} must return a dictionary of arrays with the keys {[*shapes]}, not {type(returned).__name__}")
        for name, shape in shapes.items():
            if name not in returned:
                raise ValueError(f"{place} returned no array {name!r}: it must return all of {[*shapes]}")
            value = returned[name]
            array = numpy.array(value.detach().cpu().float().numpy() if hasattr(value, "detach") else value, "float32")
            # A job stores a single number with the shape (1,).
            if (array.shape or (1,)) != (shape or (1,)):
                raise ValueError(f"{place} returned {name!r} with the shape {array.shape}, but the model has {shape}")
            if not may_diverge and not numpy.isfinite(array).all():
                raise ValueError(f"{place} returned NaN or an infinite number")
            arrays[name] = array.reshape(shape)
        # A `state_dict()` also has frozen tensors, buffers and the aliases of tied weights.
        if others := [name for name in returned if name not in shapes and name not in self._layout.tensors]:
            own = self._layout.module.module.state_dict() if self._layout.module else {}
            if unknown := [name for name in others if name not in own]:
                warn([f"{place} returned {unknown[0]!r}, which is not sent: list it in the strategy's attribute `shared_values`"])
        return arrays
