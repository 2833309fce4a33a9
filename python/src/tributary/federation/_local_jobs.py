"""Training on local files, as a background simulation that outlives the Python process.

Each job has a folder. The simulation inherits a lock on a file there, so any process can tell whether the job runs.
"""

from __future__ import annotations

import fcntl
import json
import os
import signal
import subprocess
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from .._messages import spell, warn
from .._program import Output, start
from .._progress import Display, without_progress
from ..run import print_summary
from ._command import FederationError
from .jobs import Job
from .trained import TrainedModel

RECORD, LOG, LOCK, PID, CANCELLED = "job.json", "log.txt", "lock", "pid", "cancelled"
#: The pooled copy of the agencies' tables, and the folder of the results.
TABLE, RESULTS = "table.csv", "results"
#: Seconds that ``cancel`` waits for the simulation to end.
CANCEL_SECONDS = 10.0


class LocalJob(Job):
    """A simulated training job."""

    def __init__(self, folder: Path, progress: bool) -> None:
        super().__init__(folder.name, progress)
        #: The folder with the job file, the scenario and, in ``results``, the report.
        self.folder = folder

    def start(self, dataset: str, purpose: str, options: Mapping[str, Any]) -> None:
        """Starts the simulation of the scenario in the job's folder, with these options of ``tributary run``."""
        options = {**options, "out": self.folder / RESULTS, "progress": "json"}
        with (
            (self.folder / LOCK).open("w") as lock,
            (self.folder / LOG).open("wb") as log,
        ):
            fcntl.flock(lock, fcntl.LOCK_EX)
            child = start(
                "run",
                options,
                [self.folder / "scenario.toml"],
                stdout=subprocess.DEVNULL,
                stderr=log,
                pass_fds=[lock.fileno()],
                start_new_session=True,
            )
        threading.Thread(target=child.wait, daemon=True).start()
        (self.folder / PID).write_text(str(child.pid))
        now = datetime.now(timezone.utc).isoformat(timespec="microseconds")
        # job.json is written last and atomically, because a folder counts as a job only once it has that file.
        pending = self.folder / f"{RECORD}.pending"
        pending.write_text(
            json.dumps(
                {
                    "dataset": dataset,
                    "purpose": purpose,
                    "submitted_at": now,
                }
            )
        )
        pending.replace(self.folder / RECORD)

    def status(self) -> dict[str, Any]:
        is_running = self._is_running()
        shown = without_progress(notes=False)
        output = self._read_log(shown)
        error = output.last("error")
        if is_running:
            state, reason = "training", ""
        elif (
            output.last("end")
            and not error
            and (self.folder / RESULTS / "summary.json").is_file()
        ):
            state, reason = "done", ""
        elif (self.folder / CANCELLED).exists():
            state, reason = "failed", "cancelled"
        else:
            state, reason = (
                "failed",
                spell(error) if error else "the simulation process was killed: start the job again",
            )
        if not is_running:
            (self.folder / TABLE).unlink(missing_ok=True)
        return {
            **json.loads((self.folder / RECORD).read_text()),
            "id": self.id,
            "kind": "fit",
            "submitter": "local",
            "state": state,
            "reason": reason,
            "round": shown.done,
            "rounds": shown.of or 0,
            "step": shown.status,
            "warnings": output.warnings,
            **({"error_code": "job_cancelled"} if state == "failed" and (self.folder / CANCELLED).exists() else {}),
        }

    def cancel(self) -> None:
        if not self._is_running():
            raise FederationError(f"job {self.id} has already ended", job=self.id)
        (self.folder / CANCELLED).touch()
        with suppress(ProcessLookupError):
            os.killpg(int((self.folder / PID).read_text()), signal.SIGKILL)
        deadline = time.monotonic() + CANCEL_SECONDS
        while self.state == "training" and time.monotonic() < deadline:
            time.sleep(0.02)

    def _result(self, status: Mapping[str, Any], show_withheld: bool) -> TrainedModel:
        warn(status["warnings"])
        output = self._read_log(without_progress(notes=False))
        if output.last("summary"):
            print_summary(output)
        return TrainedModel(self.id, self.folder / RESULTS, self._program)

    def _read_log(self, shown: Display) -> Output:
        output = Output()
        output.take((self.folder / LOG).read_text(encoding="utf-8", errors="replace").split("\n"), shown)
        return output

    def _is_running(self) -> bool:
        with (self.folder / LOCK).open() as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False
