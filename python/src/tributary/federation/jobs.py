"""Jobs that outlive the Python process that started them."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from .._networks import Program
from .._progress import Display, display
from ._command import FederationError, comeback_hint
from ._tables import TEXT, TIMESTAMP, frame
from ._waiting import poll

if TYPE_CHECKING:
    import pandas

JOB_COLUMNS = {
    "id": TEXT,
    "kind": TEXT,
    "dataset": TEXT,
    "state": TEXT,
    "round": "int64",
    "rounds": "int64",
    "submitted_at": TIMESTAMP,
    "submitter": TEXT,
    "project": TEXT,
    "purpose": TEXT,
    "reason": TEXT,
}
FINAL_STATES = ("done", "failed")


class Job(ABC):
    """A training job, query or analysis. ``federation.job(id)`` finds it again in another Python process."""

    def __init__(self, id: str, progress: bool) -> None:
        #: The job's identifier. For a job at an aggregator, the ``tributary job`` commands accept it too.
        self.id = id
        self._progress = progress
        #: The module that the job trains, if this process has started the job.
        self._program: Program | None = None

    def __repr__(self) -> str:
        return f"<job {self.id}>"

    @abstractmethod
    def status(self) -> dict[str, Any]:
        """The job's current status, with ``state``, ``kind``, ``round``, ``rounds`` and ``reason``.

        A job at an aggregator also has ``summary``, with the remaining time, what the job waits for and who must act.
        ``summary_text`` says the same in one line.
        """

    @abstractmethod
    def cancel(self) -> None:
        """Cancels a waiting or running job. The privacy budget that its rounds have spent stays charged."""

    @abstractmethod
    def _result(self, status: Mapping[str, Any], show_withheld: bool) -> Any:
        """Fetches the result of the job, which is done."""

    @property
    def state(self) -> str:
        """``"waiting"``, ``"training"``, ``"done"`` or ``"failed"``."""
        return str(self.status()["state"])

    def wait(
        self, timeout: float | None = None, *, progress: bool | None = None, show_withheld: bool = False
    ) -> Any:
        """Waits for the job, and returns its result: a ``TrainedModel``, a query's data frame or an analysis result.

        Neither Ctrl-C nor a timeout ends the job. ``show_withheld`` returns the result of a query or an analysis even if
        it may be wrong.

        Raises:
            FederationError: If the job fails or was cancelled, with the reason.
            TimeoutError: After ``timeout`` seconds.
        """
        return self._result(self._await_end(timeout, progress), show_withheld)

    def _await_end(self, timeout: float | None = None, progress: bool | None = None) -> Mapping[str, Any]:
        """Waits until the job is done, and returns its status."""
        shown: Display | None = None
        try:
            for status in poll(self.status, timeout, f"job {self.id} has not ended"):
                is_over = status["state"] in FINAL_STATES
                if shown is None and not is_over:
                    shown = display(self._progress if progress is None else progress)
                if shown is not None:
                    shown.done, shown.of, shown.text = (
                        status["round"],
                        status["rounds"] or None,
                        _activity(status),
                    )
                    shown.draw()
                if is_over:
                    break
        except KeyboardInterrupt:
            Display().say(comeback_hint(self.id))
            raise
        finally:
            if shown is not None:
                shown.close()
        if status["state"] != "done":
            raise FederationError(
                f"job {self.id} failed: {status['reason']}", job=self.id, error_code=status.get("error_code", "job_failed")
            )
        return status


def jobs_frame(statuses: Iterable[Mapping[str, Any]]) -> pandas.DataFrame:
    """One row for each job."""
    return frame(statuses, JOB_COLUMNS)


def _activity(status: Mapping[str, Any]) -> str:
    """What a job does or waits for, for the progress bar."""
    if status["state"] in FINAL_STATES:
        return str(status["state"])
    # A simulation has no summary.
    return str(status["reason"] or status.get("summary_text") or status.get("step") or status["state"])
