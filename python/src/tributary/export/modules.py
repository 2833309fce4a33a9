"""Changes modules: group norms for batch norms, and parameters from a released model."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Iterator, Union

import torch
from torch import Tensor, nn
from torch.nn.modules.batchnorm import _BatchNorm

from .._models.files import carries_base
from ..model import Model, load_model
from ..results import Run
from .base import hash_frozen, remember, whole_state, with_zero_padding
from .refusals import ExportError
from .released import refuse_another
from .state import unchanged
from .tensor_file import with_constants

if TYPE_CHECKING:
    import os


def with_group_norm(model: nn.Module) -> nn.Module:
    """The model with other norms; a module that is used twice stays one."""
    put = {part: _group_norm(name, part) for name, part in model.named_modules() if isinstance(part, _BatchNorm)}
    for part in list(model.modules()):
        for name, child in list(part._modules.items()):
            if child in put:
                setattr(part, name, put[child])
    return put.get(model, model)


class GroupNormAndLayers(nn.GroupNorm):
    """A group norm followed by its submodules, such as the dropout and the activation that timm keeps in a batch norm."""

    def forward(self, input: Tensor) -> Tensor:
        return _through_children(self, super().forward(input))


def _through_children(module: nn.Module, x: Tensor) -> Tensor:
    for child in module.children():
        x = child(x)
    return x


def _is_norm_and_children(norm: _BatchNorm) -> bool:
    """Whether a layer does nothing but normalise and then call its submodules in order."""
    if norm._forward_hooks or norm._forward_pre_hooks or norm._backward_hooks or norm._parameters.keys() - {"weight", "bias"}:
        return False
    if type(norm).forward in (_BatchNorm.forward, nn.SyncBatchNorm.forward):
        return True
    places = 1 if isinstance(norm, nn.BatchNorm1d) else 3 if isinstance(norm, nn.BatchNorm3d) else 2
    x = 10 * torch.randn(4, norm.num_features, *[7] * places, generator=torch.Generator().manual_seed(1))
    x = x.to(next(iter(norm.state_dict().values()), x))
    for mode in (True, False):
        try:
            with unchanged(norm):
                own = norm.train(mode)(x.clone())
            with unchanged(norm):
                if not torch.allclose(own, _through_children(norm.train(mode), _BatchNorm.forward(norm, x)), atol=1e-4):
                    return False
        except (TypeError, ValueError, RuntimeError):
            return False
    return True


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


def _group_norm(name: str, norm: _BatchNorm) -> nn.GroupNorm:
    """Up to 32 groups (Wu and He 2018) of at least four channels; one over columns, which have no places to average."""
    if not _is_norm_and_children(norm):
        raise ExportError(
            f"{name or 'the module'} is a {type(norm).__name__} with hooks or behaviour of its own, such as an activation, "
            "which a GroupNorm would lose: replace this layer yourself"
        )
    channels = norm.num_features
    most = 1 if isinstance(norm, nn.BatchNorm1d) else min(32, channels // 4)
    groups = next((count for count in range(most, 1, -1) if channels % count == 0), 1)
    made = (GroupNormAndLayers if norm._modules else nn.GroupNorm)(groups, channels, norm.eps, norm.affine)
    made.weight, made.bias = norm.weight, norm.bias
    made._modules.update(norm._modules)
    return made.train(norm.training)


def loaded(
    module: nn.Module,
    file: Union[str, os.PathLike[str], Model, Run],
    base: Union[str, os.PathLike[str], None] = None,
) -> nn.Module:
    """The module with a released model's parameters, in evaluation. It stays as it was if they do not fit."""
    model = file.model if isinstance(file, Run) else file if isinstance(file, Model) else load_model(file)
    section = model.description.get("model")
    state = whole_state(model, base)
    if section and "python" in section:
        return _loaded_without_steps(module, model, state)
    if section and carries_base(section):
        section = with_constants(section, state)
    state, own = with_zero_padding(section or {}, state), module.state_dict()
    parameters = dict(module.named_parameters(remove_duplicate=False))
    # A tensor is there by any of its names.
    there = {parameters[name] for name in state if name in parameters}
    # What no step reads of a module with a base is nowhere.
    needed = () if section and section.get("base") else own
    missing = [name for name in needed if name in parameters and parameters[name] not in there]
    other = [name for name in state if name not in own]
    # PyTorch has parameters without dimensions, jobs have none.
    shapes = [name for name in state.keys() & own.keys() if (*state[name].shape,) != ((*own[name].shape,) or (1,))]
    with contextlib.suppress(ValueError):
        # A job has no parameters that its loss does not use.
        missing = [] if missing and not other and not shapes and refuse_another(module, section, state) else missing
    problems = {"the released model lacks": missing, "the module has no": other, "the shapes differ for": shapes}
    if any(problems.values()):
        told = "; ".join(f"{what} {', '.join(sorted(names))}" for what, names in problems.items() if names)
        raise ValueError(f"this released model does not match {type(module).__name__}: {told}")
    refuse_another(module, section, state)
    module.load_state_dict(state, strict=False)
    if section and "steps" in section and model.path:
        remember(model, state)
    return module.eval()


def to_stored_type(name: str, values: Tensor, stored: Tensor) -> Tensor:
    """Prepares averaged values for a module's tensor. A counter stays whole, and noise leaves no variance negative."""
    if not stored.is_floating_point():
        return values.round()
    return values.clamp(min=0) if name.endswith("running_var") else values


def _loaded_without_steps(module: nn.Module, model: Model, state: dict[str, Tensor]) -> nn.Module:
    """As ``loaded``, for a module that has trained in Python. Only the tensors can show that it is the right one."""
    own, kind = module.state_dict(), type(module).__name__
    if wrong := [name for name in state if name not in own or state[name].shape != (own[name].shape or (1,))]:
        raise ValueError(f"this released model does not match {kind}, which lacks {', '.join(wrong)} or gives it another shape")
    if hash_frozen(module, state) != model.description["model"]["python"].get("frozen_sha256"):
        raise ValueError(f"the parameters of {kind} that this model has not trained differ from those of its run: build the module as you did then")
    module.load_state_dict({name: to_stored_type(name, values, own[name]) for name, values in state.items()}, strict=False)
    if model.path:
        # A bias before batch normalisation has no gradient, so an untrained module may have the same one.
        remember(model, {name: values for name, values in state.items() if values.dim() > 1} or state)
    return module.eval()
