"""Converts a model's scaled numbers back to the units of their columns, by the metadata of its file.

In this direction only: the program computes inputs from cells.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any, Iterator, Mapping, NamedTuple, Optional

if TYPE_CHECKING:
    from numpy.typing import NDArray


class Scale(NamedTuple):
    """Converts a number of the model into one of a column."""

    column: str
    #: The column's number where the model has 0, and how much it grows up to 1.
    zero: float
    one: float
    #: Whether these are logarithms: ``log1p`` of the column's numbers.
    log: bool = False


def scales(description: Mapping[str, Any]) -> Iterator[Optional[Scale]]:
    """The scale of each input in order; ``None`` for those of categories."""
    norm = description["normalisation"]
    standard = zip(norm["mean"], norm["inverse_sd"])
    for feature in description["data"]["features"]:
        if feature["kind"] == "category":
            yield from [None] * len(feature["values"])
            continue
        log = feature.get("transform") == "log1p"
        low, high = (math.log1p(bound) if log else bound for bound in (feature["min"], feature["max"]))
        if feature["kind"] == "block":
            yield from (Scale(f"{feature['prefix']}{number}", low, high - low) for number in range(feature["count"]))
            continue
        mean, inverse_sd = next(standard) if feature.get("scaling", "standard") == "standard" else (0, 1)
        half = (high - low) / 2
        yield Scale(feature["column"], low + half * (1 + mean), half / inverse_sd, log)


def in_column_order(network: Mapping[str, Any], answers: NDArray[Any]) -> NDArray[Any]:
    """Reorders an autoencoder's outputs ``[rows, ..]``: its module has a picture's channels first, and its columns last."""
    import numpy

    rows, parts, end = answers.reshape(len(answers), -1), [], 0
    permutations = [(step["x"], step["to"]) for step in network.get("steps", []) if step["op"] == "permute"]
    restores_pictures = any(order == [0, 2, 3, 1] for _, order in permutations)
    for number, entry in enumerate(network["inputs"]):
        shape = tuple(entry["shape"][1:])
        start, end = end, end + math.prod(shape)
        parts.append(rows[:, start:end])
        # A module that permutes its input itself has the same steps, but returns the columns' shape.
        is_as_stored = answers.shape[1:] == shape and len(set(shape)) > 1
        if restores_pictures and (number, [0, 3, 1, 2]) in permutations and not is_as_stored:
            parts[-1] = parts[-1].reshape(-1, shape[2], *shape[:2]).transpose(0, 2, 3, 1).reshape(len(rows), -1)
    return numpy.concatenate([*parts, rows[:, end:]], 1)
