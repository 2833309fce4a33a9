"""Finds the steps of an operator of PyTorch. What each operator is, the modules of this package say."""

from __future__ import annotations

from typing import Any, Callable, Sequence

import torch

from ..steps import Shape, Steps

#: Adds an operator's steps. It gets the arguments by the names in the operator's schema, but `x` for `self` and
#: `input`; with `result`, the shape of what it gives (or a list of them), and `node`, the exported operation.
Operator = Callable[..., Any]

#: All that are known, by their names in ``torch.ops.aten``.
KNOWN: dict[str, Operator] = {}


def known(*names: str) -> Callable[[Operator], Operator]:
    """Makes a function the meaning of operators."""

    def keep(function: Operator) -> Operator:
        KNOWN.update({name: function for name in names})
        return function

    return keep


def name_of(node: torch.fx.Node) -> str:
    """An operation's name without its overload: ``linear``."""
    target = node.target
    return str(target._schema.name).split("::")[-1] if isinstance(target, torch._ops.OpOverload) else str(target)


def call(to: Steps, node: torch.fx.Node, args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
    """Adds the steps of a known operation with these arguments."""
    assert isinstance(node.target, torch._ops.OpOverload)
    given = dict(kwargs)
    for position, argument in enumerate(node.target._schema.arguments):
        if position < len(args):
            given[argument.name] = args[position]
        elif argument.name not in given:
            given[argument.name] = argument.default_value
    for name in ("self", "input"):
        if name in given:
            given["x"] = given.pop(name)
    return KNOWN[name_of(node)](to, **given, result=shapes_of(node), node=node)


def shapes_of(node: torch.fx.Node) -> Any:
    """The shape of what an operation gives, or a list of shapes."""
    value = node.meta["val"]
    if isinstance(value, torch.Tensor):
        return _shape(value)
    return [_shape(entry) if isinstance(entry, torch.Tensor) else () for entry in value]


def _shape(value: torch.Tensor) -> Shape:
    return tuple(int(size) for size in value.shape)
