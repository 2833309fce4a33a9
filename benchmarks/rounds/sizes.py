"""Measures a private round at real daemons for several sizes of a model, and prints a table in Markdown.

    PYTHONPATH=benchmarks python benchmarks/rounds/sizes.py PROGRAMS [--parameters 1e5 1e6] [--agencies 10] [--rounds 3]

PROGRAMS is the folder of `aggregator` and `agency-node`. The largest default size needs about 10 GB of memory, and 15 GB in
the temporary folder, which must be on a disk. It needs Linux and Python 3.11.
"""

from __future__ import annotations

import argparse
import os
import signal
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from questions import Failure

from rounds import federation, workloads

HEADER = (
    "| parameters | nodes | elapsed time | party | processor time | peak memory | written to disk | sent | received |\n"
    "|---|---|---|---|---|---|---|---|---|"
)

# Above this size, ten nodes would not fit into one machine's memory.
MAX_PARAMETERS_OF_TEN = 10_000_000


def measure(options: argparse.Namespace, parameters: int, folder: Path) -> Iterator[str]:
    """Yields the rows of a node and of the aggregator."""
    agencies = options.agencies or (10 if parameters <= MAX_PARAMETERS_OF_TEN else 3)
    # Short rounds need more repeats, because the kernel counts processor time in steps of 10 ms.
    rounds = options.rounds or min(max(10_000_000 // parameters, 2), 30)
    width = workloads.choose_width(parameters)
    workload = workloads.write_perceptron(folder, width)
    with federation.start(options.programs, folder, agencies, workload) as parties:
        found = parties.measure_rounds(workload, rounds)
        parties.finish()
        node_peak, aggregator_peak = max(map(parties.peak, parties.names)), parties.peak("aggregator")
    size = [f"{workloads.count_parameters(width):,}", str(agencies), format_seconds(found.elapsed)]
    for head, party, usage, peak in [
        (size, "each node", found.node, node_peak),
        ([""] * len(size), "aggregator", found.aggregator, aggregator_peak),
    ]:
        amounts = map(format_bytes, (peak, usage.written, usage.sent, usage.received))
        yield f"| {' | '.join([*head, party, format_seconds(usage.seconds), *amounts])} |"


def format_seconds(seconds: float) -> str:
    return f"{seconds:.2f} s" if seconds >= 1 else f"{1000 * seconds:.0f} ms"


def format_bytes(count: float) -> str:
    megabytes = count / 1e6
    return f"{megabytes:,.{0 if megabytes >= 100 else 1 if megabytes >= 1 else 2}f} MB"


def parse_options() -> argparse.Namespace:
    def parse_size(text: str) -> int:
        return int(float(text))

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("programs", type=lambda text: Path(text).resolve(), help="the folder with aggregator and agency-node")
    add("--parameters", type=parse_size, nargs="+", default=[10**5, 10**6, 10**7, 10**8], help="default: 1e5 1e6 1e7 1e8")
    add("--agencies", type=int, choices=range(3, 101), metavar="N", help="default: ten, or three above 1e7 parameters")
    add("--rounds", type=int, choices=range(1, 999), metavar="N", help="the measured rounds (default: 2 to 30, by size)")
    options = parser.parse_args()
    for name in ("aggregator", "agency-node"):
        if not os.access(options.programs / name, os.X_OK):
            parser.error(f"{options.programs} has no program {name}")
    if min(options.parameters) < 100:
        parser.error("a model needs at least 100 parameters")
    return options


def main() -> None:
    options = parse_options()
    # An orderly exit also ends the daemons.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    print(HEADER, flush=True)
    try:
        for parameters in options.parameters:
            with tempfile.TemporaryDirectory(prefix="tributary-rounds-") as folder:
                print(*measure(options, parameters, Path(folder)), sep="\n", flush=True)
    except Failure as failure:
        sys.exit(f"error: {failure}")


if __name__ == "__main__":
    main()
