"""Turns the lists among the arguments of ``sweep`` into the ``[[vary]]`` entries of a sweep file."""

from __future__ import annotations

import itertools
import math
from collections.abc import Mapping, MutableMapping, Sequence
from dataclasses import fields
from typing import Any

from .. import _settings
from .arguments import (
    LOCAL_ARGUMENTS,
    PARTITIONS,
    Method,
    Population,
    check_positive,
    take,
)
from .strategy import Strategy

#: The arguments whose values decide which other arguments apply. Each of their combinations is an entry of its own.
SELECTORS = ("algorithm", "strategy", "privacy_unit", "partition")
#: The other arguments that may be lists.
VARIABLE = (
    *(each.name for kind in (Method, Population) for each in fields(kind) if each.name not in SELECTORS),
    *_settings.SHORTCUTS,
    "rounds",
    "epsilon",
)
#: The arguments whose single value is itself a list.
LIST_VALUED = ("hidden", "intervals")
#: The keys of a ``[[vary]]`` entry that are also arguments of ``fit``.
FILE_KEYS = ("algorithm", "partition", "agencies", "epsilon", "rounds", "learning_rate", "clip_norm", "sampling_rate", "passes")
#: The algorithms that have the settings ``training.server``.
ADAPTIVE_ALGORITHMS = ("fedadagrad", "fedadam", "fedyogi")
#: The keys of a ``[[vary]]`` entry that differ from those of the job.
SHORT_KEYS = {"training.algorithm": "algorithm", "privacy.mode": "mode"}
#: Each combination is checked before the first run, which takes seconds for this many.
MAX_COMBINATIONS = 100_000


