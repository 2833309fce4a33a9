"""Whether a module computes what a released model was trained as: names and shapes of tensors do not say that.

Both answer the same made-up records. Steps are not compared with those of a new export: other versions of PyTorch give
others that mean the same.
"""

from __future__ import annotations

import itertools
from typing import Any, Mapping, Optional, Sequence

import torch
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _BatchNorm

from . import check
from .interpreter import answer
from .network import Network
from .objective import Objective, tensors_of
from .state import unchanged
from .substitutes import FixedDraws
from .trace import training

#: How many combinations of column types are tried.
MAX_GUESSES = 16
#: A shape within a batch of one.
Shape = tuple[int, ...]


def refuse_another(module: nn.Module, section: Optional[Mapping[str, Any]], state: Mapping[str, Tensor]) -> bool:
    """Raises ``ValueError`` if a module with the parameters in ``state`` answers otherwise than the released network.

    ``section`` is the job's model; only networks of one's own have steps to compare with. A module that cannot be tried
    on this machine's processor, or with such records, is let through. Returns whether the answers were compared.
    """
    if not section or "steps" not in section:
        return False
    target, base = section.get("target"), section.get("base")
    network = Network(section["inputs"], section["steps"], section["tensors"], target=target, base=base, loss=section.get("loss"))
    tensors, found = _tensors(module, state), []
    # A released model does not say which of its inputs were a `picture`, or which were integers.
    pictures = {tuple(entry["shape"]) for entry in network.inputs if len(entry["shape"]) == 4}
    names = [entry.get("column") for entry in network.inputs if not entry.get("target")]
    integers = (chosen for count in range(len(names) + 1) for chosen in itertools.combinations(names, count))
    guesses: Any = itertools.islice(integers, MAX_GUESSES) if network.loss else [None, *sorted(pictures)]
    for guess in guesses:
        try:
            with unchanged(module):
                found.append((_distance_by_name if network.loss else _distance)(module, network, tensors, guess))
        except Exception:  # noqa: BLE001
            continue
        if found[-1] <= 10 * check.ROUNDING:
            return True
    if found:
        name, apart = type(module).__name__, min(found)
        raise ValueError(
            f"this released model does not match {name}: with the same parameters {name} gives different outputs (by "
            f"{apart:.2g}). {_advice(module, state, base)}"
        )
    return False


def _distance(module: nn.Module, network: Network, tensors: Mapping[str, Tensor], picture: Optional[Shape]) -> float:
    """How far the answers are apart if the network reads inputs of the shape ``picture`` with their channels last."""
    named = [*network.tensors, *(network.base or {}).get("frozen", [])]
    sizes = {tensor["name"]: tensor["shape"][0] for tensor in named}
    tokens = min((sizes[step["weight"]] for step in network.steps if step["op"] == "embedding"), default=0)
    rows = [tokens if entry.get("kind") == "token" else entry.get("count", 0) for entry in network.inputs]
    shapes = [entry["shape"] for entry in network.inputs]
    example = [torch.zeros(shape, dtype=torch.long if count else None) for shape, count in zip(shapes, rows)]
    pictures = [value.shape == picture for value in example]
    example = [value.permute(0, 3, 1, 2) if is_picture else value for value, is_picture in zip(example, pictures)]
    return check.distance(module, network, tensors, check.made_up(example, rows), pictures)


def _distance_by_name(module: nn.Module, network: Network, tensors: Mapping[str, Tensor], integers: Sequence[str]) -> float:
    """How far the prediction is from the nearest of the module's outputs, if some columns hold ``integers``."""
    example = {each["column"]: torch.zeros(each["shape"][1:], dtype=torch.long if each["column"] in integers else None) for each in network.inputs}
    objective = Objective.bind(module, example, [each["column"] for each in network.inputs if each.get("target")])
    record = {name: value[:1] for name, value in zip(objective.columns, objective.made_up())}
    with torch.no_grad(), training(module, False):
        with FixedDraws():
            output = torch.func.functional_call(module, dict(tensors), *objective.arguments(list(record.values())))
        found = answer(network, tensors, [record[name].float() for name in network.columns])
    return min(check.difference(own.reshape(-1), found.reshape(-1)) for own in tensors_of(output))


def _tensors(module: nn.Module, state: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """All that the module holds, with the released parameters, wherever and however exactly it computes otherwise."""
    held = {
        name: buffer.to("cpu", torch.float32 if buffer.is_floating_point() else None, copy=True)
        for name, buffer in module.named_buffers()
    }
    own = module.state_dict()
    return {**held, **{name: value.reshape(own[name].shape) for name, value in state.items()}}


def _advice(module: nn.Module, state: Mapping[str, Tensor], base: Any) -> str:
    if not base and any(isinstance(part, _BatchNorm) for part in module.modules()):
        return "Released models have no batch norms, so use tributary.load(tributary.group_norm(module), ...)"
    buffers = [name for name, _ in module.named_buffers() if name not in state]
    if buffers:
        return f"A released model stores no buffers: restore {', '.join(buffers)} to the values at export"
    return "Load it into the module that was exported"
