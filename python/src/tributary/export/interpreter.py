"""Runs the steps of a job in PyTorch, one record at a time: slow and obvious, for comparisons.

It reads the same section of a job as a node, and says nothing about how nodes compute.
"""

from __future__ import annotations

import math
from typing import Any, Callable, Mapping, Optional, Sequence

import torch
from torch import Tensor
from torch.nn import functional

from .network import Network
from .substitutes import fixed_uniform

#: Leaves a share of a value's numbers out, and makes the others larger; called with the step's number.
Drop = Callable[[int, Tensor, float], Tensor]


def answer(
    network: Network, tensors: Mapping[str, Tensor], inputs: Sequence[Tensor], drop: Optional[Drop] = None
) -> Tensor:
    """What a network answers to one record, ``[1, outputs]``.

    ``tensors`` are its parameters by name; each input has the shape that the network says. Nothing is left out where
    ``drop`` is not given, as in predictions. Gradients are those of ``torch.autograd``.
    """
    return values(network, tensors, inputs, drop)[network.loss["prediction"] if network.loss else -1]


def values(
    network: Network, tensors: Mapping[str, Tensor], inputs: Sequence[Tensor], drop: Optional[Drop] = None, seed: int = 0
) -> list[Tensor]:
    """Returns the inputs and each step's output, for the arguments of ``answer``. Random steps give fixed numbers."""
    values = list(inputs)
    # Constants belong where the record is.
    with inputs[0].device:
        for number, step in enumerate(network.steps):
            if step["op"] == "dropout":
                x = values[step["x"]]
                values.append(x if drop is None else drop(number, x, step["share"]))
            elif step["op"] == "random":
                values.append(fixed_uniform(math.prod(step["shape"]), seed).reshape(step["shape"]))
            else:
                values.append(STEPS[step["op"]](_read(step, values, tensors)))
    return values


def _read(step: dict[str, Any], values: Sequence[Tensor], tensors: Mapping[str, Tensor]) -> dict[str, Any]:
    """A step with tensors in the place of their numbers and names."""
    read = dict(step)
    for field in ("x", "y", "q", "k", "v", "mask", "index"):
        if isinstance(step.get(field), int):
            read[field] = values[step[field]]
        elif field in step:
            read[field] = [values[number] for number in step[field]]
    for field in ("weight", "bias", "input_weight", "state_weight", "input_bias", "state_bias"):
        read[field] = tensors[step[field]] if field in step else None
    return read


def _map(s: dict[str, Any]) -> Any:
    if s["f"] == "not":
        return (s["x"] == 0).float()
    if s["f"] == "isnan":
        return s["x"].isnan().float()
    if s["f"] == "gelu_tanh":
        return functional.gelu(s["x"], approximate="tanh")
    function = getattr(torch, s["f"], None) or getattr(functional, s["f"])
    return function(s["x"], *s.get("with", []))


def _combine(s: dict[str, Any]) -> Tensor:
    x, f = s["x"], s["f"]
    y = s["y"] if "y" in s else torch.tensor(s["number"], dtype=x.dtype, device=x.device)
    if f == "prelu":
        return torch.where(x > 0, x, x * y)
    made: Tensor = getattr(torch, f)(x, y)
    return made.float() if made.dtype == torch.bool else made


def _norm(s: dict[str, Any]) -> Tensor:
    x, weight, bias, eps = s["x"], s["weight"], s["bias"], s["eps"]
    if s["kind"] == "group":
        return functional.group_norm(x, s["groups"], weight, bias, eps)
    over = x.shape[-s.get("dims", 1) :]
    if s["kind"] == "rms":
        return functional.rms_norm(x, over, weight, eps)
    return functional.layer_norm(x, over, weight, bias, eps)


def _conv(s: dict[str, Any]) -> Any:
    dims = s["weight"].dim() - 2
    options = {"stride": 1, "padding": 0, "dilation": 1, "groups": 1}
    options.update({field: s[field] for field in options if field in s})
    if s.get("transposed"):
        convolve, options["output_padding"] = getattr(functional, f"conv_transpose{dims}d"), s.get("output_padding", 0)
    else:
        convolve = getattr(functional, f"conv{dims}d")
    return convolve(s["x"], s["weight"], s["bias"], **options)


def _pool(s: dict[str, Any]) -> Any:
    f = "max" if s["f"] == "max" else "avg"
    if "to" in s:
        return getattr(functional, f"adaptive_{f}_pool{len(s['to'])}d")(s["x"], s["to"])
    pool = getattr(functional, f"{f}_pool{len(s['size'])}d")
    options = {"stride": s.get("stride", s["size"]), "padding": s.get("padding", 0), "ceil_mode": s.get("ceil", False)}
    if f == "avg":
        options["count_include_pad"] = not s.get("without_padding", False)
    return pool(s["x"], s["size"], **options)


