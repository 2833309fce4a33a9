"""What all measurements share: their settings, and the form of their results."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from .federation import Agencies

MIN_RECORDS = 100

# A job that is ended or held after its first rounds. They are cheap, and so many that it cannot finish before.
UNFINISHED_JOB = "--target label --epsilon 1 --set training.rounds=900 --set privacy.sampling_rate=0.002"


class Row(NamedTuple):
    subject: str
    result: str


@dataclass(frozen=True)
class Settings:
    """The command's options, and an empty folder for one measurement."""

    programs: Path
    against: Path | None
    scale: float
    timeout: float
    folder: Path

    def shrink(self, count: int, least: int = MIN_RECORDS) -> int:
        """Scales a full size, and rounds it to two significant digits, like a declared count."""
        return max(least, int(float(f"{count * self.scale:.2g}")))

    def create_agencies(self) -> Agencies:
        return Agencies(self.programs, self.folder, self.timeout)
