"""Converts between a simulation's flat vectors and named arrays. ``simulations/federation/src/python/link.rs`` defines the vectors."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from .module.local import LocalModule

Shapes = Mapping[str, tuple[int, ...]]


@dataclass(frozen=True)
class Records:
    """Some records: their columns, or else their rows in the caller's datasets."""

    count: int
    columns: dict[str, NDArray[Any]] | None = None
    rows: NDArray[Any] | None = None


class Layout:
    """The arrays within the model and the records of one run or trainer."""

    def __init__(self, description: Mapping[str, Any], modules: Sequence[LocalModule]) -> None:
        self.tensors: Shapes = {each["name"]: tuple(each["shape"]) for each in description["tensors"]}
        self.columns: Shapes = {each["name"]: tuple(each["shape"]) for each in description["columns"]}
        #: The module that the job starts from, unless it trains a built-in model or comes from a file.
        self.module = next((each for each in modules if [*each.start] == description["start"]), None)
        changes: list[str] = description["changes"]
        #: Whether the job holds only the changes from pretrained weights, which no module supplies.
        self.lacks_weights = bool(changes) and self.module is None
        held = self.module.list_tensors() if self.module else {}
        self._pretrained = {name: held[name].detach().numpy().reshape(self.tensors[name]).copy() for name in changes if name in held}

    def read_model(self, values: NDArray[Any], shapes: Shapes) -> tuple[dict[str, NDArray[Any]], NDArray[Any]]:
        """Returns the real weights at the start of ``values``, and the numbers after them."""
        model, rest = take_arrays(values, shapes)
        return {name: array + self._pretrained[name] if name in self._pretrained else array for name, array in model.items()}, rest

    def write_model(self, model: Mapping[str, NDArray[Any]]) -> NDArray[Any]:
        """Inverts ``read_model``."""
        return join_arrays(array - self._pretrained[name] if name in self._pretrained else array for name, array in model.items())

    def read_records(self, values: NDArray[Any], counts: Mapping[str, Any]) -> tuple[Records, NDArray[Any]]:
        """Returns the records at the start of ``values``, and the numbers after them."""
        count, own, rest = counts["count"], values[: counts["values"]], values[counts["values"] :]
        if counts["are_rows"]:
            return Records(count, rows=own.view("uint32")), rest
        width = count_values(self.columns)
        inputs, labels = own[: count * width].reshape(count, width), own[count * width :]
        columns = {name: part.copy() for name, part in _split_rows(inputs, self.columns).items()}
        if len(labels):
            columns["y"] = labels if len(labels) == count else labels.reshape(count, -1)
        return Records(count, columns), rest


def count_values(shapes: Shapes) -> int:
    return sum(map(math.prod, shapes.values()))


def take_arrays(values: NDArray[Any], shapes: Shapes) -> tuple[dict[str, NDArray[Any]], NDArray[Any]]:
    """Returns consecutive arrays of these shapes, and the numbers after them."""
    size = count_values(shapes)
    return {name: part[0, ...] for name, part in _split_rows(values[None, :size], shapes).items()}, values[size:]


def join_arrays(arrays: Iterable[NDArray[Any]]) -> NDArray[Any]:
    import numpy

    joined: NDArray[Any] = numpy.concatenate([numpy.zeros(0, "float32"), *map(numpy.ravel, arrays)], dtype="float32")
    return joined


def _split_rows(rows: NDArray[Any], shapes: Shapes) -> dict[str, NDArray[Any]]:
    """Cuts each row of a matrix into consecutive arrays of these shapes."""
    parts, start = {}, 0
    for name, shape in shapes.items():
        end = start + math.prod(shape)
        parts[name], start = rows[:, start:end].reshape(len(rows), *shape), end
    return parts
