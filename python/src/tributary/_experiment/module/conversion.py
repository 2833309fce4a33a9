"""Exports a module for a simulation, which keeps in Python whatever the export cannot hold."""

from __future__ import annotations

import re
import warnings
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from torch import Tensor, nn

from ...export import ExportError, Network, export
from ...export.objective import Objective, Score
from ...export.own_loss import PooledLossWarning
from ...export.tensor_file import Origin, with_tensor_file
from ..accuracy import as_one_number
from .description import describe
from .local import RECORDS_PER_PASS, LocalModule


def export_module(module: nn.Module, example: Mapping[str, Tensor], options: Mapping[str, Any], wrong_type: re.Pattern[str]) -> LocalModule:
    """Exports with those metrics that are means over records. ``options`` are the arguments of ``export``.

    An error that matches ``wrong_type`` is left to the caller, which tries other types of the columns.
    """
    metrics = options["metrics"]
    exported = {name: metric for name, metric in metrics.items() if not _lacks_bounds(metric)}
    while True:
        try:
            with warnings.catch_warnings():
                # The caller says what becomes of such a loss.
                warnings.simplefilter("ignore", PooledLossWarning)
                network = export(module, example, **{**options, "metrics": exported})
            break
        except Exception as error:
            is_ours = isinstance(error, ExportError)
            named = error.whole_metrics if isinstance(error, ExportError) else ()
            may_be_metric = getattr(error, "is_unsupported", False) if is_ours else not wrong_type.search(str(error))
            # Any metric may be at fault unless the error names some. The accuracy that is added for classes never is.
            suspects = named or [name for name in exported if may_be_metric and as_one_number(exported[name][0]) is exported[name][0]]
            if not suspects:
                raise
            exported = {name: metric for name, metric in exported.items() if name not in suspects}
    objective, loss = _bind(module, example, options)
    return _keep(objective, loss, network, {name: metrics[name][0] for name in metrics if name not in exported}, options)


def describe_module(
    module: nn.Module, example: Mapping[str, Tensor], options: Mapping[str, Any], refusal: ExportError, origin: Any, has_noise: bool
) -> LocalModule:
    """As ``export_module``, for a module whose export has failed with ``refusal``."""
    objective, loss = _bind(module, example, options)
    network = with_tensor_file(describe(objective, loss, refusal, has_noise), module, Origin.read(origin, module))
    return _keep(objective, loss, network, {name: as_one_number(metric[0]) for name, metric in options["metrics"].items()}, options)


def _lacks_bounds(metric: Any) -> bool:
    return isinstance(metric, tuple) and len(metric) == 1 and callable(metric[0])


def _bind(module: nn.Module, example: Mapping[str, Tensor], options: Mapping[str, Any]) -> tuple[Objective, Score]:
    return Objective.bind(module, example, options["target"], options["prediction"]).with_loss(options["loss"])


def _keep(objective: Objective, loss: Score, network: Network, metrics: Mapping[str, Score], options: Mapping[str, Any]) -> LocalModule:
    if metrics:
        network = replace(network, loss={**(network.loss or {}), "whole_metrics": list(metrics)})
    return LocalModule(objective, loss, network, metrics, options["missing"], records_per_pass=options.get("microbatch", RECORDS_PER_PASS))
