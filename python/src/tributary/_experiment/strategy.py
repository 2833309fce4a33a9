"""Checks a researcher's strategy, and runs its methods and the callbacks for one simulated run.

A strategy's epsilon rests on its methods exchanging nothing except through their arguments. Each agency and the server
therefore get their own deep copy of the object, and every array is a fresh one.
"""

from __future__ import annotations

import copy
import inspect
import math
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from .seeding import derive_seed, seeded

if TYPE_CHECKING:
    from numpy.typing import NDArray

#: Called with the metrics of each training round. Returning ``True`` stops the run.
Callback = Callable[[dict[str, Any]], Any]
#: The methods that a strategy may have, with their arguments.
METHODS = {"train": ("model", "records", "state"), "aggregate": ("updates", "counts"), "server_step": ("model", "update")}
#: The most characters of a name that a job accepts.
MAX_NAME_LENGTH = 60


class Strategy:
    """A checked copy of the researcher's object, which itself is never called."""

    def __init__(self, given: Any, name: str | None = None) -> None:
        self.name = (name or type(given).__name__)[:MAX_NAME_LENGTH]
        if isinstance(given, type):
            raise TypeError(f"strategy must be an object, such as {given.__name__}(), and not its class")
        self.methods = [method for method in METHODS if callable(getattr(given, method, None))]
        if not self.methods:
            expected = ", ".join(f"{method}({', '.join(names)})" for method, names in METHODS.items())
            advice = "; a built-in method is chosen with algorithm=" if isinstance(given, str) else ""
            raise TypeError(f"a strategy needs at least one of the methods {expected}, and {self.name} has none{advice}")
        for method in self.methods:
            try:
                inspect.signature(getattr(given, method)).bind(*METHODS[method])
            except TypeError:
                raise TypeError(f"{self.name}.{method} must accept the arguments ({', '.join(METHODS[method])})") from None
        self._original = given
        # Callbacks and the caller's later code cannot reach this copy, from which all others are made.
        self._original = self.make_copy()

    def make_copy(self) -> Any:
        """Returns a copy in the state in which the object was passed."""
        try:
            copied = copy.deepcopy(self._original)
        except Exception as error:
            raise TypeError(f"{self.name} must support copy.deepcopy, because each agency gets its own copy: {error}") from error
        if copied is self._original:
            raise TypeError(f"copy.deepcopy returns {self.name} itself, so the agencies would share it: pass an instance of a class")
        return copied

    def check(self, epsilon: Any, privacy_unit: str | None, settings: Mapping[str, Any]) -> None:
        """Refuses the privacy that the methods cannot give, in the words of ``fit``'s arguments."""
        if epsilon is not None and "aggregate" in self.methods:
            raise ValueError(
                f"{self.name}.aggregate sees each agency's own update, so there is neither secure aggregation nor differential "
                "privacy: pass epsilon=None"
            )
        if epsilon is not None and "train" in self.methods and privacy_unit != "agency":
            raise ValueError(
                f"{self.name}.train returns an agency's whole update, so clipping cannot bound the influence of one record or "
                'person: pass privacy_unit="agency", or epsilon=None'
            )
        if unused := [key for key in self.replaced_settings() if key in settings]:
            raise ValueError(f"{self.name} replaces the part of a round that {unused[0]} belongs to: leave that argument out")

    def replaced_settings(self) -> list[str]:
        """Returns the job's settings that have no effect beside this strategy."""
        local = [f"training.local.{name}" for name in ("epochs", "batch_size", "learning_rate", "momentum", "optimiser", "decay")]
        return local * ("train" in self.methods) + ["training.learning_rate"] * ("server_step" in self.methods)

    def to_settings(self) -> dict[str, Any]:
        """Returns the job's settings that mark it as depending on this strategy."""
        return {"training.strategy.name": self.name, **{f"training.strategy.{method}": method in self.methods for method in METHODS}}


def list_callbacks(callbacks: Callback | Iterable[Callback] | None) -> list[Callback]:
    """Returns one callback or several as a list."""
    listed: list[Any] = [*callbacks] if isinstance(callbacks, Iterable) else [] if callbacks is None else [callbacks]
    for callback in listed:
        if not callable(callback):
            raise TypeError(f"each of the callbacks must be a function of a round's metrics, and not {callback!r}")
    return listed


