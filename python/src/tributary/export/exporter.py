"""From a module to a network: everything that ``tributary.export`` does, in order."""

from __future__ import annotations

import contextlib
import json
import math
import warnings
from typing import Any, Iterator, Mapping, Optional

import torch
from torch import Tensor, nn

from . import check
from .base import Base
from .initial import MAX_LISTED, initial, is_constructed, is_deliberate, is_trained, listed
from .network import Network
from .refusals import ExportError
from .steps import Steps
from .target import given_back
from .trace import steps_of

#: Operators change from one version to the next.
VERSION = "2.13"
#: What a job may hold (``proto/job/src/family/graph``).
MOST_STEPS = 4096
MOST_TENSORS = 4096
MOST_CONSTANTS = 65_536
MOST_BYTES = 256 * 1024


@contextlib.contextmanager
def whole_tables(module: nn.Module) -> Iterator[None]:
    """Without rows for padding: a job trains every row of a table."""
    tables = [(part, part.padding_idx) for part in module.modules() if isinstance(part, nn.Embedding)]
    for table, _ in tables:
        table.padding_idx = None
    try:
        yield
    finally:
        for table, row in tables:
            table.padding_idx = row


def exported(
    module: nn.Module,
    example: tuple[Tensor, ...],
    picture: Optional[tuple[int, int, int]],
    text: bool,
    intervals: list[float],
    target: Optional[str],
    microbatch: int,
    base: Optional[Base] = None,
) -> Network:
    """The module's network, after all that can be tried here."""
    check_module(module, base)
    known = base.names if base else {}
    given, example = example, tuple(value.detach()[:1] for value in example)
    pictures = [_is_picture(value, picture) for value in example]
    if picture and not any(pictures):
        shape = [1, picture[2], *picture[:2]]
        raise ExportError(f"no input matches the image shape {list(picture)}: forward() has to read {shape}")
    try:
        check.try_once(module, example)
    except RuntimeError as problem:
        # Whoever forgets the batch would read of shapes that nobody has written.
        batches = [list(value.shape) for value in given if len(value) != 1]
        if not batches:
            raise
        raise ExportError(
            f"forward() needs a batch, and failed on an example of the shape {batches[0]} ({problem}). If that is one "
            "record, add a batch dimension with example[None]"
        ) from problem
    to, answer = steps_of(module, example, pictures, known, any_shape=target is not None)
    if target == "inputs":
        answer = given_back(to, answer, example, pictures)
    steps, read = to.finish(answer)
    if steps and target is None and _is_probability(steps[-1]):
        raise ExportError("forward() ends with probabilities, and a job's loss takes logits: remove the final activation")
    unread = [number for number, _ in enumerate(example) if number not in read]
    if unread:
        raise ExportError(f"forward() does not use its argument {unread[0] + 1}: remove that argument")
    tensors, section = parts_of(module, steps, base)
    network = Network(_inputs(to, example, text), steps, tensors, intervals, microbatch, target, section)
    if intervals and answer.shape[1] != len(intervals):
        raise ExportError(
            f"forward() returns {answer.shape[1]} outputs, and there are {len(intervals)} intervals: return one output "
            "per interval"
        )
    check_size(network)
    records = check.made_up(example, [min(to.tables.get(value, {0})) for value in to.inputs])
    check.see_each_other(module, records)
    check.same_answers(module, network, records, pictures)
    return network


def check_module(module: nn.Module, base: Optional[Base]) -> None:
    """Refuses a module whose parameters a job cannot train."""
    if not torch.__version__.startswith(f"{VERSION}."):
        warnings.warn(f"export was tested with PyTorch {VERSION}, not {torch.__version__}", stacklevel=4)
    if not any(True for _ in module.parameters()):
        raise ExportError("the module has no parameters, so there is nothing to learn")
    half = [name for name, parameter in module.named_parameters() if parameter.dtype != torch.float32]
    if half:
        raise ExportError(f"{half[0]} is not in single precision: load the module with dtype=torch.float32")
    frozen = [name for name, parameter in module.named_parameters() if not parameter.requires_grad]
    if len(frozen) == len(list(module.parameters())):
        raise ExportError("every parameter is frozen, so there is nothing to learn")
    if frozen and base is None:
        raise ExportError(
            f"{frozen[0]} is frozen, and a job holds no weights: set requires_grad, or specify in `base` which public "
            "model it is from"
        )


def parts_of(
    module: nn.Module, steps: list[dict[str, Any]], base: Optional[Base]
) -> tuple[list[dict[str, Any]], Optional[dict[str, Any]]]:
    """Returns the job's entries for the trained tensors and for the base."""
    used = {name for step in steps for field, name in step.items() if field.endswith(("weight", "bias"))}
    section = {**base.section, "frozen": base.frozen(module, used)} if base else None
    return _tensors(module, used, base.names if base else {}), section


def _is_probability(step: dict[str, Any]) -> bool:
    return step.get("f") == "sigmoid" or (step["op"] == "softmax" and "log" not in step)


