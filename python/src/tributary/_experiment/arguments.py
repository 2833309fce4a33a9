"""Checks the named arguments of an experiment, and turns them into settings of the job and the scenario.

The programs validate those settings again. The checks here come before any data are read, and use the arguments' names.
"""

from __future__ import annotations

import difflib
import math
import numbers
from collections.abc import Collection, MutableMapping
from dataclasses import dataclass, fields
from typing import Any, TypeVar

#: The presets of ``training.algorithm``. All but FedSGD train locally.
ALGORITHMS = ("fedsgd", "fedavg", "fedprox", "scaffold", "fedavgm", "fedadagrad", "fedadam", "fedyogi", "own-intercept")
#: The privacy mode for each privacy unit.
MODES = {"record": "record", "person": "person", "agency": "silo"}
#: The scenario's ``partition.by`` for each partition. In a scenario, ``dirichlet`` is a convention that other frameworks lack.
PARTITIONS = {"iid": "iid", "dirichlet": "dirichlet-per-class", "shards": "shards", "quantity": "quantity"}
#: The largest local batch that a job accepts.
FULL_BATCH = 1 << 20
#: The setting behind each argument that needs no translation of its value.
KEYS = {
    "local_epochs": "training.local.epochs",
    "local_steps": "training.local.steps",
    "batch_size": "training.local.batch_size",
    "local_learning_rate": "training.local.learning_rate",
    "proximal_mu": "training.local.proximal",
    "agencies": "partition.agencies",
    "alpha": "partition.alpha",
    "shards_per_agency": "partition.shards",
    "agencies_per_round": "participation.cohort",
    "agency_dropout": "participation.drop_out",
}
LOCAL_ARGUMENTS = ("local_epochs", "local_steps", "batch_size", "local_learning_rate", "proximal_mu")

NEEDS_AGENCY_LEVEL = (
    "{algorithm} trains locally, which mixes all of an agency's records into one update, so epsilon cannot protect "
    'a single {unit}. Choose one of: privacy_unit="agency", whose noise hides a whole agency and so needs many agencies; '
    'algorithm="fedsgd", which is DP-SGD and protects each {unit}; or epsilon=None for no differential privacy'
)

Arguments = TypeVar("Arguments", "Method", "Population")


@dataclass(frozen=True)
class Method:
    """How the agencies train, and what epsilon protects."""

    algorithm: str | None = None
    local_epochs: int | None = None
    local_steps: int | None = None
    batch_size: int | str | None = None
    local_learning_rate: float | None = None
    proximal_mu: float | None = None
    privacy_unit: str | None = None

    def choose_algorithm(self, has_strategy: bool = False) -> str | None:
        """Returns the algorithm's name. Local training, a strategy and agency-level privacy each imply FedAvg."""
        if self.algorithm is not None:
            return _choose("algorithm", self.algorithm, ALGORITHMS)
        if self.proximal_mu is not None:
            return "fedprox"
        return "fedavg" if has_strategy or self.privacy_unit == "agency" or self._local_arguments() else None

    def check(self, epsilon: Any, has_person: bool, has_strategy: bool = False) -> None:
        """Refuses an algorithm that cannot give the privacy that the other arguments ask for."""
        algorithm, unit = self.choose_algorithm(has_strategy), self.privacy_unit or ("person" if has_person else "record")
        if epsilon is not None and algorithm not in (None, "fedsgd") and unit != "agency":
            raise ValueError(NEEDS_AGENCY_LEVEL.format(algorithm=algorithm, unit=unit))
        if epsilon is not None and algorithm == "fedsgd" and unit == "agency":
            raise ValueError(
                'agency-level privacy clips a model update, and fedsgd sends gradients: use algorithm="fedavg", with '
                'local_epochs=1 and batch_size="full" for a single step'
            )
        if epsilon is not None and has_person and unit == "record":
            raise ValueError('privacy_unit="record" would not protect the persons that `person` names: leave out one of the two')

    def to_settings(self, epsilon: Any, has_strategy: bool = False) -> dict[str, Any]:
        """Checks each argument, and returns the job's settings."""
        algorithm, local = self.choose_algorithm(has_strategy), self._local_arguments()
        if algorithm == "fedsgd" and local:
            raise ValueError(
                f"{local[0]} describes local training, and fedsgd has none: it takes one step per round, with the arguments "
                'learning_rate and sampling_rate. For local training, use algorithm="fedavg"'
            )
        if self.proximal_mu is not None and algorithm != "fedprox":
            raise ValueError(f'proximal_mu belongs to algorithm="fedprox", and not to {algorithm}')
        if self.local_epochs is not None and self.local_steps is not None:
            raise ValueError("local_epochs and local_steps both say how long an agency trains in a round: give one of them")
        batch_size = FULL_BATCH if self.batch_size == "full" else self.batch_size
        values = {
            "local_epochs": _whole("local_epochs", self.local_epochs, 1),
            "local_steps": _whole("local_steps", self.local_steps, 1),
            "batch_size": _whole('batch_size, unless it is "full",', batch_size, 1),
            "local_learning_rate": check_positive("local_learning_rate", self.local_learning_rate),
            "proximal_mu": 0.0 if self.proximal_mu == 0 else check_positive("proximal_mu", self.proximal_mu),
        }
        mode = None if self.privacy_unit is None else MODES[_choose("privacy_unit", self.privacy_unit, MODES, exact=True)]
        settings = {"training.algorithm": algorithm, "privacy.mode": None if epsilon is None else mode}
        return _given({**settings, **{KEYS[name]: value for name, value in values.items()}})

    def _local_arguments(self) -> list[str]:
        return [name for name in LOCAL_ARGUMENTS if getattr(self, name) is not None]


