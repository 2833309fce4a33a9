"""What a module or a loss remembers between calls: finds changes by name, and undoes them."""

from __future__ import annotations

import contextlib
import copy
import inspect
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any

import numpy
import torch
from torch import Tensor, nn

#: How many objects and containers are followed from a submodule, as in ``self.schedule.counts["calls"]``.
MAX_DEPTH = 3
#: Of a longer container, only the length is watched.
MAX_MEMBERS = 1000


class Snapshot:
    """The values that can be reached from the ``roots``, such as a module and its loss."""

    def __init__(self, roots: Mapping[str, Any]) -> None:
        self._roots = roots
        self._values: dict[str, Any] = {}
        #: Each tensor and container with a copy of its contents, by its identity.
        self._originals: dict[int, tuple[Any, Any]] = {}
        for name, root in roots.items():
            for path, part in root.named_modules(prefix=name) if isinstance(root, nn.Module) else [(name, root)]:
                self._add(path, part, 0)

    def changes(self) -> list[str]:
        """Returns the names of the values that have changed."""
        now = Snapshot(self._roots)._values
        return [name for name in {**self._values, **now} if not _are_equal(self._values.get(name), now.get(name))]

    def restore(self) -> None:
        for value, contents in self._originals.values():
            if isinstance(value, Tensor):
                # An expanded tensor cannot be written to.
                if value.is_contiguous() or not _are_equal(value, contents):
                    value.data.copy_(contents)
            elif isinstance(value, (list, numpy.ndarray)):
                value[:] = contents
            elif isinstance(value, deque):
                value.clear()
                value.extend(contents)
            elif isinstance(value, set):
                value.clear()
                value.update(contents)
            else:
                value.update(contents)
                for key in value.keys() - contents.keys():
                    del value[key]

    def _add(self, path: str, value: Any, depth: int) -> None:
        if isinstance(value, Tensor) and value.is_sparse:
            return
        if isinstance(value, Tensor):
            self._values[path] = self._originals.setdefault(id(value), (value, value.detach().clone()))[1]
        elif isinstance(value, (int, float, str, numpy.generic, numpy.ndarray)):
            self._values[path] = repr(value)
            if isinstance(value, numpy.ndarray) and value.flags.writeable:
                # A view with one more dimension lets an array without dimensions be restored like the others.
                self._originals.setdefault(id(value), (value[None], value.copy()))
        elif depth == 0 or (depth < MAX_DEPTH and not isinstance(value, (nn.Module, type)) and not inspect.ismodule(value)):
            members = _members(value)
            if type(members) in (dict, list, deque, set):
                self._originals.setdefault(id(members), (members, members.copy()))
            if members is value and len(members) > MAX_MEMBERS:
                self._values[path] = len(members)
                return
            for key, member in members.items() if isinstance(members, dict) else enumerate(members):
                self._add(path if key in ("_parameters", "_buffers") else f"{path}.{key}".lstrip("."), member, depth + 1)


def _members(value: Any) -> Any:
    """Returns a container itself, the variables that a function reads, or an object's attributes."""
    if isinstance(value, (dict, list, tuple, deque, set)):
        return value
    if inspect.isfunction(value):
        # A variable of the enclosing function may not be assigned yet.
        with contextlib.suppress(ValueError):
            variables = inspect.getclosurevars(value)
            return {**variables.globals, **variables.nonlocals}
    return getattr(value.__self__ if inspect.ismethod(value) else value, "__dict__", ())


def _are_equal(left: Any, right: Any) -> bool:
    if isinstance(left, Tensor) and isinstance(right, Tensor):
        if torch.equal(left, right):
            return True
        return bool(torch.equal(left.isnan(), right.isnan()) and torch.equal(left.nan_to_num(), right.nan_to_num()))
    return type(left) is type(right) and bool(left == right)


@contextlib.contextmanager
def unchanged(module: nn.Module) -> Iterator[Snapshot]:
    """Restores the module's attributes, buffers and parameters, and PyTorch's random numbers.

    A module with lazy layers keeps what its first call gives it.
    """
    before = Snapshot({} if any(map(nn.parameter.is_lazy, (*module.parameters(), *module.buffers()))) else {"": module})
    try:
        with torch.random.fork_rng(devices=[]):
            yield before
    finally:
        before.restore()


def copied(module: nn.Module) -> nn.Module:
    """Returns a deep copy, also if attributes hold computed tensors, as with ``weight_norm``."""
    tensors = [value for part in module.modules() for value in vars(part).values() if isinstance(value, Tensor)]
    return copy.deepcopy(module, {id(tensor): tensor.detach().clone() for tensor in tensors if not tensor.is_leaf})