def _is_picture(value: Tensor, picture: Optional[tuple[int, int, int]]) -> bool:
    return picture is not None and tuple(value.shape[1:]) == (picture[2], *picture[:2])


def _inputs(to: Steps, example: tuple[Tensor, ...], text: bool) -> list[dict[str, Any]]:
    """What the network reads; the numbers of a table's rows are features between 0 and 1 unless they are tokens."""
    inputs: list[dict[str, Any]] = []
    for number, value in enumerate(to.inputs):
        rows = to.tables.get(value)
        inputs.append({"shape": list(value.shape)})
        if rows and text:
            inputs[-1]["kind"] = "token"
        elif rows and len(rows) > 1:
            sizes = " and ".join(map(str, sorted(rows)))
            raise ExportError(
                f"argument {number + 1} of forward() indexes embeddings of {sizes} rows: give each its own argument, "
                "or give all embeddings the same size"
            )
        elif rows:
            inputs[-1].update(kind="index", count=min(rows))
        elif text:
            raise ExportError(f"argument {number + 1} of forward() indexes no token embedding: leave `text` out")
    return inputs


def _tensors(module: nn.Module, used: set[str], known: Mapping[str, str]) -> list[dict[str, Any]]:
    """The trained parameters with what they begin with, in the module's order; some are ``known`` in a base's file."""
    every = list(module.named_parameters(remove_duplicate=False))
    own = [(name, parameter) for name, parameter in module.named_parameters() if parameter.requires_grad]
    fresh = {name: parameter for name, parameter in own if name in used and name not in known}
    constructed = {name for name, parameter in fresh.items() if is_constructed(module, name, parameter)}
    trained = [name for name, parameter in fresh.items() if name not in constructed and is_trained(module, name, parameter)]
    if trained:
        trained += sorted(constructed)
        count = sum(module.get_parameter(name).numel() for name in trained)
        others = f" and {len(trained) - 1} others" if len(trained) > 1 else ""
        warnings.warn(
            f"trained weights are lost: {trained[0]}{others}, {count:,} values in all. A job holds a network without "
            f"weights: {'save the module as it is, and pass that file as' if known else 'specify in'} `base`"
            f"{'' if known else ' which public model they are from'}, or these parameters are trained from scratch",
            stacklevel=5,
        )
    # Trained values may tell of the records that they were trained on. Pruned or quantised ones look constructed, so a job lists
    # nothing of a module that looks trained.
    deliberate = [name for name in fresh if not trained and (name in constructed or is_deliberate(module, name, fresh[name]))]
    kept, room = set(), MAX_LISTED
    for name in sorted(deliberate, key=lambda name: fresh[name].numel()):
        room -= fresh[name].numel()
        if room >= 0:
            kept.add(name)
        else:
            warnings.warn(
                f"the initial values of {name} are lost and drawn anew, because a job lists at most {MAX_LISTED:,} values: "
                "save the module as it is, and pass that file as `base`",
                stacklevel=4,
            )
    if kept:
        warnings.warn(
            f"the job lists the initial values of {', '.join(sorted(kept))}. They become public, and no epsilon covers them: "
            "if they were trained on private records, initialise them anew",
            stacklevel=5,
        )
    tensors: list[dict[str, Any]] = []
    for name, parameter in own:
        if name not in used:
            drop = "freeze it by requires_grad_(False)" if known else "drop it"
            raise ExportError(f"forward() does not use the parameter {name}, so it cannot be trained: {drop}")
        tensors.append({"name": name, "shape": list(parameter.shape) or [1]})
        if name in known:
            # What is learned is the difference from the file.
            tensors[-1].update(initial={"fill": 0.0}, base=known[name])
            continue
        tensors[-1]["initial"] = listed(parameter) if name in kept else initial(module, name, parameter)
        also = [other for other, same in every if same is parameter and other != name]
        if also:
            tensors[-1]["also"] = also
    return tensors


def check_size(network: Network) -> None:
    """What a job may not hold, agencies refuse; here it can be said what makes it large."""
    constants = [step for step in network.steps if step["op"] == "constant"]
    numbers = sum(len(step["values"]) for step in constants)
    size = len(json.dumps(network.to_dict(), separators=(",", ":")))
    if len(network.steps) > MOST_STEPS or len(network.tensors) > MOST_TENSORS:
        found = f"{len(network.steps):,} steps and {len(network.tensors):,} tensors"
        raise ExportError(
            f"the network has {found}: a job allows at most {MOST_STEPS:,} steps and {MOST_TENSORS:,} tensors"
        )
    if numbers > MOST_CONSTANTS or size > MOST_BYTES:
        largest: list[int] = max((step["shape"] for step in constants), key=math.prod, default=[])
        raise ExportError(
            f"the network takes {size:,} bytes with {numbers:,} constant numbers: a job allows at most {MOST_BYTES:,} "
            f"bytes and {MOST_CONSTANTS:,} constants. The largest buffer has the shape {largest}: compute it in "
            "forward() from smaller ones"
        )
