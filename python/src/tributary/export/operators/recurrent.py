"""Recurrent layers of PyTorch, which have several layers and directions in one operator."""

from __future__ import annotations

from functools import partial
from typing import Any, Optional, Sequence, Union

import torch

from .layers import name
from . import KNOWN
from ..refusals import Refused
from ..steps import Operand, Steps, Value

#: In the order in which PyTorch lists them.
FIELDS = ("input_weight", "state_weight", "input_bias", "state_bias")


def recurrent(
    kind: str,
    to: Steps,
    x: Operand,
    hx: Union[Operand, Sequence[Operand]],
    params: Sequence[Operand],
    has_biases: bool,
    num_layers: int,
    dropout: float,
    bidirectional: bool,
    batch_first: bool,
    result: Sequence[Any],
    **_: Any,
) -> list[Optional[Value]]:
    """The states at all times, those at the end, and an LSTM's cell states at the end."""
    before = hx if isinstance(hx, (list, tuple)) else [hx]
    if not all(isinstance(state, torch.Tensor) and not state.any() for state in before):
        raise Refused(
            "a recurrent layer has a custom initial state: use the default of zeros, and prepend the state's values "
            "to the input sequence"
        )
    directions, each = 1 + bidirectional, 4 if has_biases else 2
    if len(params) != num_layers * directions * each:
        raise Refused("a recurrent layer projects its state: leave proj_size out, and add a linear layer after it")
    x = to.value(x) if batch_first else to.permute(x, (1, 0, 2))
    last: list[list[Value]] = [[] for _ in result[1:]]
    for layer in range(num_layers):
        if layer > 0 and dropout > 0:
            x = to.add("dropout", x.shape, x=x, share=dropout)
        sides: list[Value] = []
        for backwards in (False, True)[:directions]:
            at = (layer * directions + backwards) * each
            weights = [name("a weight of a recurrent layer", weight) for weight in params[at : at + each]]
            records, times, width = x.shape[0], x.shape[1], result[0][2] // directions
            fields = {**dict(zip(FIELDS, weights)), "backwards": backwards}
            end = 0 if backwards else times - 1
            for is_cell, ends in zip((False, True), last):
                states = to.add("recurrent", (records, times, width), x=x, kind=kind, **fields, cell_state=is_cell)
                ends.append(to.reshape(to.slice(states, 1, end, end + 1), (1, records, width)))
                sides += [] if is_cell else [states]
        x = to.cat(sides, 2)
    states = x if batch_first else to.permute(x, (1, 0, 2))
    return [states, *(to.cat(ends, 0) for ends in last)]


KNOWN.update({"lstm": partial(recurrent, "lstm"), "gru": partial(recurrent, "gru")})
KNOWN["rnn_tanh"] = partial(recurrent, "rnn")
