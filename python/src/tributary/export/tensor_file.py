"""Puts a module's own tensors into the file that travels with its job, and checks their stated origin.

This module sends nothing. ``tributary job submit`` keeps a file without an origin on this machine.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from .._messages import warn
from .._models.files import TENSOR_FILE, carries_base
from ..model import load_model
from ..results import Run
from .base import (
    STAGE_PREFIX,
    Base,
    content,
    find_released,
    hash_frozen,
    is_released,
    list_stages,
    whole_state,
    with_zero_padding,
)
from .network import Network
from .refusals import ExportError, unsupported

#: What a job may hold (``proto/job-spec/src/family/graph``).
MAX_STEPS = MAX_TENSORS = 4096
MAX_CONSTANTS = 65_536
MAX_BYTES = 256 * 1024
#: A constant with fewer values takes less room in the job than its entry for the file would.
MIN_MOVED_VALUES = 32
#: The start of a constant's name in the file.
CONSTANT = "constant #"


@dataclass(frozen=True)
class Origin:
    """The stated origin of a module's tensors."""

    #: The job file's setting.
    statement: str | dict[str, str]
    #: The tensors of the earlier job's model, and its files by their paths beside the tensor file.
    tensors: dict[str, Tensor] = field(default_factory=dict)
    files: dict[str, bytes] = field(default_factory=dict)
    #: The hashes of that job and of its earlier stages.
    stages: set[str] = field(default_factory=set)

    @classmethod
    def read(cls, origin: Any, module: nn.Module) -> Origin | None:
        """Reads the argument ``origin`` for this module."""
        if origin in (None, "untrained", "public"):
            return cls(origin) if origin else None
        origin = origin.model if isinstance(origin, Run) else origin
        model = load_model(origin) if isinstance(origin, (str, os.PathLike)) and Path(origin).expanduser().exists() else None
        if model is None or "job_hash" not in model.description:
            raise ExportError(f'origin must be "untrained", "public", or the model or folder of an earlier job, and not {origin!r}')
        job = model.description["job_hash"]
        files = {f"{STAGE_PREFIX}{job[:12]}/{name}": each for name, each in model._stored._by_standard_name().items()}
        section, tensors = model.description["model"], whole_state(model)
        frozen_hash = section.get("python", {}).get("frozen_sha256")
        has_same_frozen = frozen_hash is not None and frozen_hash == hash_frozen(module, tensors)
        if has_same_frozen:
            tensors = {**dict(module.named_parameters()), **tensors}
        if has_same_frozen or ("steps" in section and "base" in section and not carries_base(section)):
            # Such a model's file holds only what its job has changed, so a simulation needs the real weights beside it.
            files[f"{STAGE_PREFIX}{job[:12]}/{TENSOR_FILE}"] = _encode({f"whole {name}": each for name, each in tensors.items()})
        return cls({"job": job}, with_zero_padding(section, tensors), files, list_stages(model))

    def as_base(self, module: nn.Module) -> Base:
        """Returns the module's stored buffers as a base, so that they travel under their names and are loaded back."""
        stored, earlier = module.state_dict(), set(map(content, self.tensors.values()))
        names = [name for name, buffer in module.named_buffers() if name in stored and buffer.is_floating_point()]
        if earlier:
            # Running statistics come from records, so they must be the earlier job's too.
            names = [name for name in names if content(stored[name]) in earlier or "running_" in name]
        return Base({}, dict(zip(names, names)))

    def select(self, trained: dict[str, Tensor], frozen: Mapping[str, Tensor]) -> dict[str, Tensor]:
        """Returns the trained tensors that may travel under this origin, and refuses tensors that contradict it."""
        every, earlier = {**trained, **frozen}, set(map(content, self.tensors.values()))
        if not earlier:
            for name in (name for name in every if is_released(every[name])):
                raise ExportError(f"a job has trained {name}, so its origin is not {self.statement!r}: give that job's model")
            return trained
        others = [name for name in every if content(every[name]) not in earlier]
        for name in others:
            is_changed = name in self.tensors and self.tensors[name].numel() == every[name].numel()
            if is_changed or name in frozen or len(others) == len(every):
                raise ExportError(
                    f"{name} is not a tensor of the job that is its stated origin: load that job's model with tributary.load, "
                    "and leave it unchanged. A new layer must be trainable, and have a new name"
                )
        if others:
            warn([f"the starting values of {', '.join(others)} are lost and drawn anew, because they are not the earlier job's"])
        return {name: tensor for name, tensor in trained.items() if name not in others}


