"""From a module to a network: everything that ``tributary.export`` does, in order."""

from __future__ import annotations

import warnings
from typing import Any, Mapping, Optional

import torch
from torch import Tensor, nn

from ..transformers_trainer.versions import TESTED_TORCH, requirement
from . import check
from .base import Base
from .initial import initial
from .network import Network
from .objective import Objective
from .refusals import ExportError
from .trials.rehearsal import check_repeatable, rehearse
from .state import copied, unchanged
from .steps import Steps, tensor_names
from .target import given_back
from .trace import steps_of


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
    check_module(module)
    known = base.names if base else {}
    given, example = example, tuple(value.detach().cpu()[:1] for value in example)
    module = module if all(parameter.is_cpu for parameter in module.parameters()) else copied(module).cpu()
    objective = Objective.positional(module, example)
    pictures = [_is_picture(value, picture) for value in example]
    if picture and not any(pictures):
        shape = [1, picture[2], *picture[:2]]
        raise ExportError(f"no input matches the image shape {list(picture)}: forward() has to read {shape}")
    try:
        check.try_once(objective, example)
    except RuntimeError as problem:
        # Whoever forgets the batch would read of shapes that nobody has written.
        batches = [list(value.shape) for value in given if len(value) != 1]
        if not batches:
            raise
        raise ExportError(
            f"forward() needs a batch, and failed on an example of the shape {batches[0]} ({problem}). If that is one "
            "record, add a batch dimension with example[None]"
        ) from problem
    to, answer = steps_of(objective, example, pictures, known, any_shape=target is not None)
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
    records = check.made_up(example, [min(to.tables.get(value, {0})) for value in to.inputs])
    check_repeatable(objective, _any_loss, example)
    rehearse(objective, network, [_any_loss], records, pictures)
    with unchanged(module):
        check.see_each_other(module, records)
    return network


def _any_loss(output: Tensor) -> Tensor:
    """Stands for the job's built-in loss in the check."""
    return nn.functional.softplus(output).sum()


def check_module(module: nn.Module) -> None:
    """Refuses a module whose parameters a job cannot train."""
    # Operators change from one version to the next.
    if not TESTED_TORCH[0] <= tuple(map(int, torch.__version__.split(".")[:2])) <= TESTED_TORCH[1]:
        warnings.warn(f"export was tested with {requirement('torch')}, not with {torch.__version__}", stacklevel=4)
    if not any(True for _ in module.parameters()):
        raise ExportError("the module has no parameters, so there is nothing to learn")
    half = [name for name, parameter in module.named_parameters() if parameter.dtype != torch.float32]
    if half:
        raise ExportError(f"{half[0]} is not in single precision: load the module with dtype=torch.float32")
    frozen = [name for name, parameter in module.named_parameters() if not parameter.requires_grad]
    if len(frozen) == len(list(module.parameters())):
        raise ExportError("every parameter is frozen, so there is nothing to learn")


def parts_of(
    module: nn.Module, steps: list[dict[str, Any]], base: Optional[Base]
) -> tuple[list[dict[str, Any]], Optional[dict[str, Any]]]:
    """Returns the job's entries for the trained tensors and for the base."""
    used = tensor_names(steps)
    base = base or Base({}, {})
    own = [name for name, value in module.named_parameters() if name in used and name not in base.names and not value.requires_grad]
    if own and base.section:
        raise ExportError(f"{own[0]} is frozen, and its values are not in the file of `base`: unfreeze it, or give `origin` instead of `base`")
    frozen = Base({}, {**base.names, **dict(zip(own, own))}).frozen(module, used)
    section = {**base.section, "frozen": frozen} if base.section or frozen else None
    return list_trained(module, used, base.names), section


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


def list_trained(module: nn.Module, used: set[str], known: Mapping[str, str]) -> list[dict[str, Any]]:
    """The trained parameters with what they begin with, in the module's order; some are ``known`` in a base's file."""
    every = list(module.named_parameters(remove_duplicate=False))
    own = [(name, parameter) for name, parameter in module.named_parameters() if parameter.requires_grad]
    tensors: list[dict[str, Any]] = []
    for name, parameter in own:
        if name not in used:
            continue
        tensors.append({"name": name, "shape": list(parameter.shape) or [1]})
        if name in known:
            # What is learned is the difference from the file.
            tensors[-1].update(initial={"fill": 0.0}, base=known[name])
            continue
        tensors[-1]["initial"] = initial(module, name, parameter)
        also = [other for other, same in every if same is parameter and other != name]
        if also:
            tensors[-1]["also"] = also
    return tensors
