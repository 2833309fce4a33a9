"""Decides what a simulation leaves to the researcher's own module, and what to the network that real nodes would run."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from ._arrays import ArrayColumn
from ._messages import warn
from ._progress import Display

if TYPE_CHECKING:
    from ._experiment.datasets import Datasets
    from ._experiment.module.local import LocalModule

READ_ANEW = "PyTorch reads a dataset's records anew in every step, and a node reads them once"
IGNORED_LABELS = "PyTorch averages over the labels of a batch that are not ignored, and a node over its records"


@dataclass(frozen=True)
class Simulation:
    """What the runs of one call of ``fit`` or ``sweep`` need from a module."""

    #: Whether some run has no noise.
    has_plain_runs: bool
    #: Whether some run has noise.
    has_noise: bool
    #: Whether all runs protect records or persons.
    needs_record_gradients: bool
    #: The command's options.
    options: Mapping[str, Any]
    has_own_training: bool = False
    datasets: Datasets | None = None
    #: Whether the module is that of a further seed, about which everything has been said.
    is_repeated: bool = False

    @property
    def stays_in_python(self) -> bool:
        """Whether the agencies compute in this process, and not on a cluster or by the nodes' own protocol."""
        elsewhere = any(self.options.get(name) for name in ("cluster", "slurm", "kubernetes", "task"))
        return not elsewhere and self.options.get("protocol") != "full"

    def assign_work(self, local: LocalModule, columns: Mapping[str, ArrayColumn], was_on_gpu: bool) -> LocalModule:
        """Returns the module with the work that it does in these runs."""
        device = str(self.options.get("device") or os.environ.get("TRIBUTARY_DEVICE") or "auto")
        device = "cuda" if device == "cuda" or (device == "auto" and was_on_gpu) else "cpu"
        local = replace(local, datasets=self.datasets, device=device, scores=bool(local.metrics) or (local.scores and self._can_run(local, columns)))
        if local.network.python:
            return replace(local, training_reason="it cannot be exported", scores=True)
        is_ignored = (columns[name].min <= label <= columns[name].max for name, label in local.network.ignored_labels.items())
        difference = local.network.difference or (IGNORED_LABELS if any(is_ignored) else None)
        local = replace(local, network=replace(local.network, difference=difference))
        if difference and self._can_run(local, columns):
            return replace(local, training_reason=difference, scores=True)
        if difference and not self.is_repeated:
            warn([f"the module trains and is scored as at real nodes: {difference}"])
        if self.datasets and self.has_plain_runs and self._can_run(local, columns):
            return replace(local, training_reason=READ_ANEW)
        if self.datasets and not (self.has_own_training or self.is_repeated):
            Display().say("The dataset is read once, as at a node, so its random transforms stay the same in all rounds.")
        return local

    def _can_run(self, local: LocalModule, columns: Mapping[str, ArrayColumn]) -> bool:
        """Whether PyTorch computes these records too. Only the network skips the missing parts of a record's targets."""
        names = list(local.objective.columns)
        targets = [columns[name] for name in names[local.objective.input_count :] or names]
        has_parts = len(targets) > 1 or any(column.shape for column in targets)
        lacks_parts = has_parts and any(column.has_gaps is not False for column in targets)
        return self.stays_in_python and not lacks_parts and local.network.takes_batches