@dataclass(frozen=True)
class Population:
    """How one table is divided among simulated agencies, and which of them take part in a round."""

    agencies: int | None = None
    partition: str | None = None
    alpha: float | None = None
    shards_per_agency: int | None = None
    agencies_per_round: int | None = None
    agency_dropout: float | None = None

    def to_settings(self, has_sites: bool) -> dict[str, Any]:
        """Checks the arguments, and returns the scenario's settings. ``has_sites`` says that the data name their agencies."""
        if has_sites and (self.agencies is not None or self.partition is not None):
            raise ValueError(
                "agencies and partition divide one table at random, but `site` or the partitioned data already say which "
                "agency has each record: leave out one or the other"
            )
        rule = None if self.partition is None else _choose("partition", self.partition, PARTITIONS)
        if rule in ("dirichlet", "quantity") and self.alpha is None:
            raise ValueError(f"partition={rule!r} needs alpha, such as 0.5; smaller values make the agencies differ more")
        if self.alpha is not None and rule not in ("dirichlet", "quantity"):
            raise ValueError('alpha belongs to partition="dirichlet" or "quantity"; to regularise the model, use weight_decay')
        if self.shards_per_agency is not None and rule != "shards":
            raise ValueError('shards_per_agency belongs to partition="shards"')
        if self.agency_dropout is not None and not (_is_number(self.agency_dropout) and 0 <= self.agency_dropout <= 0.9):
            raise ValueError(f"agency_dropout must be a probability from 0 to 0.9, not {self.agency_dropout!r}")
        values = {
            "agencies": _whole("agencies", self.agencies, 3),
            "alpha": check_positive("alpha", self.alpha),
            "shards_per_agency": _whole("shards_per_agency", self.shards_per_agency, 1),
            "agencies_per_round": _whole("agencies_per_round", self.agencies_per_round, 3),
            "agency_dropout": self.agency_dropout,
        }
        return _given({"partition.by": rule and PARTITIONS[rule], **{KEYS[name]: value for name, value in values.items()}})

    def check(self) -> None:
        """Refuses more agencies per round than there are."""
        if self.agencies and self.agencies_per_round and self.agencies_per_round > self.agencies:
            raise ValueError(f"agencies_per_round is {self.agencies_per_round}, but there are only {self.agencies} agencies")


def take(kind: type[Arguments], arguments: MutableMapping[str, Any]) -> Arguments:
    """Removes the arguments of ``Method`` or ``Population`` from those of a call."""
    return kind(**{each.name: arguments.pop(each.name, None) for each in fields(kind)})


def check_positive(name: str, value: Any) -> Any:
    """Returns a value that is ``None`` or a positive number."""
    if value is not None and not (_is_number(value) and 0 < value < math.inf):
        raise ValueError(f"{name} must be a positive number, not {value!r}{_list_advice(value)}")
    return value


def _whole(name: str, value: Any, minimum: int) -> Any:
    if value is not None and not (isinstance(value, numbers.Integral) and _is_number(value) and int(value) >= minimum):
        raise ValueError(f"{name} must be a whole number of at least {minimum}, not {value!r}{_list_advice(value)}")
    return value


def _choose(name: str, value: Any, choices: Collection[str], exact: bool = False) -> str:
    """Returns one of the choices, which papers also write with capitals."""
    text = str(value) if exact else str(value).lower()
    if text in choices:
        return text
    similar = "".join(f"; did you mean {each!r}?" for each in difflib.get_close_matches(text, choices, n=1))
    raise ValueError(f"{name} must be one of {', '.join(choices)}, not {value!r}{_list_advice(value) or similar}")


def _list_advice(value: Any) -> str:
    return "; tributary.sweep takes lists of values" if isinstance(value, (list, tuple)) else ""


def _is_number(value: Any) -> bool:
    return isinstance(value, numbers.Real) and not isinstance(value, bool)


def _given(settings: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in settings.items() if value is not None}
