"""The check of an export: trains the graph beside the unmodified module for a few steps, and loads the result back."""

from __future__ import annotations

import pickle
import random
import warnings
from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy
import torch
from torch import Tensor, nn

from ...model import Model
from .. import check
from ..interpreter import values
from ..modules import loaded
from ..network import Network
from ..objective import RECORDS, Objective, Score
from ..refusals import unsupported
from ..state import Snapshot, unchanged
from ..steps import tensor_names
from ..substitutes import HOOK, FixedDraws
from ..target import columns
from . import coupling

STEPS = 4
#: How far a step moves each element of a parameter, as Adam's first step does.
STEP_SIZE = 1e-3
#: The same for a parameter near zero, which hides the layers before it until it has grown.
OPENING_STEP_SIZE = 0.05
#: What rounding may change in a parameter's gradient, as a share of its norm.
GRADIENT_ROUNDING = 5e-3
GRADIENT_HOOKS = ("_backward_hooks", "_backward_pre_hooks", "_post_accumulate_grad_hooks")
CHANGING = (
    "forward() or the loss changes {names}: between two batches a job keeps the trained parameters and nothing else. Use a "
    "constant, or recompute the value in every call"
)


def check_repeatable(objective: Objective, loss: Score, record: Sequence[Tensor]) -> None:
    """Refuses what may take effect only after many steps: gradient hooks, counters, and draws outside PyTorch."""
    module = objective.module
    of_loss = loss.named_modules(prefix="loss") if isinstance(loss, nn.Module) else ()
    for name, owner in (*module.named_parameters(), *module.named_modules(), *of_loss):
        if any(getattr(owner, kind, None) for kind in GRADIENT_HOOKS):
            raise unsupported(HOOK.format(owner=name or "the module"))
        if isinstance(owner, nn.Embedding) and owner.max_norm is not None:
            raise unsupported(f"{name} has max_norm, which rewrites its weights: normalise the embedding's output instead")
    with unchanged(module) as start:
        # The first call may fill caches.
        coupling.run(objective, loss, record, is_training=True)
        parameters = dict(module.named_parameters())
        changed = [name for name in start.changes() if name in parameters]
        warm, generators = Snapshot({"": module, "forward": type(module).forward, "loss": loss}), _other_generators()
        coupling.run(objective, loss, record, is_training=True)
        changed += warm.changes()
    if changed:
        raise unsupported(CHANGING.format(names=_listed(changed)))
    if generators != _other_generators():
        raise unsupported(
            "the module or its loss draws random numbers with Python or NumPy, and a job would repeat one such draw for every "
            "record and round: use torch.rand and torch.where instead"
        )


def rehearse(
    objective: Objective, network: Network, scores: Sequence[Score], records: Sequence[Tensor], pictures: Sequence[bool] = ()
) -> None:
    """Refuses a network that trains, evaluates or loads otherwise than its module. ``scores`` are the loss and the metrics."""
    module, used = objective.module, tensor_names(network.steps)
    trained = {name: parameter for name, parameter in module.named_parameters() if parameter.requires_grad}
    each = [[value[row : row + 1] for value in records] for row in range(RECORDS)]
    with unchanged(module) as start, torch.enable_grad():
        # The graph has its own tensors, so that the module's calls cannot change them.
        tensors = {name: value.detach().clone().requires_grad_(name in trained) for name, value in check.held(module).items()}

        def compare(what: str, own: Tensor, found: Tensor) -> None:
            apart = check.difference(own.reshape(-1), found.reshape(-1))
            if apart > 10 * check.ROUNDING and bool(own.isfinite().all()):
                cause = _cause(network, [name for name in start.changes() if name not in trained])
                raise unsupported(f"{what} differs between the module and its exported graph (by {apart:.2g}). {cause}")

        suspects: list[str] = []
        for step in range(STEPS):
            record = each[step % RECORDS]
            own = coupling.run(objective, scores[0], record, FixedDraws(seed=step, shows_dropout=True), is_training=True)
            _, loss, *_ = _results(network, tensors, record, pictures, scores[0], step)
            compare(f"the loss of training step {step + 1}", own.loss, loss)
            expected = {name: gradient for name, gradient in zip(trained, own.gradients) if name in used or gradient is not None}
            gradients, differing = _compare_gradients(loss, tensors, expected)
            # Once, rounding may put a value on the other side of a kink, such as a ReLU's.
            if repeated := [name for name in differing if name in suspects]:
                raise unsupported(
                    f"the gradient differs between the module and its exported graph for {_listed(repeated[::-1])}: a job "
                    "runs no custom backward(), and follows detach() and no_grad() only if the example is a dictionary. "
                    "Express the gradient with detach(), as in x + (x.round() - x).detach()"
                )
            suspects += differing
            for name, gradient in gradients.items():
                size = STEP_SIZE if tensors[name].abs().max() > STEP_SIZE else OPENING_STEP_SIZE
                trained[name].data.copy_(tensors[name].data.sub_(size * gradient.nan_to_num().sign()))

        start.restore()
        _load_back(module, network, tensors)
        names = ["the output", "the loss", *(f"the metric {metric['name']}" for metric in (network.loss or {}).get("metrics", []))]
        for record in each:
            with torch.no_grad():
                found = _results(network, tensors, record, pictures, scores[0], None)
                with FixedDraws(shows_dropout=True) as draws:
                    output = objective.call(record)
                    results = [objective.outputs(output)[0], objective.score(scores[0], output, record)]
                    # Unlike PyTorch, a job's metrics skip ignored classes.
                    if not any((target == ignored).any() for target, ignored in draws.ignored):
                        results += [objective.score(score, output, record) for score in scores[1:]]
            for name, result, value in zip(names, results, found):
                compare(f"in evaluation after loading, {name}", result, value)
    if unused := [name for name in trained if name not in used]:
        warnings.warn(f"the loss does not use {_listed(unused)}: as in PyTorch, such parameters are not trained", stacklevel=4)


