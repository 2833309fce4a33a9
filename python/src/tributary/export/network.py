"""A network as a job holds it: typed steps over one record. Knows no PyTorch.

``proto/job-spec/src/family/graph`` defines the form: every entry here is what stands in the job file.
"""

from __future__ import annotations

import json
import math
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Optional

from .._messages import warn
from .._models.files import TENSOR_FILE
from .._scenario import AnyPath, temporary_folder

#: Records that a node computes at a time where the job does not say it.
MICROBATCH = 32


@dataclass(frozen=True)
class Network:
    """The computation graph that ``tributary.export`` creates from a module."""

    #: The graph's inputs, numbered from 0. They take consecutive ranges of a record's features.
    inputs: list[dict[str, Any]]
    #: The operations on one record. Each produces the next numbered value. Without `loss`, the last is the output.
    steps: list[dict[str, Any]]
    #: The parameter tensors, in the order of the released file.
    tensors: list[dict[str, Any]]
    #: The end of each time interval, for a time-to-event model.
    intervals: list[float] = field(default_factory=list)
    #: The number of records that a node processes at a time. It affects memory use, not the result.
    microbatch: int = MICROBATCH
    #: The values to predict: ``"inputs"`` for an autoencoder, or ``"features"`` for a regression.
    target: Optional[str] = None
    #: The file with the pretrained weights, and the list of its frozen tensors.
    base: Optional[dict[str, Any]] = None
    #: The values that are the prediction, the loss and the metrics, with their bounds.
    loss: Optional[dict[str, Any]] = None
    #: The hash, the origin and the trained tensors of the file with the module's own tensors.
    tensor_file: Optional[dict[str, Any]] = None
    #: The contents of that file, and of an earlier job's model that is its origin, by their paths beside the job file.
    files: dict[str, bytes] = field(default_factory=dict)
    #: Why the module has no steps and runs in a simulation's Python process, with the shape of its prediction and its buffers.
    python: Optional[dict[str, Any]] = None
    #: How the steps, which compute single records, differ from PyTorch on a batch. The job does not hold this or the next two.
    difference: Optional[str] = field(default=None, compare=False)
    #: The ``ignore_index`` of each target column that has one.
    ignored_labels: dict[str, int] = field(default_factory=dict, compare=False)
    #: Whether the module and its loss accept several records at once.
    takes_batches: bool = field(default=True, compare=False)

    @property
    def columns(self) -> list[str]:
        """The columns that a network with a ``loss`` reads, in the order in which the job must list its features."""
        return [entry["column"] for entry in self.inputs if "column" in entry]

    @property
    def parameters(self) -> int:
        """Number of parameters that are trained."""
        return sum(math.prod(tensor["shape"]) for tensor in self.tensors)

    def __repr__(self) -> str:
        return f"<a network of {len(self.steps)} steps and {self.parameters:,} parameters>"

    def to_dict(self) -> dict[str, Any]:
        """The section ``model`` of a job, as a JSON-compatible dictionary. Its tensor file lasts until Python ends."""
        section: dict[str, Any] = {"family": "graph", "inputs": self.inputs}
        section.update(steps=self.steps, tensors=self.tensors)
        if self.target:
            section["target"] = self.target
        if self.loss:
            section["loss"] = self.loss
        if self.base:
            section["base"] = self.base
        if self.tensor_file:
            section["tensor_file"] = self._write_files(temporary_folder())
        if self.intervals:
            section["intervals"] = self.intervals
        if self.microbatch != MICROBATCH:
            section["microbatch"] = self.microbatch
        return section

    def save(self, path: AnyPath) -> Path:
        """Writes the file that ``--network`` takes, and the tensor file beside it."""
        file = Path(path).expanduser()
        file.write_text(self.to_toml(file.parent), encoding="utf-8")
        return file

    def _write_files(self, folder: Path) -> dict[str, Any]:
        """Writes the tensor file, and returns the job's entry for it."""
        for name, content in self.files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(content)
        return {**(self.tensor_file or {}), "folder": str(folder.absolute())}

    def to_toml(self, folder: Optional[AnyPath] = None) -> str:
        """The section ``[model]`` of a job file. It has the module's tensors only with a ``folder`` to write them into."""
        lines = ["[model]", 'family = "graph"']
        if self.tensor_file and folder is not None:
            lines.append(f"tensor_file = {_toml(self._write_files(Path(folder)))}")
        elif self.tensor_file:
            remedy = "use save(FILE) or to_toml(FOLDER), which write the tensor file"
            if "origin" in self.tensor_file or (self.base or {}).get("name") == TENSOR_FILE:
                raise ValueError(f"a text cannot hold this network's tensors: {remedy}")
            warn([f"the starting values of {', '.join(self.tensor_file['trained'])} are lost and drawn anew: {remedy}"])
        if self.target:
            lines.append(f"target = {_toml(self.target)}")
        if self.loss:
            lines.append(f"loss = {_toml(self.loss)}")
        if self.python:
            lines.append(f"python = {_toml(self.python)}")
        if self.microbatch != MICROBATCH:
            lines.append(f"microbatch = {self.microbatch}")
        if self.intervals:
            lines.append(f"intervals = {_toml(self.intervals)}")
        if self.base:
            about = {key: value for key, value in self.base.items() if key != "frozen"}
            frozen = "".join(f"  {_toml(tensor)},\n" for tensor in self.base.get("frozen", []))
            lines.append(f"base = {_toml(about)[:-2]}, frozen = [\n{frozen}] }}")
        # Steps name values by their numbers, which nobody should have to count.
        lines.append("inputs = [")
        lines += [f"  {_toml(entry)}, # value {number}" for number, entry in enumerate(self.inputs)]
        lines += ["]", "steps = ["]
        lines += [f"  {_toml(step)}, # {number}" for number, step in enumerate(self.steps, start=len(self.inputs))]
        lines += ["]", "tensors = ["]
        lines += [f"  {_toml(tensor)}," for tensor in self.tensors]
        return "\n".join([*lines, "]", ""])


def _toml(value: Any) -> str:
    """A value on one line. Strings and numbers are those of JSON."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {_toml(entry)}" for key, entry in value.items()) + " }"
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(map(_toml, value)) + "]"
    return json.dumps(value, allow_nan=False, ensure_ascii=False)
