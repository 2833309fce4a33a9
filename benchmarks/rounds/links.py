"""Measures a private round at real daemons across imitated wide-area links, and prints a table in Markdown.

    PYTHONPATH=benchmarks python benchmarks/rounds/links.py PROGRAMS [--earlier PROGRAMS] [--only links resets]

Each folder has `tributary` and its aliases. With `--earlier`, the table also has that release, and the processor times of both.
It needs Linux and Python 3.11.
"""

from __future__ import annotations

import argparse
import json
import random
import re
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from questions import Failure, say

from rounds import comparisons, federation, workloads
from rounds.comparisons import Comparison, Release
from rounds.relay import Link, measure_busy_seconds
from simulations import ours

ROUND_TRIP, MEGABITS = 0.06, 20.0
RECORDS, SAMPLING_RATE, EPSILON = 20_000, 0.005, 2.0
AGENCIES = (5, 20)

# The round trips of our protocol, and those that any secure sum needs against a malicious aggregator.
ROUND_TRIPS, NEEDED_ROUND_TRIPS = 6, 4


class Cell(NamedTuple):
    """One release's figure in one row of the table."""

    subject: str
    text: str


class Linked(federation.Trainers):
    """Agencies that each reach the aggregator through a link of their own."""

    def __init__(self, programs: Path, folder: Path, agencies: int) -> None:
        super().__init__(programs, folder, agencies)
        self.links = {name: Link(self.ports["aggregator"]) for name in self.names}

    def set_up(self, name: str, data: Path) -> None:
        super().set_up(name, data)
        settings = self.folder / name / "node.toml"
        settings.write_text(settings.read_text().replace(self.address, f"127.0.0.1:{self.links[name].port}"))

    def stop(self) -> None:
        super().stop()
        for link in self.links.values():
            link.close()

    def shape(self, round_trip: float, megabits: float | None) -> None:
        for link in self.links.values():
            link.round_trip, link.megabits = round_trip, megabits

    def count_rounds(self) -> int:
        page = self.metrics("aggregator")
        return sum(map(int, re.findall(r"^tributary_aggregator_rounds_certified_total\S* (\d+)", page, re.MULTILINE)))

    def await_round(self) -> None:
        before = self.count_rounds()
        self.wait("a round is certified", lambda: self.is_over() or self.count_rounds() > before, pause=0.02)

    def export(self) -> Path:
        self.call("aggregator", "job", "export", "--data-dir", "aggregator", self.job, "--out", "evidence")
        return self.folder / "evidence"


class Mark(NamedTuple):
    """The end of a round, and the mean bytes that a link has carried until then."""

    time: float
    rounds: int
    up: float
    down: float


@contextmanager
def train(programs: Path, agencies: int, width: int, rounds: int) -> Iterator[Linked]:
    """Starts a job on a perceptron whose tables are large enough to give the vectors their usual width."""
    with tempfile.TemporaryDirectory(prefix="tributary-links-") as name:
        folder = Path(name)
        workload = workloads.write_perceptron(folder, width)
        ours.write_table(["label", "p0"], ([row % 2, row % 256] for row in range(RECORDS)), workload.table)
        sections = workload.sections.replace("sampling_rate = 0.01", f"sampling_rate = {SAMPLING_RATE}")
        sections = sections.replace("epsilon = 4.0", f"epsilon = {EPSILON}")
        workload = replace(workload, dataset_options=("--declared-records", RECORDS))
        with federation.start(programs, folder, agencies, workload, Linked) as parties:
            assert isinstance(parties, Linked)
            parties.await_checks()
            # The recount takes a part of the noise, and earlier releases have other defaults for it.
            parties.submit(f"{sections}\nrecount = false\nrounds = {rounds}\n")
            parties.await_round()
            yield parties


def mark_rounds(parties: Linked, count: int) -> list[Mark]:
    """Returns the ends of the running round and of so many more."""
    marks, links = [], parties.links.values()
    for _ in range(count + 1):
        parties.await_round()
        up = statistics.fmean(link.up.total_bytes for link in links)
        down = statistics.fmean(link.down.total_bytes for link in links)
        marks.append(Mark(time.monotonic(), parties.count_rounds(), up, down))
    return marks


def read_noise(evidence: Path) -> float:
    """Returns the standard deviation that a node adds to a training sum, with its rounding, in clip norms."""
    releases = json.loads((evidence / "privacy-statement.json").read_text())["claims"]["releases"]
    release = next(entry["release"] for entry in releases if entry["kind"] == "training")
    variance = release["sigma_local"] ** 2 + (release.get("step", 1) ** 2 - 1) / 12
    return float(variance**0.5 / (release["scale"] * release["parameters"]["clip_norm"]))


