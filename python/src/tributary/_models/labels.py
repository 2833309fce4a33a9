"""Gives a model's labels, which its file has as texts, the types that they have in the caller's table."""

from __future__ import annotations

import numbers
import re
from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from .._frames import cell_text, is_missing
from .._given import Given
from . import scores
from .tables import NUMBER

if TYPE_CHECKING:
    from numpy.typing import NDArray

    #: The labels or codes of each target, by its column, in the model's order.
    Labels = Mapping[str, NDArray[Any]]

INTEGER = re.compile(r"([-+]?\d+)(?:\.0*)?")


def find_labels(description: Mapping[str, Any], tables: Iterable[Any] = (), earlier: Labels | None = None) -> Labels:
    """The labels of each target, in the types of the first source that has any of them, or else as texts.

    Args:
        description: The model's metadata.
        tables: The first sources: tables, or a ``Given`` for each. A file has no types.
        earlier: The last source: the labels of the model on which this one builds.
    """
    targets = [target for target in list_targets(description) if label_texts(target)]
    readable = [given for given in map(_read_table, tables if targets else ()) if given]
    found = {}
    for target in targets:
        name = target["column"]
        sources = [*(given.values_of(name) for given in readable), (earlier or {}).get(name, ())]
        matches = (_match_labels(target, _distinct_values(cells, "codes" in target)) for cells in sources)
        found[name] = _to_array(next(filter(None, matches), label_texts(target)))
    return found


def single_classes(description: Mapping[str, Any], labels: Labels) -> NDArray[Any] | None:
    """The ``classes_`` of a classifier with a single label, and ``None`` for any other model."""
    return None if scores.labels(description) is None else labels[description["data"]["label"]["column"]]


def list_targets(description: Mapping[str, Any]) -> list[dict[str, Any]]:
    """A model's targets, or its single label."""
    label = description.get("data", {}).get("label")
    return list(label.get("targets") or [label]) if label else []


def label_texts(target: Mapping[str, Any]) -> list[str]:
    """The labels or codes of a target as the model's file has them. A number has none."""
    return scores.labels({"data": {"label": target}}) or list(target.get("codes", []))


def _read_table(table: Any) -> Given | None:
    """A table's columns, or ``None`` for records that have no plain columns, such as a list of texts or a dataset of pictures."""
    if isinstance(table, Mapping):
        table = {name: values for name, values in table.items() if tuple(getattr(values, "shape", ()))[1:] in ((), (1,))}
    try:
        return table if isinstance(table, Given) else Given(table, {})
    except (TypeError, ValueError):
        return None


def _distinct_values(cells: Iterable[Any], holds_lists: bool) -> list[Any]:
    """The values in a column, or in its lists, that are not missing."""
    if holds_lists:
        cells = (code for cell in cells for code in (cell if isinstance(cell, Iterable) and not isinstance(cell, (str, bytes)) else [cell]))
    return [value for value in dict.fromkeys(cell for cell in cells if isinstance(cell, Hashable)) if not is_missing(value)]


def _match_labels(target: Mapping[str, Any], values: Sequence[Any]) -> list[Any] | None:
    """A target's labels in the types of ``values``, or ``None`` if none of them is among those."""
    texts = label_texts(target)
    known = {cell_text(value).strip(): value for value in values} | {cell_text(value): value for value in values}
    if values and set(values) <= {0, 1}:
        # The programs accept any spelling of yes and no.
        meanings = [scores.BOOLEANS.get(scores.to_spelling(text)) for text in texts]
        if "positive" in target and "negative" not in target and meanings[1] is not None:
            meanings[0] = not meanings[1]
        if meanings in ([False, True], [True, False]):
            return [type(values[0])(meaning) for meaning in meanings]
    if values and all(isinstance(value, numbers.Real) and not isinstance(value, bool) for value in values):
        # A public list has codes that the table lacks, and writes 810 as 0810.
        are_integers = all(isinstance(value, numbers.Integral) for value in values)
        known = {text: _parse_number(text, are_integers) for text in texts} | known
    labels = [known.get(text, text) for text in texts]
    return None if set(values).isdisjoint(labels) else labels


def _parse_number(text: str, prefers_integer: bool) -> int | float | str:
    """The number that a label spells, or else the label."""
    if prefers_integer:
        whole = INTEGER.fullmatch(text)
        return int(whole[1]) if whole else text
    return float(text) if NUMBER.fullmatch(text) else text


def _to_array(labels: Sequence[Any]) -> NDArray[Any]:
    """An array in which each label keeps its type. By itself, numpy would turn the numbers beside a text into texts."""
    import numpy

    if any(all(isinstance(label, kind) for label in labels) for kind in (str, (numbers.Real, numpy.bool_), numpy.datetime64)):
        return numpy.array(labels)
    return numpy.fromiter(labels, dtype=object, count=len(labels))