def _results(
    network: Network, tensors: Mapping[str, Tensor], record: Sequence[Tensor], pictures: Sequence[bool], loss: Score, step: int | None
) -> list[Tensor]:
    """Returns the graph's prediction, loss and metrics in a training ``step``, or else in evaluation."""
    inputs = [value.float() for value in record] if network.loss else check.as_stored(record, pictures)
    found = values(network, tensors, inputs, None if step is None else lambda _, x, share: x / (1 - share), step or 0)
    if section := network.loss:
        value = section["value"] if step is None else section.get("training", section["value"])
        return [found[at] for at in (section["prediction"], value, *(metric["value"] for metric in section.get("metrics", [])))]
    output = found[-1].reshape(-1)[columns(record, pictures).argsort()] if network.target == "inputs" else found[-1]
    return [output, loss(output)]


def _compare_gradients(
    loss: Tensor, tensors: Mapping[str, Tensor], expected: Mapping[str, Tensor | None]
) -> tuple[dict[str, Tensor], list[str]]:
    """Returns the gradients of the graph's loss, and the names of those that are not as ``expected``."""
    own = {name: gradient for name, gradient in expected.items() if gradient is not None}
    if len(own) < len(expected) or not own:
        # A job would add noise to a parameter that PyTorch leaves alone.
        raise unsupported(
            f"the loss has no gradient for the parameters {_listed([name for name in expected or tensors if name not in own])}: "
            "remove detach() and no_grad(), or freeze them with requires_grad_(False)"
        )
    # A loss whose gradient is blocked everywhere has none to begin with.
    loss = loss.sum().requires_grad_()
    found = dict(zip(own, torch.autograd.grad(loss, [tensors[name] for name in own], materialize_grads=True)))
    norms = {name: gradient.norm() for name, gradient in own.items()}
    floor = check.ROUNDING * torch.stack(list(norms.values())).norm() + 1e-6
    differing = [name for name in own if not (found[name] - own[name]).norm() <= GRADIENT_ROUNDING * norms[name] + floor]
    return found, differing if floor.isfinite() else []


def _load_back(module: nn.Module, network: Network, tensors: Mapping[str, Tensor]) -> None:
    """Loads the tensors as those of a released model."""
    names = list(dict(module.named_parameters())) if network.base else [tensor["name"] for tensor in network.tensors]
    arrays = {name: numpy.atleast_1d(tensors[name].detach().numpy()) for name in names}
    try:
        loaded(module, Model(arrays, {"model": replace(network, base=None).to_dict()}))
    except ValueError as problem:
        raise unsupported(f"the trained parameters could not be loaded back ({problem}). {_cause(network, [])}") from None


def _cause(network: Network, changed: Sequence[str]) -> str:
    changed = [name for name in changed if name.rpartition(".")[2] != "training"]
    if changed:
        return CHANGING.format(names=_listed(changed))
    if not network.loss:
        return "If forward() does something else in training, apart from dropout, give a dictionary as the example"
    return "Pass training=self.training to dropout functions. If that is not the cause, please report this as a bug in Tributary"


def _listed(names: Sequence[str]) -> str:
    return ", ".join(names[:3]) + (f" and {len(names) - 3} more" if len(names) > 3 else "")


def _other_generators() -> bytes:
    """The states of Python's and NumPy's global random generators, whose draws a trace records as constants."""
    return pickle.dumps((random.getstate(), numpy.random.get_state()))