def measure_links(programs: Path, options: argparse.Namespace) -> Iterator[Cell]:
    width = workloads.choose_width(round(1_000_000 * options.scale))
    for agencies in AGENCIES[: 2 if options.scale == 1 else 1]:
        with train(programs, agencies, width, rounds=300) as parties:
            parties.shape(ROUND_TRIP, MEGABITS)
            marks = mark_rounds(parties, 5)
            links, pairs = list(parties.links.values()), list(pairwise(marks))
            busy = statistics.median(measure_busy_seconds(links, a.time, b.time) / (b.rounds - a.rounds) for a, b in pairs)
            first, last = marks[0], marks[-1]
            elapsed, _, up, down = ((end - start) / (last.rounds - first.rounds) for start, end in zip(first, last, strict=True))
            network = busy + ROUND_TRIPS * ROUND_TRIP
            limit = 8e-6 * (up + down) / MEGABITS + NEEDED_ROUND_TRIPS * ROUND_TRIP
            parameters, who = workloads.count_parameters(width), f"{agencies} agencies"
            yield Cell(f"{who}: bytes per parameter, up and down", f"{up / parameters:.2f}, {down / parameters:.2f}")
            yield Cell(f"{who}: network time of a round", f"{network:.2f} s")
            yield Cell(f"{who}: network time ÷ its limit for those bytes", f"{network / limit:.2f}")
            yield Cell(f"{who}: elapsed time of a round", f"{elapsed:.2f} s")
            parties.shape(0.0, None)
            parties.call("aggregator", "job", "cancel", "--data-dir", "aggregator", parties.job)
            parties.wait("the job is over", parties.is_over)
            yield Cell(f"{who}: a node's noise, in clip norms", f"{read_noise(parties.export()):.5f}")


def measure_resets(programs: Path, options: argparse.Namespace) -> Iterator[Cell]:
    rounds, generator = max(round(100 * options.scale), 3), random.Random(1)
    # Three more rounds begin the job and measure the duration of a round.
    with train(programs, AGENCIES[0], workloads.choose_width(round(1_000_000 * options.scale)), rounds + 3) as parties:
        parties.shape(ROUND_TRIP, MEGABITS)
        start, end = mark_rounds(parties, 1)
        resets = 0
        while not parties.is_over() and not is_held(parties):
            before = parties.count_rounds()
            time.sleep(generator.uniform(0, end.time - start.time))
            generator.choice(list(parties.links.values())).reset()
            resets += 1
            while parties.count_rounds() == before and not parties.is_over() and not is_held(parties):
                time.sleep(0.05)
        lines = (parties.export() / "rounds.jsonl").read_text().splitlines()
    entries = [entry["body"] for entry in map(json.loads, lines) if entry["kind"] == "round"][3:]
    lost = sum(entry["attempt"] > 0 for entry in entries)
    partial = sum(len(entry["survivors"]) < AGENCIES[0] for entry in entries)
    yield Cell("empty or repeated rounds, with a reset in each", f"{lost} of {len(entries)} ({resets} resets)")
    yield Cell("rounds that lack an agency, with those resets", f"{partial} of {len(entries)}")


def is_held(parties: Linked) -> bool:
    """Whether the job has held itself, as it does after too many empty rounds."""
    return "job resume" in (parties.folder / "aggregator.log").read_text()


def compare_processor_times(options: argparse.Namespace) -> Iterator[list[str]]:
    releases = [Release(programs, Path()) for programs in (options.earlier, options.programs)]
    for compare in (comparisons.compare_rounds, comparisons.compare_simulations):
        with tempfile.TemporaryDirectory(prefix="tributary-links-") as folder:
            for row in compare(Comparison(releases[0], releases[1], 2, options.scale, Path(folder))):
                if not row.subject.startswith("bytes"):
                    yield [f"processor time of {row.subject}", row.earlier, f"{row.ours} ({row.ratio:.2f} times)"]


MEASUREMENTS = {"links": measure_links, "resets": measure_resets}


def build_rows(options: argparse.Namespace) -> Iterator[list[str]]:
    releases = [programs for programs in (options.earlier, options.programs) if programs]
    yield ["", *["earlier release", "ours"][-len(releases) :]]
    yield ["---"] * (1 + len(releases))
    for name, measure in MEASUREMENTS.items():
        if name in options.only:
            say(f"{name}:")
            for cells in zip(*(list(measure(programs, options)) for programs in releases), strict=True):
                yield [cells[0].subject, *(cell.text for cell in cells)]
    if options.earlier and "processor" in options.only:
        yield from compare_processor_times(options)


def parse_options() -> argparse.Namespace:
    def resolve_programs(text: str) -> Path:
        if not Path(text, "aggregator").exists():
            raise argparse.ArgumentTypeError(f"{text} has no program aggregator")
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add, names = parser.add_argument, [*MEASUREMENTS, "processor"]
    add("programs", type=resolve_programs, help="the folder with our programs")
    add("--earlier", type=resolve_programs, help="the folder with an earlier release's programs")
    add("--only", nargs="+", choices=names, default=names, help="only these measurements")
    add("--scale", type=float, default=1.0, help="the share of the full sizes, from 0.01 (default: 1)")
    options = parser.parse_args()
    if not 0.01 <= options.scale <= 1:
        parser.error("--scale must be between 0.01 and 1")
    return options


def main() -> None:
    options = parse_options()
    # An orderly exit also ends the daemons.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        for row in build_rows(options):
            print(f"| {' | '.join(row)} |", flush=True)
    except Failure as failure:
        sys.exit(f"error: {failure}")


if __name__ == "__main__":
    main()