class Session:
    """Answers the calls of one run. ``simulations/federation/src/rounds/caller/link.rs`` defines them."""

    def __init__(self, begin: Mapping[str, Any], strategy: Strategy | None, callbacks: Sequence[Callback]) -> None:
        self._strategy, self._callbacks = strategy, callbacks
        self._tensors = {each["name"]: tuple(each["shape"]) for each in begin["tensors"]}
        self._columns = {each["name"]: tuple(each["shape"]) for each in begin["columns"]}
        self._size = sum(map(math.prod, self._tensors.values()))
        self._context = {"run": begin["run"], "seed": begin["seed"]} if begin["run"] else {}
        #: The copies of the strategy by agency, and the server's under ``None``.
        self._copies: dict[int | None, Any] = {}
        self._states: dict[int, dict[str, Any]] = {}
        self._seed: int = begin["seed"]
        self._calls: Counter[int | None] = Counter()

    def answer(self, call: Mapping[str, Any], values: NDArray[Any]) -> tuple[bool, NDArray[Any] | None]:
        """Returns whether to stop the run, and the numbers that the call asks for."""
        method, size = call["method"], self._size
        if method == "round":
            return self._report(call), None
        if method == "train":
            agency, records = call["agency"], self._split_records(values[size:], call["records"])
            returned = self._call(agency, method, self._split(values[:size]), records, self._states.setdefault(agency, {}))
        elif method == "aggregate":
            returned = self._call(None, method, [self._split(each) for each in values.reshape(-1, size)], call["counts"])
        else:
            returned = self._call(None, method, self._split(values[:size]), self._split(values[size:]))
        return False, self._flatten(method, returned)

    def _report(self, call: Mapping[str, Any]) -> bool:
        import numpy

        epsilon = {} if call["epsilon"] is None else {"epsilon": call["epsilon"]}
        metrics = {**call["metrics"], "round": call["round"], "agencies": call["agencies"], **epsilon, **self._context}
        answers = [callback(dict(metrics)) for callback in self._callbacks]
        # A logger may return a count or an object, which must not stop the run.
        return any(isinstance(answer, (bool, numpy.bool_)) and bool(answer) for answer in answers)

    def _call(self, party: int | None, method: str, *arguments: Any) -> Any:
        """Calls a method of an agency's or the server's copy, with a seed of its own."""
        assert self._strategy is not None
        if party not in self._copies:
            self._copies[party] = self._strategy.make_copy()
        self._calls[party] += 1
        with seeded(derive_seed(self._seed, party, self._calls[party])):
            return getattr(self._copies[party], method)(*arguments)

    def _split(self, values: NDArray[Any]) -> dict[str, NDArray[Any]]:
        """A model or an update as named arrays."""
        return {name: part[0] for name, part in _split_rows(values[None], self._tensors).items()}

    def _split_records(self, values: NDArray[Any], count: int) -> dict[str, NDArray[Any]]:
        """An agency's records as named arrays, whose first dimension counts the records."""
        width = sum(map(math.prod, self._columns.values()))
        inputs, labels = values[: count * width].reshape(count, width), values[count * width :]
        records = {name: part.copy() for name, part in _split_rows(inputs, self._columns).items()}
        if len(labels):
            records["y"] = labels if len(labels) == count else labels.reshape(count, -1)
        return records

    def _flatten(self, method: str, returned: Any) -> NDArray[Any]:
        """The numbers of a model or an update that a method has returned. Entries that are not trained are ignored."""
        import numpy

        assert self._strategy is not None
        place, parts = f"{self._strategy.name}.{method}", []
        if not isinstance(returned, Mapping):
            raise TypeError(f"{place} must return a dictionary of arrays with the keys {[*self._tensors]}, not {type(returned).__name__}")
        for name, shape in self._tensors.items():
            if name not in returned:
                raise ValueError(f"{place} returned no array {name!r}: it must return all of {[*self._tensors]}")
            value = returned[name]
            array = numpy.asarray(value.detach().cpu().float() if hasattr(value, "detach") else value, "float32")
            # A job stores a single number with the shape (1,).
            if (array.shape or (1,)) != shape:
                raise ValueError(f"{place} returned {name!r} with the shape {array.shape}, but the model has {shape}")
            parts.append(array.ravel())
        values: NDArray[Any] = numpy.concatenate(parts)
        # An agency's diverged model counts as no update, as in the built-in training.
        if method != "train" and not numpy.isfinite(values).all():
            raise ValueError(f"{place} returned NaN or an infinite number")
        return values


def _split_rows(rows: NDArray[Any], shapes: Mapping[str, tuple[int, ...]]) -> dict[str, NDArray[Any]]:
    """Cuts each row of a matrix into consecutive arrays of these shapes."""
    parts, start = {}, 0
    for name, shape in shapes.items():
        end = start + math.prod(shape)
        parts[name], start = rows[:, start:end].reshape(len(rows), *shape), end
    return parts