class Grid:
    """The combinations of one call of ``sweep``."""

    def __init__(self, arguments: MutableMapping[str, Any], vary: Sequence[Mapping[str, Any]], has_scenario: bool) -> None:
        """Removes the arguments that may vary from ``arguments``. Each entry of ``vary`` overrides them, or adds settings.

        With a scenario, the keys of ``vary`` that a ``[[vary]]`` entry also has keep the meaning that they have there.
        """
        # `partition` is also the option that names a Slurm cluster's queue.
        names_queue = bool(arguments.get("slurm")) and not _names_partitions(arguments.get("partition"))
        names = [name for name in (*SELECTORS, *VARIABLE) if name in arguments and not (name == "partition" and names_queue)]
        common = {name: arguments.pop(name) for name in names}
        #: Whether the data say which agency has each record.
        self.has_sites = False
        self._has_scenario = has_scenario
        self._strategies: dict[int, Strategy] = {}
        #: For each entry of ``vary``, its arguments and its settings.
        self._choices: list[tuple[dict[str, Any], dict[str, Any]]] = []
        for entry in vary or [{}]:
            own = {key: value for key, value in entry.items() if _is_argument(key, value, has_scenario)}
            settings = {key: value for key, value in entry.items() if key not in own}
            self._choices.append(({name: value for name, value in {**common, **own}.items() if name not in settings}, settings))
        #: Every epsilon, with ``None`` for no privacy.
        self.epsilons = [each for choice, _ in self._choices if "epsilon" in choice for each in _listed("epsilon", choice["epsilon"])]
        for epsilon in self.epsilons:
            check_positive("epsilon", epsilon)

    @property
    def strategies(self) -> list[Strategy]:
        """The strategies that ``entries`` has met."""
        return list(self._strategies.values())

    def entries(self, default_unit: str | None, settings: Mapping[str, Any]) -> list[dict[str, Any]]:
        """Returns the ``[[vary]]`` entries, all of which also get the constant ``settings``.

        ``default_unit`` is the privacy unit where the arguments name none. Without it, the job keeps its mode.
        """
        # In an entry, a list holds alternatives.
        constant = {key: [value] if isinstance(value, (list, tuple)) else value for key, value in settings.items()}
        entries: list[dict[str, Any]] = []
        for choice, own in self._choices:
            for entry in self._expand(choice, default_unit, constant, own):
                # Without privacy, every privacy unit gives the same entry.
                entries += [entry] * (entry not in entries)
        return entries

    def _expand(
        self, choice: Mapping[str, Any], default_unit: str | None, constant: Mapping[str, Any], own: Mapping[str, Any]
    ) -> list[dict[str, Any]]:
        """Returns the entries for the arguments ``choice`` of one entry of ``vary``, whose settings are ``own``."""
        lists = {name: _listed(name, choice[name]) for name in (*SELECTORS, *VARIABLE) if name in choice and name != "strategy"}
        lists["strategy"] = self._check_strategies(choice.get("strategy"))
        if (count := math.prod(map(len, lists.values()))) > MAX_COMBINATIONS:
            raise ValueError(f"the lists have {count:,} combinations, and a sweep may have at most {MAX_COMBINATIONS:,}: shorten them")
        # A strategy's baseline must have the same algorithm.
        has_strategy = any(lists["strategy"])
        epsilons, selectors = lists.pop("epsilon", None), [lists.pop(name, [None]) for name in SELECTORS]
        combinations = [dict(zip(SELECTORS, values)) for values in itertools.product(*selectors)]
        usable = [_applicable(lists, selected, may_be_default=len(selectors[0]) > 1 and not has_strategy) for selected in combinations]
        # An argument that applies to no combination is a mistake, which the checks of a single run then name.
        stray = {name: values for name, values in lists.items() if all(name not in each for each in usable)}
        entries = []
        for selected, applicable in zip(combinations, usable):
            stated = {**_without_unused_rule(constant, selected["algorithm"], selectors[0]), **own}
            for privacy, (arguments, labels) in itertools.product(_privacy_settings(epsilons), _separate_defaults({**applicable, **stray})):
                is_private = privacy.get("mode") != "none"
                entry = self._to_entry(selected, arguments, is_private, has_strategy)
                if fixed := [key for key in constant if isinstance(entry.get(key), list)]:
                    raise ValueError(f"{fixed[0]} has a list of values, and one value in settings=: leave out one of the two")
                if is_private and privacy and default_unit and not {"mode", "privacy.mode"} & {*entry, *stated}:
                    entry["mode"] = default_unit
                if labels := [f"{selected['partition'] or 'iid'} partition"] * (len(selectors[-1]) > 1) + labels:
                    entry["name"] = ", ".join([entry.get("algorithm", "default"), *labels])
                entries.append({**entry, **stated, **privacy})
        return entries

    def _to_entry(self, selected: Mapping[str, Any], lists: Mapping[str, list[Any]], is_private: bool, has_strategy: bool) -> dict[str, Any]:
        """Checks each value as ``fit`` would, and collects the values of each setting."""
        strategy, entry = selected["strategy"], dict[str, list[Any]]()
        for values in itertools.product(*lists.values()):
            arguments = {**selected, **dict(zip(lists, values))}
            del arguments["strategy"]
            method, population = take(Method, arguments), take(Population, arguments)
            settings = {
                **method.to_settings(1 if is_private else None, has_strategy),
                **population.to_settings(self.has_sites),
                **_settings.split(arguments, None)[0],
            }
            if self._has_scenario and selected["algorithm"] is None:
                # An algorithm would replace the training that the scenario's job states, so only the user may name one.
                settings.pop("training.algorithm", None)
                settings.update({"training.exact_mean": True} if has_strategy else {})
            if strategy:
                strategy.check(None, None, settings)
            for key, value in {**settings, **(strategy.to_settings() if strategy else {})}.items():
                known = entry.setdefault(SHORT_KEYS.get(key, key), [])
                known += [value] * (value not in known)
        return {key: values[0] if len(values) == 1 and not isinstance(values[0], (list, tuple)) else values for key, values in entry.items()}

    def _check_strategies(self, given: Any) -> list[Strategy | None]:
        """Returns one strategy, a list of them, or a dictionary of them by name, as a list. ``None`` is the built-in round."""
        listed = given if isinstance(given, (list, tuple)) else [given]
        named = given.items() if isinstance(given, Mapping) else ((None, each) for each in listed)
        return [None if each is None else self._check_strategy(each, name) for name, each in named]

    def _check_strategy(self, given: Any, name: Any) -> Strategy:
        if id(given) not in self._strategies:
            strategy = Strategy(given, None if name is None else str(name))
            taken, base = {other.name for other in self.strategies}, strategy.name
            numbered = (f"{base} {number}" for number in itertools.count(2))
            strategy.name = next(each for each in itertools.chain([base], numbered) if each not in taken)
            self._strategies[id(given)] = strategy
        return self._strategies[id(given)]


