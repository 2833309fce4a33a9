"""Measures real nodes with millions of records, as `node setup` leaves them, and prints a table in Markdown.

    python benchmarks/scale.py PROGRAMS [--only classifier files] [--scale 0.01] [--against OLD_PROGRAMS]

Each row is printed as soon as it is measured. If a measurement fails, the others continue, and the exit code is 1.
It needs Linux, Python 3.11, a model hub, and 10 GB in the temporary folder, which must be on a disk.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

from questions import say
from scaling import files, jobs, keys, memory, simulated
from scaling.table import Row, Settings

# A measurement that yields `None` is continued after all others.
MEASUREMENTS: dict[str, Callable[[Settings], Iterator[Row | None]]] = {
    "files": files.measure_files,
    "classifier": jobs.measure_classifier,
    "encodings": jobs.measure_encodings,
    "language": jobs.measure_language,
    "pictures": memory.measure_pictures,
    "keys": keys.measure_keys,
    "passes": simulated.measure_passes,
    "speed": simulated.measure_speed,
    "texts": memory.measure_texts,
}


def measure(name: str, options: argparse.Namespace) -> Generator[Row | None, None, None]:
    """Runs a measurement in a folder of its own."""
    folder = Path(tempfile.mkdtemp(prefix=f"tributary-scale-{name}-"))
    say(f"{name}: in {folder}")
    try:
        yield from MEASUREMENTS[name](Settings(options.programs, options.against, options.scale, options.timeout, folder))
    finally:
        if not options.keep:
            shutil.rmtree(folder)


def print_table(options: argparse.Namespace) -> list[str]:
    """Returns the names of the measurements that have failed."""
    failed = []
    print("| measurement | result |\n|---|---|", flush=True)
    with ExitStack() as stack:
        queue = [(name, stack.enter_context(closing(measure(name, options)))) for name in options.only]
        while queue:
            name, rows = queue.pop(0)
            start = time.monotonic()
            try:
                for row in rows:
                    if row is None:
                        queue.append((name, rows))
                        break
                    print(f"| {row.subject} | {row.result} |", flush=True)
            except Exception:  # noqa: BLE001 - no failure may cost the other measurements.
                traceback.print_exc()
                print(f"| {name} | failed |", flush=True)
                failed.append(name)
            say(f"{name}: {time.monotonic() - start:.0f} s")
    return failed


def parse_options() -> argparse.Namespace:
    def resolve_programs(text: str) -> Path:
        if not os.access(Path(text, "tributary"), os.X_OK):
            raise argparse.ArgumentTypeError(f"{text} has no program tributary")
        return Path(text).resolve()

    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("programs", type=resolve_programs, help="the folder with tributary and the other programs")
    add("--only", nargs="+", choices=MEASUREMENTS, default=list(MEASUREMENTS), help="these measurements, in this order")
    add("--scale", type=float, default=1.0, help="the share of the full sizes (default: 1)")
    add("--against", type=resolve_programs, help="the programs of another release, for the measurement `speed`")
    add("--timeout", type=float, default=3600, help="the seconds to wait for one step of a daemon (default: 3600)")
    add("--keep", action="store_true", help="keep the folders with the data and the logs")
    options = parser.parse_args()
    if not 0 < options.scale <= 1:
        parser.error("--scale must be above 0 and at most 1")
    return options


def main() -> None:
    # An orderly exit also ends the daemons.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    if failed := print_table(parse_options()):
        sys.exit(f"error: these measurements failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
