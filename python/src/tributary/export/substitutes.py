"""Replaces PyTorch functions while a module runs, both for tracing and for the checks that compare it with its graph."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator
from typing import Any, Callable
from unittest import mock

import torch
from torch import Tensor, nn
from torch._decomp import get_decompositions
from torch.fx.experimental.proxy_tensor import decompose
from torch.nn import functional
from torch.overrides import TorchFunctionMode
from torch.utils import _pytree as pytree
from torch.utils._python_dispatch import TorchDispatchMode, _disable_current_modes

from . import refusals

HOOK = (
    "{owner} has a gradient hook, which a job cannot run: remove the hook. To mask or scale a gradient, write "
    "x * mask + (x * (1 - mask)).detach() in forward()"
)
#: Functions that make a tensor from Python values alone.
FACTORIES = ("tensor", "as_tensor", "arange", "linspace", "logspace", "zeros", "ones", "full", "eye", "tril_indices", "triu_indices")
#: Functions whose result has a shape that depends on the values of their arguments.
SHAPED_BY_VALUES = ("nonzero", "argwhere", "unique", "masked_select", "bincount")
#: Common losses, which are taken apart while they are traced. A second pass for that would double the time of a small export.
COMMON_LOSSES = (functional.cross_entropy, functional.mse_loss, functional.binary_cross_entropy_with_logits)


@torch.library.custom_op("tributary::_stop_gradient", mutates_args=())  # type: ignore[untyped-decorator]
def stop_gradient(x: Tensor) -> Tensor:
    """Marks a ``detach`` in a traced program, which would otherwise not show it."""
    return x.clone()


stop_gradient.register_fake(torch.empty_like)


def fixed_uniform(count: int, seed: int) -> Tensor:
    """Returns the numbers that stand for a random draw of this size in the checks."""
    return torch.rand(count, generator=torch.Generator().manual_seed(count + seed))


def _harmonic_mean(weights: Tensor) -> Tensor:
    """Of the positive weights. It is the expected weight of a label if the weights are inversely proportional to the classes' sizes."""
    is_used = (weights > 0).float()
    return is_used.sum() / (is_used / (weights + (1 - is_used))).sum()


class Substitutes(TorchFunctionMode):  # type: ignore[misc]
    """Expresses all random draws by ``uniform``, and keeps class weights from cancelling out for a single record."""

    def __init__(self, records: int = 1) -> None:
        super().__init__()
        self._records = records
        #: Whether a weighted loss has been divided by a constant, in place of the weights of its batch.
        self.has_class_weights = False

    def uniform(self, shape: Any) -> Tensor:
        return torch.rand(tuple(shape))

    def call(self, func: Any, args: Any, kwargs: Any) -> Any:
        """Calls a function that is no random draw."""
        return func(*args, **kwargs)

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs, name = kwargs or {}, getattr(func, "__name__", "")
        if func in (functional.cross_entropy, functional.nll_loss) and self._cancels_weights(args, kwargs):
            self.has_class_weights = True
            total = func(*args, **{**kwargs, "reduction": "none"}).sum()
            return total / ((args[1] != kwargs["ignore_index"]).sum() * _harmonic_mean(kwargs["weight"]))
        draw: Callable[..., Tensor] | None = getattr(self, f"_draw_{name.rstrip('_')}", None)
        if draw is None or isinstance(func, torch._ops.OpOverload):
            return self.call(func, args, kwargs)
        if name.endswith("_"):
            first = {"normal_": (0.0, 1.0), "uniform_": (0.0, 1.0), "bernoulli_": (0.5,)}[name]
            given = [*args[1:], *(value for key, value in kwargs.items() if key != "generator")]
            keys = {"std", "to"} & kwargs.keys()
            given = [first[0], *given] if keys and len(given) == 1 else [*given, *first[len(given) :]]
            return args[0].copy_(draw(*given, size=args[0].shape))
        made = draw(*args, **kwargs)
        return made.to(kwargs["dtype"]) if kwargs.get("dtype") else made

    def _cancels_weights(self, args: Any, kwargs: Any) -> bool:
        """Whether a mean is divided by the class weight of each record's only label."""
        is_weighted_mean = kwargs.get("weight") is not None and kwargs.get("reduction") == "mean"
        return is_weighted_mean and not args[1].is_floating_point() and args[1].numel() == self._records

    def _draw_rand(self, *sizes: Any, size: Any = None, **_: Any) -> Tensor:
        return self.uniform(size or (sizes[0] if sizes and not isinstance(sizes[0], int) else sizes))

    def _draw_randn(self, *sizes: Any, **options: Any) -> Tensor:
        # Box and Muller 1958.
        radius = (-2 * (1 - self._draw_rand(*sizes, **options)).log()).sqrt()
        return radius * (2 * math.pi * self._draw_rand(*sizes, **options)).cos()

    def _draw_rand_like(self, input: Tensor, **_: Any) -> Tensor:
        return self.uniform(input.shape)

    def _draw_randn_like(self, input: Tensor, **_: Any) -> Tensor:
        return self._draw_randn(input.shape)

    def _draw_uniform(self, low: float, high: float, size: Any) -> Tensor:
        return low + (high - low) * self.uniform(size)

    def _draw_normal(self, mean: Any, std: Any = 1.0, size: Any = None, **_: Any) -> Tensor:
        shape = size or torch.broadcast_shapes(*(getattr(value, "shape", ()) for value in (mean, std)))
        made: Tensor = mean + std * self._draw_randn(shape)
        return made

    def _draw_bernoulli(self, input: Any, p: Any = None, size: Any = None, **_: Any) -> Tensor:
        return (self.uniform(input.shape if size is None else size) < (input if p is None else p)).float()

    def _draw_randint(self, *given: Any, **options: Any) -> Tensor:
        *bounds, size = [*given, *(options[key] for key in ("low", "high", "size") if key in options)]
        low, high = [0, *bounds][-2:]
        return (low + ((high - low) * self.uniform(size)).floor()).long()

    def _draw_randperm(self, n: int, **_: Any) -> Tensor:
        return self.uniform([n]).argsort()


