"""Studies and projects. An agency approves a study once for all of the study's jobs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from datetime import datetime, timezone
from typing import TYPE_CHECKING, Any

from .._progress import display
from ._command import FederationError
from ._tables import DAY, TEXT, TIMESTAMP, frame
from ._waiting import poll

if TYPE_CHECKING:
    import pandas

Status = Mapping[str, Any]

#: An agency with one of these standings may still approve.
UNDECIDED = ("away", "unanswered", "waits")
STUDY_COLUMNS = {
    "hash": TEXT,
    "title": TEXT,
    "dataset": TEXT,
    "epsilon": "float64",
    "until": DAY,
    "approved": "int64",
    "agencies": "int64",
    "is_over": "bool",
    "submitter": TEXT,
    "project": TEXT,
}
PROJECT_COLUMNS = {
    "name": TEXT,
    "title": TEXT,
    "datasets": "object",
    "members": "object",
    "epsilon": "float64",
    "until": DAY,
    "is_member": "bool",
    "is_over": "bool",
}


class Study:
    """A data access request. Pass it to ``federation.using``, or to a single call as ``study=``."""

    def __init__(
        self,
        status: Status,
        fetch: Callable[[], Status],
        close: Callable[[], object],
        progress: bool,
    ) -> None:
        #: The hash by which jobs and commands identify the study.
        self.hash: str = status["hash"]
        #: The study's title.
        self.title: str = status["study"]["title"]
        self._fetch, self._close, self._progress = fetch, close, progress

    def __repr__(self) -> str:
        return f"<study {self.hash[:8]}: {self.title}>"

    def status(self) -> pandas.DataFrame:
        """Each agency's decision (``standing``), the expiry of its approval, and its data steward's message."""
        rows = [
            {**agency, "until": _timestamp(agency.get("until"))}
            for agency in self._fetch()["agencies"]
        ]
        return frame(
            rows,
            {"agency": TEXT, "standing": TEXT, "until": TIMESTAMP, "message": TEXT},
        )

    def wait(
        self, timeout: float | None = None, *, at_least: int | None = None
    ) -> Study:
        """Waits until every agency has decided or, with ``at_least``, until that many have approved.

        Returns the study.

        Raises:
            FederationError: If the study has ended, or can no longer reach ``at_least`` approvals (by default, one).
            TimeoutError: After ``timeout`` seconds.
        """
        shown = display(self._progress)
        try:
            for status in poll(
                self._fetch,
                timeout,
                f"agencies have yet to decide about study {self.hash[:8]}",
            ):
                approved, undecided = (
                    len(_agencies(status, ["approved"])),
                    _agencies(status, UNDECIDED),
                )
                shown.done, shown.of = approved, len(status["agencies"])
                shown.text = (
                    f"waiting for {', '.join(undecided)}" if undecided else "approved"
                )
                shown.draw()
                if status["is_over"]:
                    raise FederationError(
                        f"study {self.hash[:8]} has ended: request another one"
                    )
                if approved + len(undecided) < (at_least or 1):
                    standings = (
                        ", ".join(map(_standing, status["agencies"]))
                        or "no agency has its dataset"
                    )
                    raise FederationError(
                        f"too few agencies can approve study {self.hash[:8]}: {standings}",
                        error_code="refused",
                    )
                if not undecided or (at_least is not None and approved >= at_least):
                    break
        finally:
            shown.close()
        return self

    def close(self) -> None:
        """Closes the study, so that no new job can name it. Running jobs continue."""
        self._close()


def studies_frame(statuses: Iterable[Status]) -> pandas.DataFrame:
    """One row for each study, with the number of agencies that it concerns and of those that have approved it."""
    rows = (
        {
            **status["study"],
            **status,
            "approved": len(_agencies(status, ["approved"])),
            "agencies": len(status["agencies"]),
        }
        for status in statuses
    )
    return frame(rows, STUDY_COLUMNS)


def projects_frame(statuses: Iterable[Status]) -> pandas.DataFrame:
    """One row for each project."""
    return frame(
        ({**status["project"], **status} for status in statuses), PROJECT_COLUMNS
    )


def _agencies(status: Status, standings: Iterable[str]) -> list[str]:
    return [
        agency["agency"]
        for agency in status["agencies"]
        if agency["standing"] in standings
    ]


def _standing(agency: Status) -> str:
    message = f" ({agency['message']})" if agency.get("message") else ""
    return f"{agency['agency']}: {agency['standing']}{message}"


def _timestamp(seconds: int | None) -> str | None:
    return (
        None
        if seconds is None
        else datetime.fromtimestamp(seconds, timezone.utc).isoformat()
    )