def with_tensor_file(network: Network, module: nn.Module, origin: Origin | None) -> Network:
    """Adds the file with the starting values, the frozen tensors that no public base has, and constants that are too large."""
    held: dict[str, Tensor] = {**dict(module.named_parameters()), **dict(module.named_buffers())}
    own = [entry for entry in network.tensors if "base" not in entry]
    trained = {entry["name"]: held[entry["name"]] for entry in own if not _is_filled(held[entry["name"]], entry["initial"])}
    base, frozen, steps = network.base or {}, {}, list(network.steps)
    if "file" not in base:
        frozen = {entry["name"]: held[entry["name"]] for entry in base.get("frozen", [])}
        for step_number, step in enumerate(steps if _is_too_large(network) else ()):
            if step["op"] == "constant" and len(step["values"]) >= MIN_MOVED_VALUES:
                name = f"{CONSTANT}{step_number}"
                frozen[name] = torch.tensor(step["values"], dtype=torch.float32).reshape(step["shape"])
                steps[step_number] = {"op": "parameter", "weight": name}
        network = replace(network, steps=steps, base=None)
    # The frozen layers of a module that trains in Python never travel, but their origin still counts as a stage.
    inherited = _find_inherited(module, origin) if network.python else {}
    trained = origin.select(trained, {**frozen, **inherited}) if origin else trained
    if trained or frozen or inherited:
        encoded = _encode({**trained, **frozen})
        digest = hashlib.sha256(encoded).hexdigest()
        name = f"tensors-{digest[:12]}.safetensors"
        file = {"name": name, "bytes": len(encoded), "sha256": digest}
        section = {"file": file, "trained": list(trained), **({"origin": origin.statement} if origin else {})}
        network = replace(network, tensor_file=section, files={name: encoded, **(origin.files if origin else {})})
        if frozen:
            entries = [{"name": name, "shape": list(tensor.shape) or [1]} for name, tensor in frozen.items()]
            network = replace(network, base={"name": TENSOR_FILE, "file": file, "frozen": entries})
    _check_size(network)
    return network


def _find_inherited(module: nn.Module, origin: Origin | None) -> dict[str, Tensor]:
    """Returns the frozen parameters that are the origin's, and refuses parameters of a job that the origin does not list."""
    origin = origin or Origin("untrained")
    for job in find_released(module).keys() - origin.stages:
        raise ExportError(f"job {job[:12]} has trained some of the module's weights: give that job's model as `origin`")
    earlier = set(map(content, origin.tensors.values()))
    return {name: each for name, each in module.named_parameters() if earlier and not each.requires_grad and content(each) in earlier}


def with_constants(section: Mapping[str, Any], state: dict[str, Tensor]) -> dict[str, Any]:
    """Returns a released network with the constants of its tensor file as steps again, and removes them from ``state``."""
    steps = list(section["steps"])
    for number, step in enumerate(steps):
        if step["op"] == "parameter" and step["weight"].startswith(CONSTANT):
            tensor = state.pop(step["weight"])
            steps[number] = {"op": "constant", "shape": list(tensor.shape), "values": tensor.reshape(-1).tolist()}
    frozen = [entry for entry in section["base"]["frozen"] if entry["name"] in state]
    return {**section, "steps": steps, "base": {**section["base"], "frozen": frozen}}


def _is_filled(tensor: Tensor, rule: Mapping[str, float]) -> bool:
    """Whether the job's rule already gives exactly these values."""
    return "fill" in rule and bool((tensor == rule["fill"]).all())


def _encode(tensors: Mapping[str, Tensor]) -> bytes:
    """Returns a safetensors file in single precision, whose bytes depend on nothing but the tensors."""
    header, parts, end = {}, [], 0
    for name, tensor in tensors.items():
        parts.append(tensor.detach().to("cpu", torch.float32).numpy().astype("<f4").tobytes())
        header[name] = {"dtype": "F32", "shape": list(tensor.shape) or [1], "data_offsets": [end, end + len(parts[-1])]}
        end += len(parts[-1])
    text = json.dumps(header, separators=(",", ":"), ensure_ascii=False).encode()
    text += b" " * (-len(text) % 8)
    return b"".join([len(text).to_bytes(8, "little"), text, *parts])


def _is_too_large(network: Network) -> bool:
    constants = sum(len(step["values"]) for step in network.steps if step["op"] == "constant")
    section = replace(network, tensor_file=None).to_dict()
    return constants > MAX_CONSTANTS or len(json.dumps(section, separators=(",", ":"))) > MAX_BYTES


def _check_size(network: Network) -> None:
    """Refuses what every agency would refuse."""
    if len(network.steps) > MAX_STEPS or len(network.tensors) > MAX_TENSORS:
        found = f"{len(network.steps):,} steps and {len(network.tensors):,} tensors"
        raise unsupported(f"the network has {found}: a job allows at most {MAX_STEPS:,} steps and {MAX_TENSORS:,} tensors")
    if _is_too_large(network):
        has_public_base = network.base and network.base["name"] != TENSOR_FILE
        remedy = "give `origin` instead of `base`, so that the constants travel in a file" if has_public_base else "use fewer layers"
        raise unsupported(f"the network's steps take more than {MAX_BYTES:,} bytes or {MAX_CONSTANTS:,} constants: {remedy}")
