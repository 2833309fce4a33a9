"""Times the calls of a training round in two builds of the libtorch trainer, for ``networks.py --trainers``.

Each program receives the calls that a node or a simulation of its own release makes. The programs take turns, round by round.
"""

from __future__ import annotations

import contextlib
import math
import os
import socket
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
import tributary
from network_tasks import Task
from torch import Tensor, nn
from tributary.cluster import frames

#: The versions of the trainer protocol with and without drawn positions. The second is that of release 0.6.0.
WITH_POSITIONS, WITHOUT_POSITIONS = 7, 6
#: The default for the records of this benchmark.
SAMPLING_RATE = 0.1
#: A node pads its sample to a multiple of this number of rows.
ROW_MULTIPLE = 256
#: The variables that a node sets for its trainer.
ENVIRONMENT = {"OMP_NUM_THREADS": "1", "MALLOC_MMAP_THRESHOLD_": "33554432", "MALLOC_TRIM_THRESHOLD_": "134217728"}


@dataclass(frozen=True)
class Model:
    """A network as a call describes it, and its parameters."""

    network: Mapping[str, Any]
    parameters: Tensor


@dataclass(frozen=True)
class Trainer:
    """A running trainer program, with one computing thread."""

    pid: int
    stream: socket.socket
    version: int

    def time_node(self, model: Model, rows: Tensor, sampled: int) -> float:
        """Returns the seconds of a node's round. The rows after the first ``sampled`` are its padding."""
        if self.version == WITHOUT_POSITIONS:
            return self.time_sum(model, rows[:sampled]) + self.time_sum(model, rows[sampled:])
        return self.time_sum(model, rows, draws=len(rows), padding=len(rows) - sampled)

    def time_sum(self, model: Model, rows: Tensor, draws: int = 0, padding: int = 0, batched: bool = False) -> float:
        """Returns the processor seconds of a clipped sum."""
        arrays = {"parameters": model.parameters, "values": rows, "labels": torch.zeros(len(rows))}
        arrays["draws"] = torch.randint(2**31 - 1, (draws,), dtype=torch.int32)
        call = {"network": model.network, "method": {"Clipped": {"clip_norm": 1.0}}, "writes_cache": False, "batched": batched}
        sizes = {"width": rows.shape[1], "padding": padding, **{name: array.numel() for name, array in arrays.items()}}
        before = self.processor_seconds()
        self.stream.sendall(frames.write({**call, **sizes}) + b"".join(array.numpy().tobytes() for array in arrays.values()))
        answer: Any = frames.PROGRESS
        while answer == frames.PROGRESS:
            frame = frames.receive(self.stream, frames.of_answer)
            answer = frames.header(frame) if frame else "the trainer has ended"
        if "Sum" not in answer or answer["Sum"]["non_finite"]:
            raise SystemExit(f"a sum failed: {answer}")
        return self.processor_seconds() - before

    def processor_seconds(self) -> float:
        return int(Path(f"/proc/{self.pid}/schedstat").read_text(encoding="ascii").split()[0]) / 1e9


def compare_trainers(programs: Sequence[Path], tasks: Mapping[str, Task], records: int, rounds: int) -> None:
    """Prints a table of the milliseconds of one agency's round, in an earlier and a later program."""
    print("| network | node, earlier | node, later | ratio | simulation, earlier | simulation, later | ratio |\n" + "|---" * 7 + "|")
    with started(programs[0]) as earlier, started(programs[1]) as later:
        for name, task in tasks.items():
            torch.manual_seed(0)
            model, table = export_task(task, records)
            # The first round builds the network, and is left out.
            seconds = torch.tensor([time_round([earlier, later], model, table) for _ in range(rounds + 1)])[1:]
            cells = (f"{old:.2f} | {new:.2f} | {new / old:.2f}" for old, new in (1000 * seconds.mean(0)).tolist())
            print(f"| {name} | {' | '.join(cells)} |", flush=True)


def export_task(task: Task, records: int) -> tuple[Model, Tensor]:
    """Returns a task's model, and a table with one row for each record."""
    columns, module = dict(zip("xy", task.records(records))), task.module(nn.LSTM)
    example = {name: column[0].nan_to_num() for name, column in columns.items()}
    network = tributary.export(module, example, target="y" if "y" in columns else None, loss=task.loss)
    table = torch.cat([columns[name].reshape(records, -1).float() for name in network.columns], 1)
    return Model({"model": network.to_dict(), "inputs": table.shape[1], "outputs": 0}, 0.1 * torch.randn(network.parameters)), table


def time_round(trainers: Sequence[Trainer], model: Model, table: Tensor) -> list[list[float]]:
    """Returns each trainer's seconds for one sample at a node, and then in a simulation."""
    mean, sampled = SAMPLING_RATE * len(table), int((torch.rand(len(table)) < SAMPLING_RATE).sum())
    padded = ROW_MULTIPLE * math.ceil(max(sampled, mean + 5 * math.sqrt(mean)) / ROW_MULTIPLE)
    rows = table[torch.randint(len(table), (padded,))]
    at_node = [trainer.time_node(model, rows, sampled) for trainer in trainers]
    return [at_node, [trainer.time_sum(model, rows[:sampled], batched=True) for trainer in trainers]]


@contextlib.contextmanager
def started(program: Path) -> Iterator[Trainer]:
    """Runs a program on PyTorch's libtorch, with the version of the protocol that it accepts."""
    environment = {**os.environ, **ENVIRONMENT, "LD_LIBRARY_PATH": str(Path(torch.__file__).parent / "lib")}
    compute = {"threads": 1, "device": "cpu", "precision": "full", "sums": 0}
    for version in (WITH_POSITIONS, WITHOUT_POSITIONS):
        (stream, its_stream), (liveness, its_liveness) = socket.socketpair(), socket.socketpair()
        with its_stream, its_liveness:
            process = subprocess.Popen([program], stdin=its_stream.fileno(), stdout=its_liveness.fileno(), env=environment)
        # The program ends when its sockets close.
        with process, stream, liveness:
            stream.sendall(frames.write({"version": version, "compute": compute}))
            frame = frames.receive(stream, frames.alone)
            if frame and "Ready" in frames.header(frame):
                yield Trainer(process.pid, stream, version)
                return
    raise SystemExit(f"{program} did not start: it must be a tributary-trainer of release 0.6.0 or later, for the installed PyTorch")
