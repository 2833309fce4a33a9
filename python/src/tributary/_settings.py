"""Turns keyword arguments into settings of the job and the scenario, which the programs write into these files."""

from __future__ import annotations

import numbers
from collections.abc import Iterator, Mapping
from typing import Any

from ._names import with_own_names
from ._toml import BARE, _value

#: Keyword arguments that stand for one setting each.
SHORTCUTS = {
    "depth": "model.depth",
    "hidden": "model.hidden",
    "intervals": "model.intervals",
    "trees_per_round": "model.trees_per_round",
    "passes": "passes",
    "learning_rate": "training.learning_rate",
    "weight_decay": "training.weight_decay",
    "clip_norm": "privacy.clip_norm",
    "delta": "privacy.delta",
    "sampling_rate": "privacy.sampling_rate",
    "max_records_per_person": "data.max_records_per_person",
    "test_share": "partition.test_share",
}
#: Settings whose values are maps keyed by the user's class labels or column names, which may contain dots.
MAPS = ("data.label.class_weights", "tables.columns")


def split(arguments: Mapping[str, Any], settings: Mapping[str, Any] | None) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the settings that keyword arguments and ``settings`` stand for, and the remaining arguments.

    ``rounds`` is in both, because it is also an option of ``tributary run``.
    """
    rest = with_own_names(arguments)
    named = {key: rest.pop(name, None) for name, key in SHORTCUTS.items()}
    changes = {**_given(named), **dict(flatten(settings or {})), **_given({"training.rounds": rest.get("rounds")})}
    return changes, rest


def for_tuning(rank: int | None, passes: float | str | None) -> dict[str, Any]:
    """The settings for the arguments that ``tune`` names in its signature."""
    return _given({"model.lora.rank": rank, "passes": passes})


def check_rank(draft: Mapping[str, Any], settings: Mapping[str, Any]) -> None:
    """Refuses a rank that would have no effect. ``draft`` is the event of the command that has drafted the job."""
    if draft.get("is_classifier") and "model.lora.rank" in settings and "model.lora.layers" not in settings:
        raise TypeError('a frozen encoder has no adapters: remove rank, or add settings={"model.lora.layers": 1}')


def for_seed(seed: Any) -> dict[str, int]:
    """The settings for a seed, or for a numpy generator that draws one. ``None`` keeps the default seed."""
    if seed is None:
        return {}
    draw = getattr(seed, "integers", None) or getattr(seed, "randint", None)
    number: Any = draw(0, 2**31 - 1) if draw else seed
    if not isinstance(number, numbers.Integral) or not 0 <= int(number) < 2**63:
        raise ValueError(f"a seed must be a non-negative integer or a NumPy random generator, not {seed!r}")
    return {"seed": int(number), "training.seed": int(number)}


def as_options(settings: Mapping[str, Any]) -> dict[str, list[str]]:
    """The options of ``new`` and ``job new`` that make these changes. ``None`` removes a key or section."""
    return {
        "set": [f"{key}={_toml(value)}" for key, value in _given(settings).items()],
        "unset": [key for key, value in settings.items() if value is None],
    }


def flatten(settings: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Nested dictionaries as pairs of a dotted key and a value."""
    for name, value in settings.items():
        key = f"{prefix}{name}"
        if not BARE.fullmatch(key):
            raise ValueError(f"{key!r} is not the name of a setting, such as 'training.rounds'")
        if isinstance(value, Mapping) and value and key not in MAPS:
            yield from flatten(value, f"{key}.")
        else:
            yield key, value


def _given(settings: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in settings.items() if value is not None}


def _toml(value: Any) -> str:
    if isinstance(value, Mapping):
        return "{ " + ", ".join(f"{_value(str(name))} = {_toml(inner)}" for name, inner in value.items()) + " }"
    return _value(value)
