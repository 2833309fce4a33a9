"""A real federation, reached through its aggregator."""

from __future__ import annotations

import difflib
import os
import re
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from .. import _settings, _toml
from .._messages import warn
from .._scenario import AnyPath, temporary_folder
from . import _command
from ._catalogue import Entry
from ._command import FederationError, Output
from ._tables import answer_frame
from .base import RESULTS, Federation, absolute
from .jobs import Job
from .results import Plan
from .studies import Status, Study
from .trained import TrainedModel

IDENTITY_VARIABLE = "TRIBUTARY_IDENTITY"
#: The aggregator reserves job names of this form for queries and analyses.
QUESTION_NAME = re.compile(r"query-[0-9a-f]{12}")


def connect(
    identity: AnyPath | None = None,
    *,
    aggregator: str | None = None,
    token_file: AnyPath | None = None,
    study: Study | str | None = None,
    project: str | None = None,
    progress: bool = True,
) -> RemoteFederation:
    """Opens a real federation, and checks that its aggregator accepts the identity.

    Args:
        identity: The folder that ``tributary connect`` has created. The default is the value of the environment
            variable ``TRIBUTARY_IDENTITY``.
        aggregator: With ``token_file``, the aggregator's address: the identity is created if its folder does not exist.
        token_file: The file with the one-time token from the central team.
        study: The default study for calls on the returned federation.
        project: The default project for calls on the returned federation.
        progress: Whether progress bars and the commands' notes are shown.

    Raises:
        FederationError: If the identity is missing or refused, or the aggregator cannot be reached.
    """
    identity = os.environ.get(IDENTITY_VARIABLE) if identity is None else identity
    if not identity:
        raise FederationError(
            f"give identity=FOLDER or set {IDENTITY_VARIABLE}: `tributary connect` creates that folder. "
            "For files on this machine, use tributary.local(FOLDER)"
        )
    if (aggregator is None) != (token_file is None):
        raise TypeError(
            "aggregator and token_file create an identity together: give both or neither"
        )
    federation = RemoteFederation(absolute(identity), progress)
    if token_file is not None and not any(federation.identity.glob("*")):
        # The output is printed so that the user can compare the fingerprint in it with the central team's.
        created = federation._run(
            "connect", {"aggregator": aggregator, "token_file": absolute(token_file)}
        )
        print(created.text, end="")
    federation._run("job list", {"limit": 1, "json": True})
    return federation.using(study, project=project)


class RemoteFederation(Federation):
    """The agencies behind one aggregator. Calls spend their privacy budgets."""

    def __init__(self, identity: Path, progress: bool = True) -> None:
        super().__init__(progress)
        #: The folder with the user's private key and client certificate.
        self.identity = identity

    def __repr__(self) -> str:
        scope = "".join(f", {name} {value}" for name, value in self._scope.items())
        return f"<federation of the identity {self.identity}{scope}>"

    def job(self, id: str) -> RemoteJob:
        return RemoteJob(self, self._job_status(id)["id"])

    def study(self, hash: str) -> Study:
        status = self._study_status(hash)
        close = partial(self._run, "study close", {}, [status["hash"]])
        return Study(
            status, partial(self._study_status, status["hash"]), close, self.progress
        )

    def models(self) -> list[dict[str, Any]]:
        """The released models, oldest first, each with its ``model`` (``NAME@VERSION``), ``date``, ``quality`` and ``state``.

        ``federation.job("NAME@2").model()`` downloads one of them.
        """
        releases: list[dict[str, Any]] = self._run("model list", {"json": True}).json()
        return releases

    def promote(self, model: str) -> None:
        """Makes the release ``NAME@VERSION`` the one that ``NAME@current`` names at every agency. Only an operator may do this.

        After a promotion, newer versions of that name do not become current until they are promoted too. To roll back,
        promote an earlier version.
        """
        self._run("model promote", {}, [model])

    def recall(self, model: str, *, reason: str) -> None:
        """Recalls the release ``NAME@VERSION`` and all that builds on it, and notifies the holders. Only an operator may do this.

        Exported copies cannot be taken back, and a recall cannot be undone.
        """
        self._run("model recall", {"reason": reason}, [model])

    def _run(
        self,
        command: str,
        options: Mapping[str, Any],
        arguments: Sequence[Any] = (),
        comeback: str | None = None,
    ) -> Output:
        return _command.run(
            command,
            self._located(options),
            arguments,
            echo=self.progress,
            comeback=comeback,
        )

    def _located(self, options: Mapping[str, Any]) -> dict[str, Any]:
        return {**options, "identity": self.identity}

    def _send(
        self, command: str, text: str, options: Mapping[str, Any], comeback: str
    ) -> str:
        """Submits a TOML text, and returns the identifier of the new job or the hash of the new study."""
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            file = Path(folder, "request.toml")
            file.write_text(text, encoding="utf-8")
            try:
                return self._run(command, options, [file], comeback).last_line()
            except FederationError as error:
                # The temporary file's path means nothing to the caller, so it is removed from the message.
                message = (
                    str(error)
                    .replace(f"job file {file}: ", "")
                    .replace(f"job {file}: ", "")
                    .replace(f"{file}: ", "")
                )
                raise FederationError(message, error.code, error_code=error.error_code) from None

    def _datasets(self, words: str) -> list[Entry]:
        entries: list[Entry] = self._run(
            "catalogue search", {"json": True}, words.split()
        ).json()
        return entries

    def _entries(self, table: str) -> list[Entry]:
        for words in (table, ""):
            found = self._datasets(words)
            if entries := [
                entry
                for entry in found
                if entry["dataset"].casefold() == table.casefold()
            ]:
                return entries
        nearest = difflib.get_close_matches(
            table, [entry["dataset"] for entry in found], 1
        )
        suggestion = f" Did you mean {nearest[0]!r}?" if nearest else ""
        raise FederationError(
            f"no agency offers a dataset {table!r}.{suggestion} catalogue() lists all datasets",
            error_code="unknown_dataset",
        )

    def _fit(
        self,
        table: str,
        options: dict[str, Any],
        settings: Mapping[str, Any],
        plan: bool,
    ) -> Job | Plan:
        submission = {
            "study": options.get("study"),
            "from_job": options.pop("from_job", None),
        }
        # A node finds by itself which of a network's targets it lacks.
        options.pop("optional", None)
        # Real agencies draw their own noise, so a seed decides only the model's initial values.
        seed = _settings.for_seed(options.pop("seed", None)).get("seed")
        settings = settings if seed is None else {"training.seed": seed, **settings}
        drafted = self._run("job new", {**options, **_settings.as_options(settings)}, [table])
        _settings.check_rank(drafted.last("draft"), settings)
        text = drafted.text
        if plan:
            return self._training_plan(table, text)
        submission["project"] = options.get("project")
        return RemoteJob(
            self, self._send("job submit", text, submission, "federation.job({!r})")
        )

    def _earlier_model(self, job: str) -> str:
        return job

    def _job_status(self, id: str) -> dict[str, Any]:
        return _with_kind(self._run("job status", {"json": True}, [id]).json())

    def _jobs(self, filters: Mapping[str, str | None]) -> list[Status]:
        return [
            _with_kind(status)
            for status in self._run("job list", {**filters, "json": True}).json()
        ]

    def _request_study(self, study: Mapping[str, Any]) -> Study:
        fields = dict(study)
        options = {"project": fields.pop("project")}
        return self.study(
            self._send(
                "study request", _toml.dumps(fields), options, "federation.study({!r})"
            )
        )

    def _study_status(self, hash: str) -> Status:
        status: Status = self._run("study status", {"json": True}, [hash]).json()
        return status

    def _studies(self) -> list[Status]:
        studies: list[Status] = self._run("study list", {"json": True}).json()
        return studies

    def _projects(self) -> list[Status]:
        projects: list[Status] = self._run("project list", {"json": True}).json()
        return projects


