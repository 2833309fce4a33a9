"""Measures a node that holds a job on a large folder: its idle load, and its answers to queries during a refresh."""

from __future__ import annotations

import statistics
import time
from collections.abc import Iterator

from . import inputs
from .federation import Agencies, Source
from .table import MIN_RECORDS, UNFINISHED_JOB, Row, Settings
from .usage import read_processor_seconds

FOLDER = Source(
    "notes",
    inputs.TEXT_CODEBOOK,
    lambda path, site, count: inputs.write_files(path, inputs.generate_texts(site, count)),
)

# This exceeds the default of `folder_check_seconds`, so that the idle time includes an inspection of the folder.
IDLE_SECONDS = 610

IDLE_QUERIES = 5

# The share of a core above which a node counts as refreshing, and the time over which that is measured.
BUSY_SHARE = 0.1
BUSY_SECONDS = 0.5


def measure_files(settings: Settings) -> Iterator[Row | None]:
    """Yields `None` once the job is held, so that other measurements can use the idle time."""
    count = settings.shrink(500_000)
    with settings.create_agencies() as agencies:
        agencies.install(FOLDER, [count, MIN_RECORDS, MIN_RECORDS], inputs.write_encoder(settings.folder / "base"))
        agencies.start_nodes()
        job = agencies.submit(f"{UNFINISHED_JOB} --study {agencies.open_study()}")
        agencies.wait_for_round(job, 2)
        agencies.hold(job)
        start, used = time.monotonic(), read_processor_seconds(agencies.process)
        yield None
        time.sleep(max(0, start + settings.shrink(IDLE_SECONDS, least=3) - time.monotonic()))
        seconds = time.monotonic() - start
        share = (read_processor_seconds(agencies.process) - used) / seconds
        yield Row(f"a held job on {count:,} unchanged files", f"{100 * share:.1f} % of a core over {seconds:.0f} s")
        answers = [agencies.time_query() for _ in range(IDLE_QUERIES)]
        yield Row("a query on another table of that node", describe_answers(answers))
        changed = inputs.generate_texts(agencies.largest, count // 100)
        inputs.write_files(agencies.source_path(agencies.largest), ((f"{text} 0", label) for text, label in changed))
        yield Row("the same during a refresh of 1 % of the files", describe_answers(query_during_refresh(agencies)))


def query_during_refresh(agencies: Agencies) -> list[float]:
    """Times queries whenever the node is busy, until it has reloaded the folder. It may first be idle for minutes."""
    answers = []

    def is_reloaded() -> bool:
        used = read_processor_seconds(agencies.process)
        time.sleep(BUSY_SECONDS)
        if "was reloaded" in agencies.read_log(agencies.largest):
            return True
        if read_processor_seconds(agencies.process) - used > BUSY_SHARE * BUSY_SECONDS:
            answers.append(agencies.time_query())
        return False

    agencies.wait("the folder is reloaded", is_reloaded, agencies.timeout)
    return answers


def describe_answers(seconds: list[float]) -> str:
    if not seconds:
        return "not measured: the refresh ended before the first query"
    return f"median {statistics.median(seconds):.2f} s, at most {max(seconds):.2f} s ({len(seconds)} queries)"