class FixedDraws(Substitutes):
    """Gives every record the same random numbers. ``sizes`` lists those of a pass over one record, and is filled by it.

    Dropout keeps all elements. It still scales them if ``shows_dropout`` is set, so that its places and rates have an effect.
    """

    def __init__(self, records: int = 1, sizes: list[int] | None = None, seed: int = 0, shows_dropout: bool = False) -> None:
        super().__init__(records)
        self.sizes: list[int] = []
        #: Each call that gave a tensor, with the numbers among its arguments, unless dropout may be part of it.
        self.calls: list[tuple[Any, ...]] = []
        #: The target and the ``ignore_index`` of each cross-entropy.
        self.ignored: list[tuple[Tensor, int]] = []
        self._single, self._seed, self._shows_dropout = iter(sizes or []), seed, shows_dropout

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func in (functional.cross_entropy, functional.nll_loss) and not args[1].is_floating_point():
            self.ignored.append((args[1], kwargs["ignore_index"]))
        if func is Tensor.register_hook:
            raise refusals.of_call(nn.Identity()).error(HOOK.format(owner="an intermediate result"))
        return super().__torch_function__(func, types, args, kwargs)

    def call(self, func: Any, args: Any, kwargs: Any) -> Any:
        name = getattr(func, "__name__", "")
        if any(word in name for word in ("dropout", "attention", "lstm", "gru", "rnn")):
            with _KeepingAll(self._shows_dropout):
                return func(*args, **kwargs)
        made = func(*args, **kwargs)
        if isinstance(made, Tensor):
            self.calls.append((name, *(repr(value) for value in (*args, *kwargs.values()) if isinstance(value, (int, float)))))
        return made

    def uniform(self, shape: Any) -> Tensor:
        count = math.prod(shape)
        self.sizes.append(count)
        single = next(self._single, count)
        return fixed_uniform(single, self._seed).repeat(-(-count // single))[:count].reshape(tuple(shape))

    def _draw_randperm(self, n: int, **_: Any) -> Tensor:
        """Reverses equal numbers, so that a permutation of the records, as in mixup, does not leave them in place."""
        return self.uniform([n]).argsort(descending=True, stable=True).flip(0)


class _KeepingAll(TorchDispatchMode):  # type: ignore[misc]
    """Replaces the mask that PyTorch's kernels draw for dropout, and then divide by the probability of keeping an element."""

    def __init__(self, scales: bool) -> None:
        super().__init__()
        self._scales = scales

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func is torch.ops.aten.bernoulli_.float:
            probability = args[1] if len(args) > 1 else 0.5
            return args[0].fill_(1.0 if self._scales else probability)
        return func(*args, **(kwargs or {}))


class Tracing(Substitutes):
    """Also replaces what ``torch.export`` cannot follow. It shows blocked gradients if ``marks_detach`` is set.

    Tensors that depend on neither records nor parameters are also computed for real, so that Python code can read them.
    """

    def __init__(self, marks_detach: bool) -> None:
        super().__init__()
        self._marks_detach = marks_detach
        #: Each constant traced tensor with its real value, by its identity.
        self._constants: dict[int, tuple[Tensor, Tensor]] = {}
        self._last_uniform: Any = None

    @contextlib.contextmanager
    def during(self, module: nn.Module, outputs: Callable[[Any], list[Tensor]]) -> Iterator[None]:
        """Activates the replacements within the module's calls, and lets it return only the tensors that ``outputs`` picks."""
        real = {name: tensor.clone() for name, tensor in _buffers_and_attributes(module).items() if not tensor.requires_grad}

        def enter(*_: Any) -> None:
            traced = _buffers_and_attributes(module)
            self._constants = {id(traced[name]): (traced[name], real[name]) for name in real.keys() & traced.keys()}
            self.__enter__()

        def leave(_module: nn.Module, _args: Any, output: Any) -> Any:
            self.__exit__(None, None, None)
            return None if output is None else outputs(output)

        # A distribution's test of its arguments is data-dependent control flow.
        unvalidated = mock.patch.object(torch.distributions.Distribution, "_validate_args", False)
        entering = module.register_forward_pre_hook(enter, prepend=True)
        with entering, module.register_forward_hook(leave, always_call=True), unvalidated:
            yield

    def uniform(self, shape: Any) -> Tensor:
        self._last_uniform = super().uniform(shape)
        return self._last_uniform

    def call(self, func: Any, args: Any, kwargs: Any) -> Any:
        with decompose(_loss_parts()) if self._marks_detach and func in COMMON_LOSSES else contextlib.nullcontext():
            return func(*args, **kwargs)

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs, name = kwargs or {}, getattr(func, "__name__", "")
        if name == "lt" and args[0] is self._last_uniform and isinstance(args[-1], (int, float)) and args[-1] == 0:
            # Libraries draw for a branch, such as skipping a layer, even if its probability is zero.
            return self.__torch_function__(torch.zeros, (), (args[0].shape,), {"dtype": torch.bool})
        if func in (Tensor.__getitem__, Tensor.__setitem__):
            entries = args[1] if isinstance(args[1], tuple) else (args[1],)
            args = (args[0], tuple(index for entry in entries for index in self._indices(entry)), *args[2:])
        tensors = [leaf for leaf in pytree.tree_leaves((args, kwargs)) if isinstance(leaf, Tensor)]
        is_constant = all(map(self._is_constant, tensors)) if tensors else name in FACTORIES
        is_constant = is_constant and "dropout" not in name and not hasattr(self, f"_draw_{name.rstrip('_')}")
        real = self._real(func, args, kwargs) if is_constant else None
        has_tensors = any(isinstance(leaf, Tensor) for leaf in pytree.tree_leaves(real))
        if real is not None and (name in SHAPED_BY_VALUES or not has_tensors):
            return real
        made = super().__torch_function__(TRACEABLE.get(func, func), types, args, kwargs)
        if is_constant:
            pairs = zip(pytree.tree_leaves(made), pytree.tree_leaves(real))
            self._constants.update({id(traced): (traced, value) for traced, value in pairs if isinstance(traced, Tensor)})
            return made
        if overwritten := self._constants.get(id(args[0] if func is Tensor.__setitem__ else made)):
            # Neither it nor any view of its elements is constant any longer.
            storage = overwritten[1].untyped_storage()
            self._constants = {key: pair for key, pair in self._constants.items() if pair[1].untyped_storage() is not storage}
        if not isinstance(made, Tensor):
            return made
        is_blocked = func in (Tensor.detach, torch.detach) or not torch.is_grad_enabled()
        return stop_gradient(made) if self._marks_detach and is_blocked and made.is_floating_point() else made

    def _is_constant(self, tensor: Tensor) -> bool:
        """Whether a tensor's real value is known. One from outside the module is not traced, and so is real itself."""
        if id(tensor) not in self._constants and type(tensor) is Tensor and not tensor.requires_grad:
            with _disable_current_modes(), torch._C.DisableTorchFunction():
                self._constants[id(tensor)] = tensor, tensor.clone()
        return id(tensor) in self._constants

    def _indices(self, index: Any) -> Any:
        """Returns the positions that a constant mask selects in each of its dimensions, and any other index as it is."""
        is_mask = isinstance(index, Tensor) and index.dtype == torch.bool and index.dim() > 0 and self._is_constant(index)
        return self._real(torch.where, (index,), {}) if is_mask else (index,)

    def _real(self, func: Any, args: Any, kwargs: Any) -> Any:
        args, kwargs = pytree.tree_map_only(Tensor, lambda tensor: self._constants[id(tensor)][1], (args, kwargs))
        with _disable_current_modes(), torch._C.DisableTorchFunction():
            return func(*args, **kwargs)


def _loss_parts() -> dict[Any, Callable[..., Any]]:
    """PyTorch's decompositions of the operators that the ``COMMON_LOSSES`` call."""
    aten = torch.ops.aten
    kernels = [aten.nll_loss_forward.default, aten.mse_loss.default, aten.binary_cross_entropy_with_logits.default]
    composites = [aten.cross_entropy_loss.default, aten.nll_loss_nd.default, aten.nll_loss.default, aten.broadcast_tensors.default]
    return {**get_decompositions(kernels), **{part: part.decompose for part in (*composites, aten.to.dtype, aten.to.device)}}


def _buffers_and_attributes(module: nn.Module) -> dict[tuple[str, str], Tensor]:
    members = {path: {**vars(part), **part._buffers} for path, part in module.named_modules()}
    return {(path, name): value for path in members for name, value in members[path].items() if isinstance(value, Tensor)}


def _dropout(input: Tensor, p: float, training: bool, inplace: bool) -> Tensor:
    dropped = functional.dropout(input, p, training)
    return input.copy_(dropped) if inplace and training and p > 0 else dropped


def _batch_norm(input: Tensor, running_mean: Tensor | None, running_var: Tensor | None, **options: Any) -> Tensor:
    """Libraries standardise weights as a batch of one. If the input holds records instead, the test of a batch refuses it."""
    if running_mean is None and len(input) == 1:
        return functional.group_norm(input, input.shape[1], options["weight"], options["bias"], options["eps"])
    return functional.batch_norm(input, running_mean, running_var, **options)


def _weight_norm(v: Tensor, g: Tensor, dim: int = 0) -> Tensor:
    return v * (g / torch.linalg.vector_norm(v, dim=[at for at in range(v.dim()) if at != dim], keepdim=True))


def _gaussian_nll_loss(input: Tensor, target: Tensor, var: Any, full: bool, eps: float, reduction: str) -> Tensor:
    """PyTorch's function, without its test for negative variances."""
    var = var if isinstance(var, Tensor) else torch.full_like(input, var)
    var = var.unsqueeze(-1) if var.shape == input.shape[:-1] else var
    var = var + stop_gradient(var.clamp(min=eps) - var)
    loss: Tensor = 0.5 * (var.log() + (input - target) ** 2 / var + (math.log(2 * math.pi) if full else 0))
    return loss if reduction == "none" else loss.sum() if reduction == "sum" else loss.mean()


def _channel_dropout(input: Tensor, p: float, training: bool, inplace: bool) -> Tensor:
    ones = input.flatten(2)[:, :, 0] * 0 + 1
    return input * functional.dropout(ones, p, training).reshape(*ones.shape, *[1] * (input.dim() - 2))


#: Functions with an equivalent that can be traced.
TRACEABLE: dict[Any, Callable[..., Tensor]] = {
    functional.gaussian_nll_loss: _gaussian_nll_loss,
    functional.batch_norm: _batch_norm,
    torch._weight_norm: _weight_norm,
    functional.dropout: _dropout,
    functional.dropout1d: _channel_dropout,
    functional.dropout2d: _channel_dropout,
    functional.dropout3d: _channel_dropout,
}