def _is_argument(key: str, value: Any, has_scenario: bool) -> bool:
    """Whether a key of ``vary`` is an argument of ``fit``, as against a setting of the job or the scenario."""
    if key == "partition" and _names_partitions(value):
        return True
    if has_scenario and key in FILE_KEYS and not (key == "epsilon" and None in _listed(key, value)):
        return False
    return key in (*SELECTORS, *VARIABLE)


def _applicable(lists: Mapping[str, list[Any]], selected: Mapping[str, Any], may_be_default: bool) -> dict[str, list[Any]]:
    """Leaves out the arguments that belong to another algorithm or partition, or that the strategy replaces."""
    algorithm, partition = (str(selected[name]).lower() for name in ("algorithm", "partition"))
    methods = selected["strategy"].methods if selected["strategy"] else ()
    # Beside named algorithms, `None` stands for the default training, which local arguments would turn into FedAvg.
    is_default = algorithm == "none" and may_be_default and selected["privacy_unit"] != "agency"
    has_no_local_steps = is_default or algorithm == "fedsgd" or "train" in methods
    unused = {
        **dict.fromkeys(LOCAL_ARGUMENTS, has_no_local_steps),
        "proximal_mu": has_no_local_steps or algorithm not in ("fedprox", "none"),
        "learning_rate": "server_step" in methods,
        "alpha": partition not in ("dirichlet", "quantity"),
        "shards_per_agency": partition != "shards",
    }
    return {name: values for name, values in lists.items() if not unused.get(name)}


def _names_partitions(value: Any) -> bool:
    return all(isinstance(each, str) and each.lower() in PARTITIONS for each in _listed("partition", value))


def _separate_defaults(lists: Mapping[str, list[Any]]) -> list[tuple[dict[str, list[Any]], list[str]]]:
    """Gives each value of a list that has ``None`` its own entry, because a list in a sweep file cannot ask for the default.

    Returns each entry's lists, and the words that tell it from the others.
    """
    mixed = {name: values for name, values in lists.items() if len(values) > 1 and any(each is None for each in values)}
    chosen = [dict(zip(mixed, values)) for values in itertools.product(*mixed.values())]
    return [
        (
            {**lists, **{name: [value] for name, value in each.items()}},
            [f"default {name}" if value is None else f"{name} {value}" for name, value in each.items()],
        )
        for each in chosen
    ]


def _without_unused_rule(settings: Mapping[str, Any], algorithm: Any, algorithms: Sequence[Any]) -> Mapping[str, Any]:
    """Keeps the settings of the adaptive algorithms away from the others in the same list."""
    is_adaptive = {each: str(each).lower() in ADAPTIVE_ALGORITHMS for each in algorithms}
    if is_adaptive[algorithm] or not any(is_adaptive.values()):
        return settings
    return {key: value for key, value in settings.items() if not key.startswith("training.server.")}


def _privacy_settings(epsilons: Sequence[Any] | None) -> list[dict[str, Any]]:
    """Returns the settings for no privacy and for the listed epsilons, which need separate entries."""
    if epsilons is None:
        return [{}]
    private = [each for each in epsilons if each is not None]
    without: list[dict[str, Any]] = [{"mode": "none"}] * (len(private) < len(epsilons))
    return without + [{"epsilon": private}] * bool(private)


def _listed(name: str, value: Any) -> list[Any]:
    """Returns the alternatives for an argument."""
    values = value.tolist() if hasattr(value, "tolist") else value
    if not isinstance(values, (list, tuple, range)):
        return [values]
    if name in LIST_VALUED and not any(isinstance(each, (list, tuple)) for each in values):
        return [list(values)]
    if not values:
        raise ValueError(f"the list of values for {name} is empty, so there is nothing to run")
    return list(values)
