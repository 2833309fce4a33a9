"""Whether a record that lacks some of its targets still has a loss."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping

import torch
from torch import Tensor, nn

from .. import check
from ..interpreter import values
from ..network import Network


def has_loss_without(network: Network, module: nn.Module, record: Mapping[str, float], absent: Collection[str]) -> bool:
    """Tries the network on a record with one number in all elements of each column.

    A loss that combines its targets element by element, as with a weight or a mask, is skipped if one of them is missing.
    """
    section = network.loss or {}
    # The module does not hold the constants that were moved into the tensor file.
    tensors: dict[str, Tensor] = {each["name"]: torch.ones(each["shape"]) for each in (network.base or {}).get("frozen", [])}
    tensors.update(check.held(module))

    def has_loss(missing: Collection[str]) -> bool:
        inputs = [torch.full(each["shape"], math.nan if each["column"] in missing else float(record[each["column"]])) for each in network.inputs]
        with torch.no_grad():
            loss = float(values(network, tensors, inputs)[section.get("training", section["value"])])
        return math.isfinite(loss) and loss != 0

    # If even the complete record has no loss, it shows nothing.
    return has_loss(absent) or not has_loss(())
