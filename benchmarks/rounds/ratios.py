"""Compares our processor time with an earlier release's, on the same jobs and tables, and prints a table in Markdown.

    PYTHONPATH=benchmarks python benchmarks/rounds/ratios.py EARLIER_PROGRAMS PROGRAMS [--only rounds fit] [--repeats 2]

Each folder has `tributary`, its aliases and `tributary-trainer`. Our Python package is that of this clone, and the earlier one
comes from the commit that its programs name. If a measurement fails, the others continue, and the exit code is 1.
It needs Linux, Python 3.11 with NumPy and PyTorch, and a temporary folder on a disk.
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from questions import Failure, say

from rounds import comparisons
from rounds.comparisons import Comparison, Release, Row, run

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = "python/src"

MEASUREMENTS: dict[str, Callable[[Comparison], Iterator[Row]]] = {
    "rounds": comparisons.compare_rounds,
    "cnn": comparisons.compare_cnn,
    "simulation": comparisons.compare_simulations,
    "persons": comparisons.compare_persons,
    "fit": comparisons.compare_fits,
}

HEADER = "| work | earlier release | ours | ratio | target | met |\n|---|---|---|---|---|---|"


def extract_package(programs: Path, folder: Path) -> Path:
    """Returns the Python package of the commit from which the programs were built."""
    version = run([programs / "tributary", "--version"], {})
    commit = re.search(r"commit ([0-9a-f]{7,})", version)
    if commit is None:
        raise Failure(f"{version.strip()} names no commit: give its Python package with --earlier-package")
    archive = folder / "package.tar"
    run(["git", "-C", ROOT, "archive", "--output", archive, commit[1], PACKAGE], {})
    run(["tar", "-xf", archive, "-C", folder], {})
    return folder / PACKAGE


def print_table(options: argparse.Namespace, folder: Path) -> list[str]:
    """Returns the names of the measurements that have failed."""
    earlier = Release(options.earlier, options.earlier_package or extract_package(options.earlier, folder))
    ours, failed = Release(options.programs, ROOT / PACKAGE), []
    print(HEADER, flush=True)
    for name in dict.fromkeys(options.only):
        say(f"{name}:")
        start = time.monotonic()
        (folder / name).mkdir()
        try:
            for row in MEASUREMENTS[name](Comparison(earlier, ours, options.repeats, options.scale, folder / name)):
                met = "yes" if row.is_comparable and row.ratio <= row.target else "no"
                print(f"| {row.subject} | {row.earlier} | {row.ours} | {row.ratio:.2f} | {row.target} | {met} |", flush=True)
        except Failure as failure:
            say(f"error: {failure}")
            failed.append(name)
        say(f"{name}: {time.monotonic() - start:.0f} s")
    return failed


def parse_options() -> argparse.Namespace:
    def resolve_programs(text: str) -> Path:
        for name in ("tributary", "simulate", "aggregator", "agency-node"):
            if not os.access(Path(text, name), os.X_OK):
                raise argparse.ArgumentTypeError(f"{text} has no program {name}")
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("earlier", type=resolve_programs, help="the folder with the earlier release's programs")
    add("programs", type=resolve_programs, help="the folder with ours")
    add("--earlier-package", type=lambda text: Path(text).resolve(), help="the folder that contains its package `tributary`")
    add("--only", nargs="+", choices=MEASUREMENTS, default=list(MEASUREMENTS), help="these measurements, in this order")
    add("--repeats", type=int, default=2, help="the runs of each release (default: 2)")
    add("--scale", type=float, default=1.0, help="the share of the full sizes (default: 1)")
    options = parser.parse_args()
    if options.repeats < 1 or not 0 < options.scale <= 1:
        parser.error("--repeats must be at least 1, and --scale above 0 and at most 1")
    if options.earlier_package and not (options.earlier_package / "tributary").is_dir():
        parser.error(f"{options.earlier_package} has no package tributary")
    return options


def main() -> None:
    options = parse_options()
    # An orderly exit also ends the daemons.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    try:
        with tempfile.TemporaryDirectory(prefix="tributary-ratios-") as folder:
            failed = print_table(options, Path(folder))
    except Failure as failure:
        sys.exit(f"error: {failure}")
    if failed:
        sys.exit(f"error: these measurements failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
