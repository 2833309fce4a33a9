"""Simulated rounds beside other simulators: how long one takes, and what the model has learned by then.

    python simulations.py PROGRAMS [--peers] [--mnist FOLDER] [--cells mlp-100 cnn-100] [--repeats 3]

PROGRAMS is the folder of `simulate` and, for all but the perceptron, `tributary-trainer`, as `cargo build --release`
leaves them. All systems train the same model on the same tables, by the same steps, in turn. Needs Python 3.9 alone;
the peers need 3.11 and Linux, and `--systems server-step` needs NumPy.
"""

from __future__ import annotations

import argparse
import json
import os
import platform
import signal
import statistics
import sys
from pathlib import Path
from typing import Any, Iterator

# The package beside this file has its name, and goes before it.
from simulations import base, children, ours, peers, tables
from simulations.cells import CELLS, Cell

OUT = Path(__file__).resolve().parents[1] / "target/bench/simulations"
OURS = "tributary"
SERVER_STEP = "server-step"
TITLES = {
    OURS: "Tributary",
    SERVER_STEP: "Tributary, with a server step in Python",
    "pfl": "pfl-research",
    "pfl-cores": "pfl-research, a process for each core",
    "flower": "Flower",
    "plain": "plain PyTorch",
}

# The systems that run a private cell.
PRIVATE_SYSTEMS = (OURS, "pfl", "pfl-cores")

Results = dict[tuple[str, str], list[dict[str, Any]]]


def select_systems(cell: Cell, systems: list[str]) -> list[str]:
    """Those of the systems that run a cell."""
    return [system for system in systems if system in PRIVATE_SYSTEMS or not cell.is_private]


def prepare(options: argparse.Namespace) -> None:
    """Writes the tables that the cells need."""
    wanted = {cell.data for cell in options.cells}
    if "images" in wanted:
        rows = tables.read_mnist(options.mnist) if options.mnist else tables.make_images()
        tables.write(rows, options.out / "images")
        ours.write_images(options.out / "images")
    if "texts" in wanted:
        tables.write(tables.make_texts(), options.out / "texts")
        base.write(options.out / "texts/base")


def measure(options: argparse.Namespace, cell: Cell, system: str, repeat: int) -> dict[str, Any]:
    """Runs one system once."""
    data = options.out / cell.data
    log = options.out / "logs" / f"{cell.name}-{system}-{repeat}.log"
    if system in (OURS, SERVER_STEP):
        scenario = ours.write_scenario(cell, options.rounds, repeat, data, options.out / "scenarios" / cell.name)
        run = ours.run if system == OURS else ours.run_with_server_step
        return run(options.programs / "simulate", scenario, log)
    return peers.run(system, options.peers, cell, options.rounds, repeat, data, log)


def measure_all(options: argparse.Namespace) -> Results:
    """Runs every system in turn, again and again, so that a slow minute of the machine hits all of them. What fails has
    no result, and the others go on."""
    results: Results = {}
    machine = {"cores": os.cpu_count(), "machine": platform.platform(), "rounds": options.rounds}
    images = "mnist" if options.mnist else "made up"
    with (options.out / "results.jsonl").open("a") as lines:
        for cell in options.cells:
            for repeat in range(1, options.repeats + 1):
                for system in select_systems(cell, options.systems):
                    name = f"{cell.name:14} {TITLES[system]:38}"
                    try:
                        found = measure(options, cell, system, repeat)
                    except children.Failed as failure:
                        say(f"{name} {failure}")
                        continue
                    say(f"{name} {found['round_s']:8.4f} s  accuracy {found['accuracy']:.3f}")
                    line = {"cell": cell.name, "system": system, "repeat": repeat, **found, **machine, "images": images}
                    print(json.dumps(line), file=lines, flush=True)
                    results.setdefault((cell.name, system), []).append(found)
    return results


