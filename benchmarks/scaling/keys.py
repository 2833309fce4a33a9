"""Measures what it costs to count each record once and to keep it in its first period."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from questions import Failure

from . import inputs
from .federation import Agencies, Source
from .table import MIN_RECORDS, Row, Settings
from .usage import PeakMemory, read_processor_seconds

# One record in this many has a second version.
RECORDS_PER_REPEAT = 100

# The time for which a node must use less than a tenth of a core to count as idle.
IDLE_SECONDS = 3


def write_stays(path: Path, site: str, count: int) -> None:
    with path.open("w") as file:
        file.write("stay,entered,changed,label\n")
        for version, step in [(1, 1), (2, RECORDS_PER_REPEAT)]:
            file.writelines(
                f"{site}-{stay},{2024 + stay % 2}-{1 + stay % 12:02}-15,{version},{inputs.CLASSES[stay % 3]}\n"
                for stay in range(0, count, step)
            )


STAYS = Source("notes.csv", f'key = "stay"\n{inputs.LABEL_CODEBOOK}', write_stays, "--repeats separate")


def measure_keys(settings: Settings) -> Iterator[Row]:
    for size in [1_000_000, 10_000_000]:
        count, folder = settings.shrink(size), settings.folder / str(size)
        folder.mkdir()
        with Agencies(settings.programs, folder, settings.timeout) as agencies:
            agencies.install(STAYS, [count, MIN_RECORDS, MIN_RECORDS])
            agencies.run_at(agencies.largest, f"dataset declare notes --declared-records {2 * count}")
            yield Row(f"{count:,} records without a confirmed key", measure_node(agencies, readings=1))
            # The nodes approve a query automatically only if all of them read the same periods.
            for name in agencies.names:
                agencies.run_at(name, "dataset key notes --confirm --repeats versions --order changed")
                agencies.run_at(name, "dataset period notes --date entered --confirm --open 2024,2025")
            result = measure_node(agencies, readings=2)
            stored = sum(file.stat().st_size for file in (folder / agencies.largest).glob("node.db*"))
            yield Row("the same with versions and periods", f"{result}; database {stored / 1e6:.0f} MB")


def is_idle(process: int) -> bool:
    used = read_processor_seconds(process)
    time.sleep(IDLE_SECONDS)
    return read_processor_seconds(process) - used < 0.1 * IDLE_SECONDS


def measure_node(agencies: Agencies, readings: int) -> str:
    """Times the check of the stopped node, and then its queries. The first query stores the list of first periods."""
    command = [str(agencies.programs / "tributary"), "node", "dataset", "check", "notes", "--data-dir", agencies.largest]
    start = time.monotonic()
    process = subprocess.Popen(command, cwd=agencies.folder, stdout=subprocess.DEVNULL)
    with PeakMemory(process.pid) as peak:
        if process.wait():
            raise Failure("the check has failed")
    check = f"check {time.monotonic() - start:.1f} s and {peak.megabytes:.0f} MB"
    for name in agencies.names:
        agencies.start_node(name)
    agencies.run_aggregator("doctor --data-dir aggregator --wait")
    # A node examines its datasets when it starts, which would count towards the first query.
    agencies.wait("the node is idle", lambda: is_idle(agencies.process), agencies.timeout)
    seconds = []
    with PeakMemory(agencies.process) as peak:
        for _ in range(readings):
            used = read_processor_seconds(agencies.process)
            agencies.run(f"query --again --epsilon 0.01 --timeout {agencies.timeout:.0f}s", "SELECT COUNT(*) FROM notes")
            seconds.append(f"{read_processor_seconds(agencies.process) - used:.1f}")
    for name in agencies.names:
        agencies.kill(name)
    return f"{check}; query {', then '.join(seconds)} processor seconds and {peak.megabytes:.0f} MB"
