"""Checks a researcher's strategy and callbacks, and turns the strategy into settings of the job."""

from __future__ import annotations

import copy
import inspect
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from .._messages import warn

if TYPE_CHECKING:
    from numpy.typing import NDArray

#: Called with the metrics of each training round. Returning ``True`` stops the run.
Callback = Callable[[dict[str, Any]], Any]
#: The methods that a strategy may have, with their arguments.
METHODS = {
    "train": ("model", "records", "state"),
    "aggregate": ("updates", "counts"),
    "server_step": ("model", "update"),
    "evaluate": ("model", "records", "state"),
}
#: The most characters of a name that a job accepts.
MAX_NAME_LENGTH = 60


class Strategy:
    """A checked copy of the researcher's object, which itself is never called."""

    def __init__(self, given: Any, name: str | None = None) -> None:
        self.name = (name or type(given).__name__)[:MAX_NAME_LENGTH]
        if isinstance(given, type):
            raise TypeError(f"strategy must be an object, such as {given.__name__}(), and not its class")
        self.methods = [method for method in METHODS if callable(getattr(given, method, None))]
        # Other frameworks' strategies, from which a class may inherit, have an `evaluate` with other arguments.
        if "evaluate" in self.methods and not _accepts(given, "evaluate"):
            self.methods.remove("evaluate")
            warn([f"{self.name}.evaluate is not called, because it does not take the arguments ({', '.join(METHODS['evaluate'])})"])
        #: The names or patterns of the tensors that stay at each agency.
        self.local = getattr(given, "local_tensors", [])
        if not isinstance(self.local, (list, tuple)) or not all(isinstance(each, str) for each in self.local):
            raise TypeError(f'{self.name}.local_tensors must be a list of names of layers or tensors, such as ["head"]')
        #: The values that travel with the model, as they are before the first round.
        self.shared = _read_shared(self.name, getattr(given, "shared_values", {}))
        if not self.methods and not self.local:
            expected = ", ".join(f"{method}({', '.join(names)})" for method, names in METHODS.items())
            advice = "; a built-in method is chosen with algorithm=" if isinstance(given, str) else ""
            raise TypeError(f"a strategy needs at least one of the methods {expected}, and {self.name} has none{advice}")
        #: The methods that have an argument ``context``.
        self.takes_context = [method for method in self.methods if _takes_context(given, method)]
        for method in self.methods:
            if not _accepts(given, method):
                raise TypeError(f"{self.name}.{method} must accept the arguments ({', '.join(METHODS[method])})")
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
        local = [f"training.local.{name}" for name in ("epochs", "steps", "batch_size", "learning_rate", "momentum", "optimiser", "decay")]
        return local * ("train" in self.methods) + ["training.learning_rate"] * ("server_step" in self.methods)

    def to_settings(self) -> dict[str, Any]:
        """Returns the job's settings that mark it as depending on this strategy."""
        own = {"name": self.name, "shared_values": sum(each.size for each in self.shared.values())}
        own.update({method: method in self.methods for method in METHODS})
        personal = {"training.personal": list(self.local)} if self.local else {}
        return {**{f"training.strategy.{key}": value for key, value in own.items()}, **personal}


def list_callbacks(callbacks: Callback | Iterable[Callback] | None) -> list[Callback]:
    """Returns one callback or several as a list."""
    listed: list[Any] = [*callbacks] if isinstance(callbacks, Iterable) else [] if callbacks is None else [callbacks]
    for callback in listed:
        if not callable(callback):
            raise TypeError(f"each of the callbacks must be a function of a round's metrics, and not {callback!r}")
    return listed


def _takes_context(strategy: Any, method: str) -> bool:
    return "context" in inspect.signature(getattr(strategy, method)).parameters


def _accepts(strategy: Any, method: str) -> bool:
    try:
        inspect.signature(getattr(strategy, method)).bind(*METHODS[method], **({"context": None} if _takes_context(strategy, method) else {}))
    except TypeError:
        return False
    return True


def _read_shared(name: str, given: Any) -> dict[str, NDArray[Any]]:
    """Returns the starting values of a strategy's attribute ``shared_values``."""
    import numpy

    try:
        arrays = {key: value.detach().cpu().numpy() if hasattr(value, "detach") else value for key, value in given.items()}
        shared = {key: numpy.array(value, "float32") for key, value in arrays.items()}
    except (AttributeError, TypeError, ValueError):
        shared = {"": numpy.array(numpy.nan)}
    if not all(isinstance(key, str) and numpy.isfinite(value).all() for key, value in shared.items()):
        raise TypeError(f'{name}.shared_values must be a dictionary of finite starting values by name, such as {{"steps": 0.0}}')
    return shared