def _attention(s: dict[str, Any]) -> Any:
    scale = s.get("scale", 1 / math.sqrt(s["q"].shape[-1]))
    scores = s["q"] @ s["k"].transpose(-2, -1) * scale
    if "mask" in s:
        scores = scores + s["mask"] if s.get("adds_mask") else scores.masked_fill(s["mask"] == 0, -math.inf)
    if s.get("causal"):
        scores = scores.masked_fill(torch.ones_like(scores).triu(1) != 0, -math.inf)
    return scores.softmax(-1) @ s["v"]


def _reduce(s: dict[str, Any]) -> Any:
    if s["f"] == "variance":
        return s["x"].var(s["dims"], correction=0, keepdim=True)
    return getattr(s["x"], {"max": "amax", "min": "amin"}.get(s["f"], s["f"]))(s["dims"], keepdim=True)


def _recurrent(s: dict[str, Any]) -> Tensor:
    """Gates are in PyTorch's order: input, forget, cell, output; or reset, update, new."""
    x, states = s["x"], []
    width = s["state_weight"].shape[1]
    state = cell = x.new_zeros(x.shape[0], width)
    times = range(x.shape[1])
    for time in reversed(times) if s.get("backwards") else times:
        read = functional.linear(x[:, time], s["input_weight"], s["input_bias"]).split(width, 1)
        kept = functional.linear(state, s["state_weight"], s["state_bias"]).split(width, 1)
        if s["kind"] == "lstm":
            let_in, forget, new, out = (a + b for a, b in zip(read, kept))
            cell = forget.sigmoid() * cell + let_in.sigmoid() * new.tanh()
            state = out.sigmoid() * cell.tanh()
        elif s["kind"] == "gru":
            reset, update = (read[0] + kept[0]).sigmoid(), (read[1] + kept[1]).sigmoid()
            state = (1 - update) * (read[2] + reset * kept[2]).tanh() + update * state
        else:
            state = (read[0] + kept[0]).tanh()
        states.append(cell if s.get("cell_state") else state)
    return torch.stack(states[::-1] if s.get("backwards") else states, 1)


def _fill(s: dict[str, Any]) -> Tensor:
    x, masked = s["x"], s["mask"] != 0
    filling = s["y"] if "y" in s else x.new_tensor(-math.inf if s["number"] == "lowest" else s["number"])
    return torch.where(masked, filling, x)


def _resize(s: dict[str, Any]) -> Tensor:
    if s["f"] == "nearest":
        return functional.interpolate(s["x"], s["to"], mode="nearest")
    if s["f"] == "cubic":
        return functional.interpolate(s["x"], s["to"], mode="bicubic", align_corners=s.get("align_corners", False))
    mode = {1: "linear", 2: "bilinear", 3: "trilinear"}[len(s["to"])]
    return functional.interpolate(s["x"], s["to"], mode=mode, align_corners=s.get("align_corners", False))


def _gather(s: dict[str, Any]) -> Tensor:
    index = s["index"].detach()
    positions = index.nan_to_num().clamp(0, s["x"].shape[s["dim"]] - 1).floor()
    made: Tensor = s["x"].gather(s["dim"], positions.long()) * torch.where(positions == index, 1.0, math.nan)
    return made


def _constant(s: dict[str, Any]) -> Tensor:
    values = torch.tensor(s["values"])
    return values.expand(s["shape"]) if len(values) == 1 else values.reshape(s["shape"])


#: What each kind of step does.
STEPS: dict[str, Callable[[dict[str, Any]], Any]] = {
    "map": _map,
    "linear": lambda s: functional.linear(s["x"], s["weight"], s["bias"]),
    "norm": _norm,
    "reshape": lambda s: s["x"].reshape(s["to"]),
    "combine": _combine,
    "conv": _conv,
    "pool": _pool,
    "cat": lambda s: torch.cat(s["x"], s["dim"]),
    "permute": lambda s: s["x"].permute(s["to"]),
    "slice": lambda s: s["x"][(slice(None),) * s["dim"] + (slice(s["from"], s["to"], s.get("step", 1)),)],
    "embedding": lambda s: functional.embedding(s["x"].long(), s["weight"]),
    "attention": _attention,
    "reduce": _reduce,
    "softmax": lambda s: s["x"].log_softmax(s["dim"]) if s.get("log") else s["x"].softmax(s["dim"]),
    "constant": _constant,
    "expand": lambda s: s["x"].expand(s["to"]),
    "parameter": lambda s: s["weight"],
    "recurrent": _recurrent,
    "matmul": lambda s: s["x"] @ s["y"],
    "fill": _fill,
    "resize": _resize,
    "gather": _gather,
    "argsort": lambda s: s["x"].argsort(dim=s["dim"], stable=True).float(),
    "pad": lambda s: functional.pad(s["x"], s["by"], value=s.get("number", 0.0)),
}
