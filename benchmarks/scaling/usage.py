"""Reads the processor time and memory of a node and its trainers from /proc."""

from __future__ import annotations

import itertools
import os
import re
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Self

SAMPLE_SECONDS = 0.1


def read_processor_seconds(process: int) -> float:
    """Returns the user and system time of a process and its descendants, including those that have ended."""
    return add_seconds(list_family(process))


def read_trainer_seconds(process: int) -> float:
    """Returns the part of that time that belongs to the running descendants."""
    return add_seconds(itertools.islice(list_family(process), 1, None))


def add_seconds(folders: Iterator[Path]) -> float:
    ticks = 0
    for folder in folders:
        after_name = read_if_running(folder / "stat").rpartition(")")[2].split()
        ticks += sum(map(int, after_name[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


class PeakMemory:
    """Samples the resident memory of a process and its descendants, without the page cache."""

    def __init__(self, process: int) -> None:
        self.process, self.megabytes = process, 0.0
        self.stopped = threading.Event()
        self.thread = threading.Thread(target=self.sample)

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopped.set()
        self.thread.join()

    def sample(self) -> None:
        while not self.stopped.wait(SAMPLE_SECONDS):
            status = "".join(read_if_running(folder / "status") for folder in list_family(self.process))
            kibibytes = sum(map(int, re.findall(r"(?:RssAnon|RssShmem|VmSwap):\s+(\d+)", status)))
            self.megabytes = max(self.megabytes, kibibytes * 1024 / 1e6)


def list_family(process: int) -> Iterator[Path]:
    """Yields the folders of a process and its descendants."""
    folder = Path(f"/proc/{process}")
    yield folder
    for thread in folder.glob("task/*"):
        for child in read_if_running(thread / "children").split():
            yield from list_family(int(child))


def read_if_running(path: Path) -> str:
    try:
        return path.read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""