class RemoteJob(Job):
    """A job at an aggregator."""

    def __init__(self, federation: RemoteFederation, id: str) -> None:
        super().__init__(id, federation.progress)
        self._federation = federation

    def status(self) -> dict[str, Any]:
        return self._federation._job_status(self.id)

    def cancel(self) -> None:
        self._federation._run("job cancel", {}, [self.id])

    def hold(self) -> None:
        """Pauses the job after its running attempt, until :meth:`resume`. The job keeps its approvals."""
        self._federation._run("job hold", {}, [self.id])

    def resume(self, *, accept_fewer_records: bool = False) -> None:
        """Lets a held job go on, such as after :meth:`hold`.

        Args:
            accept_fewer_records: Go on without the agencies in ``status()["missing_weight"]``, or although the count of
                usable records has dropped sharply.
        """
        self._federation._run("job resume", {"accept_fewer_records": accept_fewer_records}, [self.id])

    def continue_(self, *, without: str | Sequence[str] = (), study: str | None = None) -> RemoteJob:
        """Submits the rest of a training job that has failed or was cancelled, and returns the new job.

        The new job starts from the last certified state, asks every agency again, and completes the plan.

        Args:
            without: Agencies to leave out, for example because they will not return.
            study: The hash of a study that replaces the job's own, or a prefix of it.
        """
        agencies = [without] if isinstance(without, str) else list(without)
        submitted = self._federation._run("job continue", {"without": agencies, "study": study}, [self.id])
        return RemoteJob(self._federation, submitted.last_line())

    def model(self) -> TrainedModel:
        """Returns the newest certified model of a training job that has ended, even if it failed or was cancelled."""
        folder = temporary_folder()
        try:
            self._federation._run(
                "model export", {"out": folder / "model.safetensors"}, [self.id]
            )
            return TrainedModel(self.id, folder, self._program)
        except BaseException:
            shutil.rmtree(folder, ignore_errors=True)
            raise

    def _result(self, status: Mapping[str, Any], show_withheld: bool) -> Any:
        if status["kind"] == "fit":
            model = self.model()
            found = [*model.row_warnings, *model.mean_warnings, *status.get("row_warnings", [])]
            warn(dict.fromkeys(found))
            return model
        federation = self._federation
        # `query --job` also prints the results of analyses, in a different JSON format for each type of analysis.
        data = federation._run("query", {"job": self.id, "format": "report", "show_withheld": show_withheld}).json()
        analysis = data.get("analysis")
        if analysis is None:
            return answer_frame(data)
        if analysis not in RESULTS:
            raise FederationError(
                f"this package does not support the analysis {analysis!r}: upgrade tributary-federated", job=self.id
            )
        return RESULTS[analysis](data)


def _with_kind(status: Mapping[str, Any]) -> dict[str, Any]:
    """A job's status with its ``kind``: ``"query"`` for SQL queries and analyses, and ``"fit"`` for training."""
    is_question = QUESTION_NAME.fullmatch(status["name"])
    return {**status, "kind": "query" if is_question else "fit"}
