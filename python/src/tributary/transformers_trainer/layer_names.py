"""Finds a job's layers through their names in the hashed weight files, which no release of transformers can change.

transformers renames the layers of some models when it loads them. Its own tables say which layer a stored tensor becomes.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from transformers.conversion_mapping import get_model_conversion_mapping
from transformers.core_model_loading import WeightRenaming, rename_source_key

from .architecture import linear_maps, targets_of, without_wrappers
from .protocol import Refusal


def locate(model: Any, tensors: Iterable[str], request: Mapping[str, Any]) -> list[str]:
    """The name in ``model`` of each layer that a job adapts. ``tensors`` are the names in the weight files."""
    layers = linear_maps(model)
    loaded = {stored: layer for stored, layer in _loaded_names(model, tensors).items() if layer in layers}
    by_stored_name: dict[str, list[str]] = {}
    for stored, layer in loaded.items():
        by_stored_name.setdefault(without_wrappers(model, stored), []).append(layer)
    groups = request["architecture"]["maps"] if request["architecture"] else []
    pinned = {
        group["name"].format(block): group.get("stored_name", group["name"]).format(block) for group in groups for block in group["blocks"]
    }

    def candidates(name: str) -> list[str]:
        for stored in (pinned.get(name, name), name):
            if len(found := by_stored_name.get(without_wrappers(model, stored), [])) == 1:
                return found
        # A layer that transformers cuts out of a larger tensor has no stored name.
        if name in layers:
            return [name]
        # Jobs before manifest version 16 have only the name in transformers, which states the layer's block and role.
        return [layer for stored, layer in loaded.items() if targets_of(name) and _role(stored) == _role(name)]

    located: list[str] = []
    for adapted in request["maps"]:
        found = candidates(adapted["name"])
        if len(found) != 1 or found[0] in located or layers[found[0]] != (adapted["inputs"], adapted["outputs"]):
            raise Refusal(
                f"the base model has no linear layer {adapted['name']} of the size that the job states: install the version "
                "of transformers with which the job was pinned, or pin a new job again with `tributary model pin`"
            )
        located += found
    return located


def _loaded_names(model: Any, tensors: Iterable[str]) -> dict[str, str]:
    """By the name of each stored layer, the name that the installed transformers gives it."""
    renamings = [each for each in get_model_conversion_mapping(model) if isinstance(each, WeightRenaming)]
    state, names = model.state_dict(), {}
    for tensor in tensors:
        if tensor.endswith(".weight"):
            renamed, _ = rename_source_key(tensor, renamings, [], model.base_model_prefix, state)
            names[tensor.removesuffix(".weight")] = renamed.removesuffix(".weight")
    return names


def _role(name: str) -> tuple[list[str], list[str]]:
    return re.findall(r"\.(\d+)(?=\.)", name), targets_of(name)
