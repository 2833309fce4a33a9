"""Changes modules: group norms for batch norms, and parameters from a released model."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Iterator, Union

from torch import nn
from torch.nn.modules.batchnorm import _BatchNorm

from .._scenario import temporary_folder
from .._models.files import BASE_FILE
from ..model import Model, load_model
from ..results import Run
from .base import carried_tensors, complete, remember
from .released import refuse_another
from .tensor_file import with_constants

if TYPE_CHECKING:
    import os


def with_group_norm(model: nn.Module) -> nn.Module:
    """The model with other norms; a module that is used twice stays one."""
    if isinstance(model, _BatchNorm):
        return _group_norm(model)
    put: dict[nn.Module, nn.Module] = {}
    for part in list(model.modules()):
        for name, child in list(part._modules.items()):
            if isinstance(child, _BatchNorm):
                setattr(part, name, put.setdefault(child, _group_norm(child)))
    return model


@contextlib.contextmanager
def fixed_norms(module: nn.Module, are_fixed: bool) -> Iterator[None]:
    """Batch norms that are in evaluation whatever the module is in: each is a scale and a shift then."""
    norms = [part for part in module.modules() if are_fixed and isinstance(part, _BatchNorm)]
    # A new one has no means yet.
    norms = [part for part in norms if part.running_mean is not None and bool(part.running_mean.any())]
    before = [part.training for part in norms]
    for part in norms:
        part.eval()
        part.train = lambda mode=True, part=part: part  # type: ignore[method-assign,misc]
    try:
        yield
    finally:
        for part, was in zip(norms, before):
            del part.train
            part.training = was


def _group_norm(norm: _BatchNorm) -> nn.GroupNorm:
    """Up to 32 groups (Wu and He 2018) of at least four channels; one over columns, which have no places to average."""
    channels = norm.num_features
    most = 1 if isinstance(norm, nn.BatchNorm1d) else min(32, channels // 4)
    groups = next((count for count in range(most, 1, -1) if channels % count == 0), 1)
    made = nn.GroupNorm(groups, channels, norm.eps, norm.affine)
    if norm.affine:
        made.load_state_dict({"weight": norm.weight, "bias": norm.bias})
        made.to(norm.weight.device, norm.weight.dtype)
    return made.train(norm.training)


def loaded(
    module: nn.Module,
    file: Union[str, os.PathLike[str], Model, Run],
    base: Union[str, os.PathLike[str], None] = None,
) -> nn.Module:
    """The module with a released model's parameters, in evaluation. It stays as it was if they do not fit."""
    model = file.model if isinstance(file, Run) else file if isinstance(file, Model) else load_model(file)
    section = model.description.get("model")
    if base is None and section and section.get("base") and BASE_FILE in (model._copies or {}):
        base = model.save(temporary_folder()) / BASE_FILE
    if section and (frozen := carried_tensors(model)):
        state = {**frozen, **model.state_dict()}
        section = with_constants(section, state)
    else:
        state = complete(section or {}, model.state_dict(), base)
    own = module.state_dict()
    parameters = dict(module.named_parameters(remove_duplicate=False))
    # A tensor is there by any of its names.
    there = {parameters[name] for name in state if name in parameters}
    # What no step reads of a module with a base is nowhere.
    needed = () if section and section.get("base") else own
    missing = [name for name in needed if name in parameters and parameters[name] not in there]
    other = [name for name in state if name not in own]
    # PyTorch has parameters without dimensions, jobs have none.
    shapes = [name for name in state.keys() & own.keys() if (*state[name].shape,) != ((*own[name].shape,) or (1,))]
    problems = {"the released model lacks": missing, "the module has no": other, "the shapes differ for": shapes}
    if any(problems.values()):
        told = "; ".join(f"{what} {', '.join(sorted(names))}" for what, names in problems.items() if names)
        raise ValueError(f"this released model does not match {type(module).__name__}: {told}")
    refuse_another(module, section, state)
    module.load_state_dict(state, strict=False)
    if section and "steps" in section and model.path:
        remember(model, state)
    return module.eval()