def check_sizes(cells: list[Cell], results: Results) -> None:
    """Refuses to compare different models."""
    for cell in cells:
        found = {run["parameters"] for (name, _), runs in results.items() if name == cell.name for run in runs} - {None}
        if len(found) > 1:
            raise children.Failed(f"{cell.name}: the systems train models of different sizes, {sorted(found)}")


def report(cells: list[Cell], systems: list[str], results: Results) -> Iterator[str]:
    """The lines of two tables in Markdown: seconds of a round with ratios to ours, and accuracies."""

    def median(cell: Cell, system: str, figure: str) -> float | None:
        runs = results.get((cell.name, system))
        return statistics.median(run[figure] for run in runs) if runs else None

    def seconds(cell: Cell, system: str) -> str:
        took, own = median(cell, system, "round_s"), median(cell, OURS, "round_s")
        if took is None:
            return "failed" if select_systems(cell, [system]) else "-"
        return f"{took:.3f} s" + (f" ({took / own:.1f} times)" if own and system != OURS else "")

    def accuracy(cell: Cell, system: str) -> str:
        reached = median(cell, system, "accuracy")
        return "-" if reached is None else f"{reached:.3f}"

    for title, figure in (("a round", seconds), ("accuracy after the last", accuracy)):
        yield f"| {title} | {' | '.join(TITLES[system] for system in systems)} |"
        yield "|---" * (1 + len(systems)) + "|"
        for cell in cells:
            name = f"{cell.model}, {cell.cohort} of {cell.agencies:,}" + ", private" * cell.is_private
            yield f"| {name} | {' | '.join(figure(cell, system) for system in systems)} |"
        yield ""


def say(line: str) -> None:
    """Tells how far it is."""
    print(line, file=sys.stderr, flush=True)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument

    def folder(text: str) -> Path:
        return Path(text).resolve()

    add("programs", type=folder, help="folder with simulate")
    add("--peers", type=folder, nargs="?", const=OUT / "peers", help="the others, too; installs them (there), once")
    add("--mnist", type=folder, help=f"folder with {tables.IMAGES} and {tables.LABELS}; without it images are made up")
    add("--cells", choices=CELLS, nargs="+", default=list(CELLS), metavar="CELL", help=", ".join(CELLS))
    add("--systems", choices=TITLES, nargs="+", metavar="SYSTEM", help=f"only these of {', '.join(TITLES)}")
    add("--rounds", type=int, default=20, help="of a run; the first does not count")
    add("--repeats", type=int, default=3, help="runs of each system, in turn")
    add("--out", type=folder, default=OUT, help="for results.jsonl, tables and logs (target/bench/simulations)")
    options = parser.parse_args()
    options.systems = options.systems or ([OURS, *peers.SYSTEMS] if options.peers else [OURS])
    options.cells = [CELLS[name] for name in options.cells]
    if not os.access(options.programs / "simulate", os.X_OK):
        parser.error(f"{options.programs} has no program simulate")
    if not options.peers and not {*options.systems} <= {OURS, SERVER_STEP}:
        parser.error(f"other systems than {OURS} and {SERVER_STEP} need --peers")
    if options.rounds < 2 or options.repeats < 1:
        parser.error("at least two rounds and one run")
    return options


def main() -> None:
    options = arguments()
    # What was started ends then, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM"))
    try:
        options.out.mkdir(parents=True, exist_ok=True)
        if options.peers:
            peers.prepare(options.peers)
        prepare(options)
        results = measure_all(options)
        check_sizes(options.cells, results)
    except (children.Failed, tables.Unusable) as failure:
        sys.exit(f"error: {failure}")
    print(*report(options.cells, options.systems, results), sep="\n")
    say(f"every run is in {options.out / 'results.jsonl'}")
    pairs = sum(len(select_systems(cell, options.systems)) for cell in options.cells)
    if sum(map(len, results.values())) < pairs * options.repeats:
        sys.exit("error: some runs failed, see above")


if __name__ == "__main__":
    main()
