"""Real daemons on this machine that train whatever they are asked to, and what each uses in a round. It needs no package."""

from __future__ import annotations

import json
import re
import statistics
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from questions import CARD, Failure, Federation, free_ports, number
from scaling.usage import read_processor_seconds, read_trainer_seconds

# What the units in deploy/systemd set.
ONE_HEAP = "glibc.malloc.arena_max=1:glibc.malloc.mmap_threshold=4194304:glibc.malloc.trim_threshold=67108864"
NODE_HEAP = (
    "glibc.malloc.hugetlb=1:glibc.malloc.mmap_threshold=33554432:"
    "glibc.malloc.trim_threshold=268435456:glibc.malloc.top_pad=16777216"
)

POLICY = """
datasets = ["stays"]
modes = ["record", "person"]
model_families = ["mlp", "graph"]
operations = ["statistics", "training", "evaluation"]
max_epsilon_per_job = 4.0
max_epsilon_per_year = 20.0
max_delta = 1e-6
min_survivors = 3
min_colluders = 1
max_rounds = 1000
max_parameters = 268_435_456
max_memory_mib = 65536
max_disk_mib = 65536
roster = "first-use"
[approval]
required = false
"""

# A round counts only if every agency is in its sum.
JOB = """
name = "timed"
description = "A job whose rounds are timed."
agencies = {agencies}
dataset = "stays"
{sections}
[secure_aggregation]
min_survivors = {survivors}
"""

POLL_SECONDS = 0.01
MAX_JOB_SECONDS = 3600


@dataclass(frozen=True)
class Workload:
    """The table that every agency holds, and a job on it without a statistics round."""

    table: Path
    #: The job's model, data, privacy and, as its last section, training without the number of rounds.
    sections: str
    #: Further options of `dataset add`.
    dataset_options: tuple[object, ...] = ()
    card: str = CARD
    #: Further sections of the policy.
    policy: str = ""


class Usage(NamedTuple):
    """Processor time and bytes of one party. A node's seconds include those of its trainers."""

    seconds: float
    trainer_seconds: float
    written: float
    sent: float
    received: float


class Round(NamedTuple):
    """The mean of the measured rounds."""

    elapsed: float
    node: Usage
    aggregator: Usage


class Trainers(Federation):
    """Agencies with their default trainers and the allocator settings of the service units."""

    policy = POLICY

    def set_up(self, name: str, data: Path) -> None:
        super().set_up(name, data)
        (self.folder / name / "policy.toml").write_text(self.policy)

    def serve(self, name: str, program: str, *_: str) -> None:
        if program == "aggregator":
            # Like a node's entry, the aggregator's now names the port of its metrics.
            self.ports[name] = next(port for port in free_ports() if port not in self.ports.values())
            settings = self.folder / name / "aggregator.toml"
            settings.write_text(f'metrics = "127.0.0.1:{self.ports[name]}"\n{settings.read_text()}')
        common = self.environment
        self.environment = common | {"GLIBC_TUNABLES": ONE_HEAP if program == "aggregator" else NODE_HEAP}
        super().serve(name, program)
        self.environment = common

    def submit(self, sections: str) -> None:
        """Starts a job for all agencies."""
        job = JOB.format(agencies=json.dumps(self.names), sections=sections, survivors=len(self.names))
        (self.folder / "job.toml").write_text(job)
        self.job = self.call("aggregator", "job", "submit", "--data-dir", "aggregator", "job.toml")[0].split()[-1]

    def is_over(self) -> bool:
        return "job is over" in (self.folder / "aggregator.log").read_text()

    def finish(self) -> None:
        """Waits until the job has ended with its model."""
        self.wait("the job is over", self.is_over, MAX_JOB_SECONDS)
        status = json.loads(self.call("aggregator", "job", "status", "--data-dir", "aggregator", "--json", self.job)[0])
        if status["state"] != "done":
            raise Failure(f"the job is {status['state']}: {status.get('reason')}")

    def measure_rounds(self, workload: Workload, rounds: int) -> Round:
        """Starts a job, and measures at least so many of its rounds. Its first and its last round are left out."""
        self.await_checks()
        self.submit(f"{workload.sections}\nrounds = {rounds + 2}\n")
        first, before = self.read_totals(after=1)
        last, after = self.read_totals(after=rounds + 1)
        if last == first:
            raise Failure("the rounds are too short to be measured: ask for more of them")

        def divide(end: Usage, start: Usage) -> Usage:
            return Usage(*((total - earlier) / (last - first) for total, earlier in zip(end, start, strict=True)))

        elapsed = (after.elapsed - before.elapsed) / (last - first)
        return Round(elapsed, divide(after.node, before.node), divide(after.aggregator, before.aggregator))

    def read_totals(self, after: int) -> tuple[int, Round]:
        """Waits until the first node has certified so many rounds. Returns their number, and the totals so far.

        Answering the polls takes that node's time, so a node's usage is the mean of the others.
        """
        watched, *others = self.names

        def count_rounds(page: str) -> int:
            return sum(map(int, re.findall(r"^tributary_node_rounds_certified_total\S* (\d+)", page, re.MULTILINE)))

        def is_reached() -> bool:
            return self.is_over() or count_rounds(self.metrics(watched)) >= after

        self.wait(f"{after} rounds are certified", is_reached, MAX_JOB_SECONDS, POLL_SECONDS)
        count, page, now = count_rounds(self.metrics(watched)), self.metrics("aggregator"), time.monotonic()
        if count < after:
            self.finish()
        sent, received = (number(rf"^tributary_aggregator_{way}_bytes_total (\d+)", page) for way in ("sent", "received"))
        nodes = [self.read_usage(name, received / len(self.names), sent / len(self.names)) for name in others]
        aggregator = self.read_usage("aggregator", sent, received)
        return count, Round(now, Usage(*map(statistics.fmean, zip(*nodes, strict=True))), aggregator)

    def read_usage(self, name: str, sent: float, received: float) -> Usage:
        process = self.running[name].pid
        written = number(r"^write_bytes: (\d+)", Path(f"/proc/{process}/io").read_text())
        return Usage(read_processor_seconds(process), read_trainer_seconds(process), written, sent, received)


@contextmanager
def start(
    programs: Path, folder: Path, agencies: int, workload: Workload, kind: type[Trainers] = Trainers
) -> Iterator[Trainers]:
    """Runs a new federation in an empty folder."""
    federation = kind(programs, folder, agencies)
    federation.card, federation.dataset_options = workload.card, workload.dataset_options
    federation.policy += workload.policy
    try:
        federation.start(workload.table)
        yield federation
    except Failure as failure:
        raise Failure("\n".join([str(failure), *federation.last_words()])) from None
    finally:
        federation.stop()
