"""A large model with real agencies on this machine: the most memory of the aggregator and of a node, and a round's time.

    python large_model.py PROGRAMS [--parameters 10000000] [--agencies 10] [--rounds 3] [--adam] [--bare-sum]

PROGRAMS is the folder of `aggregator` and `agency-node`. The model is a network with two hidden layers, trained with
noise on a few made-up records a round, so that its size is what counts. One JSON object on standard output. Linux alone.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import signal
import statistics
import sys
import tempfile
from pathlib import Path

from questions import Failure, Federation, write_table

ROWS = 200

# What the units in deploy/systemd set.
ONE_HEAP = "glibc.malloc.arena_max=1:glibc.malloc.mmap_threshold=4194304:glibc.malloc.trim_threshold=67108864"
NODE_HEAP = (
    "glibc.malloc.hugetlb=1:glibc.malloc.mmap_threshold=33554432:"
    "glibc.malloc.trim_threshold=268435456:glibc.malloc.top_pad=16777216"
)

POLICY = """
datasets = ["stays"]
modes = ["record"]
model_families = ["mlp"]
operations = ["statistics", "training"]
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

JOB = """
name = "large"
description = "A model whose size is all that counts."
agencies = {agencies}
dataset = "stays"
[data]
label = {{ column = "sex", positive = "f", negative = "m" }}
features = [{{ kind = "numeric", column = "age", min = 0.0, max = 99.0 }}]
[model]
family = "mlp"
hidden = [{width}, {width}]
[training]
rounds = {rounds}
learning_rate = 0.01
momentum = 0.9
optimiser = "{optimiser}"
[privacy]
mode = "record"
epsilon = 4.0
delta = 1e-6
clip_norm = 1.0
sampling_rate = 0.01
[secure_aggregation]
min_survivors = {survivors}
"""


class Trainers(Federation):
    """Agencies that train whatever they are asked to."""

    def set_up(self, name: str, data: Path) -> None:
        super().set_up(name, data)
        (self.folder / name / "policy.toml").write_text(POLICY)

    def serve(self, name: str, program: str, *args: str) -> None:
        common = self.environment
        if "GLIBC_TUNABLES" in common:
            self.environment = common | {"GLIBC_TUNABLES": ONE_HEAP if program == "aggregator" else NODE_HEAP}
        super().serve(name, program, *args)
        self.environment = common

    def train(self, job: str) -> list[float]:
        """Runs a job to its end; the seconds of its rounds of training, as its record has them."""
        here = ("--data-dir", "aggregator")
        (self.folder / "job.toml").write_text(job)
        name = self.call("aggregator", "job", "submit", *here, "job.toml")[0].split()[-1]
        log = self.folder / "aggregator.log"
        self.wait("the job is over", lambda: "job is over" in log.read_text(), 3600)
        self.peaks = {daemon: self.peak(daemon) for daemon in self.running}
        self.call("aggregator", "job", "export", *here, name, "--out", "evidence")
        lines = (self.folder / "evidence/rounds.jsonl").read_text().splitlines()
        bodies = [json.loads(line)["body"] for line in lines]
        rounds = [body for body in bodies if body.get("operation") == "training"]
        if not bodies[-1].get("complete") or any(len(body["survivors"]) < len(self.names) for body in rounds):
            raise Failure(f"not every agency is in every round: {bodies[-1]}")
        return [body["millis"] / 1000 for body in rounds]


def measure(options: argparse.Namespace, folder: Path) -> dict[str, object]:
    """Trains in a new federation."""
    # One feature and one score: w^2 + 4 w + 1 parameters.
    width = math.isqrt(options.parameters + 3) - 2
    model = 4 * (width * width + 4 * width + 1)
    write_table(folder / "stays.csv", ROWS)
    federation = Trainers(options.programs, folder, options.agencies)
    if options.default_allocator:
        del federation.environment["GLIBC_TUNABLES"]
    optimiser = "adam" if options.adam else "sgd"
    names, survivors = json.dumps(federation.names), options.agencies
    job = JOB.format(agencies=names, width=width, rounds=options.rounds, optimiser=optimiser, survivors=survivors)
    try:
        federation.start(folder / "stays.csv")
        idle = federation.peak("aggregator")
        seconds = federation.train(job)
    except Failure as failure:
        raise Failure("\n".join([str(failure), *federation.last_words()])) from None
    finally:
        federation.stop()
    peak = federation.peaks["aggregator"]
    figures: dict[str, object] = {
        "agencies": options.agencies,
        "optimiser": optimiser,
        "model_bytes": model,
        "idle_rss_bytes": idle,
        "peak_rss_bytes": peak,
        "peak_rss_over_model": round(peak / model, 2),
        "node_peak_rss_over_model": round(max(federation.peaks[name] for name in federation.names) / model, 2),
        "rounds_s": seconds,
    }
    if options.bare_sum:
        size = ("--nodes", options.agencies, "--dim", model // 4, "--rounds", options.rounds)
        bare = json.loads(federation.call("secagg-bench", "round", *size)[0])["round_s"]["median"]
        figures |= {"bare_sum_s": round(bare, 3), "round_over_bare_sum": round(statistics.median(seconds) / bare, 2)}
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("programs", type=lambda text: Path(text).resolve(), help="folder with aggregator and agency-node")
    add("--parameters", type=int, default=10_000_000, help="about so many; every node takes 30 bytes for each")
    add("--agencies", type=int, default=10, help="3 to 100")
    add("--rounds", type=int, default=3, help="of training")
    add("--adam", action="store_true", help="with a third vector in the state")
    add("--bare-sum", action="store_true", help="then time secagg-bench at the same size, and compare")
    add("--default-allocator", action="store_true", help="without the GLIBC_TUNABLES of the service units")
    options = parser.parse_args()
    for name in ["aggregator", "agency-node"] + ["secagg-bench"] * options.bare_sum:
        if not os.access(options.programs / name, os.X_OK):
            parser.error(f"{options.programs} lacks {name}")
    if not 3 <= options.agencies <= 100 or options.parameters < 100 or options.rounds < 1:
        parser.error("3 to 100 agencies, at least 100 parameters and one round")
    # What was started ends then, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        with tempfile.TemporaryDirectory(prefix="tributary-large-model-") as folder:
            print(json.dumps(measure(options, Path(folder))))
    except Failure as failure:
        sys.exit(f"error: {failure}")


if __name__ == "__main__":
    main()
