"""Replaces PyTorch functions while a module runs, both for tracing and for the checks that compare it with its graph."""

from __future__ import annotations

import contextlib
import math
from collections.abc import Iterator
from typing import Any, Callable
from unittest import mock

import torch
from torch import Tensor, nn
from torch.nn import functional
from torch.overrides import TorchFunctionMode
from torch.utils import _pytree as pytree
from torch.utils._python_dispatch import _disable_current_modes

#: Methods that turn a tensor into Python values.
CONVERSIONS = (Tensor.tolist, Tensor.item, Tensor.__bool__, Tensor.__int__, Tensor.__index__, Tensor.__float__)


@torch.library.custom_op("tributary::_stop_gradient", mutates_args=())  # type: ignore[untyped-decorator]
def stop_gradient(x: Tensor) -> Tensor:
    """Marks a ``detach`` in a traced program, which would otherwise not show it."""
    return x.clone()


stop_gradient.register_fake(torch.empty_like)


def fixed_uniform(count: int) -> Tensor:
    """Returns the numbers that stand for a random draw of this size in the checks."""
    return torch.rand(count, generator=torch.Generator().manual_seed(count))


class Substitutes(TorchFunctionMode):  # type: ignore[misc]
    """Expresses all random draws by ``uniform``, and keeps class weights from cancelling out for a single record."""

    def __init__(self, records: int = 1) -> None:
        super().__init__()
        self._records = records

    def uniform(self, shape: Any) -> Tensor:
        return torch.rand(tuple(shape))

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs, name = kwargs or {}, getattr(func, "__name__", "")
        if func in (functional.cross_entropy, functional.nll_loss) and self._cancels_weights(args, kwargs):
            return func(*args, **{**kwargs, "reduction": "none"}).mean()
        draw: Callable[..., Tensor] | None = getattr(self, f"_draw_{name.rstrip('_')}", None)
        if draw is None or isinstance(func, torch._ops.OpOverload):
            return func(*args, **kwargs)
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
    """Gives every record the same random numbers. ``sizes`` lists those of a pass over one record, and is filled by it."""

    def __init__(self, records: int = 1, sizes: list[int] | None = None) -> None:
        super().__init__(records)
        self.sizes: list[int] = []
        self._single = iter(sizes or [])

    def uniform(self, shape: Any) -> Tensor:
        count = math.prod(shape)
        self.sizes.append(count)
        single = next(self._single, count)
        return fixed_uniform(single).repeat(-(-count // single))[:count].reshape(tuple(shape))


class Tracing(Substitutes):
    """Also replaces what ``torch.export`` cannot follow. It shows blocked gradients if ``marks_detach`` is set."""

    def __init__(self, marks_detach: bool) -> None:
        super().__init__()
        self._marks_detach = marks_detach
        #: Traced tensors that were computed from Python numbers alone, such as shapes, with their real values.
        self._constants: dict[int, tuple[Tensor, Tensor]] = {}

    @contextlib.contextmanager
    def during(self, module: nn.Module) -> Iterator[None]:
        """Activates the replacements within the module's calls, and not in the code that traces it."""

        def enter(*_: Any) -> None:
            self.__enter__()

        def leave(*_: Any) -> None:
            self.__exit__(None, None, None)

        # A distribution's test of its arguments is data-dependent control flow.
        unvalidated = mock.patch.object(torch.distributions.Distribution, "_validate_args", False)
        with module.register_forward_pre_hook(enter), module.register_forward_hook(leave, always_call=True), unvalidated:
            yield

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        tensors = [leaf for leaf in pytree.tree_leaves((args, kwargs)) if isinstance(leaf, Tensor)]
        is_constant = all(id(tensor) in self._constants for tensor in tensors)
        is_constant = is_constant and (bool(tensors) or func in (torch.tensor, torch.as_tensor))
        if is_constant and func in CONVERSIONS:
            return self._real(func, args, kwargs)
        made = super().__torch_function__(TRACEABLE.get(func, func), types, args, kwargs)
        if is_constant:
            pairs = zip(pytree.tree_leaves(made), pytree.tree_leaves(self._real(func, args, kwargs)))
            self._constants.update({id(traced): (traced, real) for traced, real in pairs if isinstance(traced, Tensor)})
            return made
        # A constant may have been changed in place.
        self._constants.pop(id(args[0] if func is Tensor.__setitem__ else made), None)
        if not isinstance(made, Tensor):
            return made
        is_blocked = func in (Tensor.detach, torch.detach) or not torch.is_grad_enabled()
        return stop_gradient(made) if self._marks_detach and is_blocked and made.is_floating_point() else made

    def _real(self, func: Any, args: Any, kwargs: Any) -> Any:
        args, kwargs = pytree.tree_map_only(Tensor, lambda tensor: self._constants[id(tensor)][1], (args, kwargs))
        with _disable_current_modes(), torch._C.DisableTorchFunction():
            return func(*args, **kwargs)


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
    functional.dropout1d: _channel_dropout,
    functional.dropout2d: _channel_dropout,
    functional.dropout3d: _channel_dropout,
}
