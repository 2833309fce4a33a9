"""Local files with the methods of a federation, for preparing an analysis."""

from __future__ import annotations

import hashlib
import os
import re
import secrets
import shutil
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any

from .. import _settings, _training
from .._scenario import AnyPath, temporary_folder
from . import _command
from ._catalogue import Entry
from ._command import FederationError
from ._local_jobs import RECORD, RESULTS, TABLE, LocalJob
from .base import Federation, absolute
from .jobs import FINAL_STATES, Job
from .results import Plan
from .studies import Status, Study

#: Options that only real agencies need. They are dropped, so that a script for real agencies also runs locally.
REMOTE_OPTIONS = ("study", "project", "again", "evaluate")


def local(
    folder: AnyPath,
    *,
    jobs: AnyPath | None = None,
    progress: bool = True,
    **formats: Any,
) -> LocalFederation:
    """Opens ``folder/AGENCY/TABLE.csv`` (or another format) as a simulated federation, which spends no budget.

    Bounds and category values come from the files, so the noise gives no privacy: results are as confidential as the
    tables.

    Args:
        folder: The folder with a subfolder for each agency, or the result of ``synthesize``.
        jobs: The folder in which training jobs are kept. The default is below ``~/.cache/tributary/jobs``.
        progress: Whether progress bars and the commands' notes are shown.
        formats: File format options of ``tributary query --data``, such as ``missing``, ``decimal`` or ``encoding``.
    """
    path = absolute(folder)
    if not path.is_dir():
        raise FederationError(
            f"{path} is not a folder: local() needs one with a subfolder for each agency, as in AGENCY/TABLE.csv"
        )
    if jobs is None:
        cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
        jobs = (
            cache
            / "tributary"
            / "jobs"
            / hashlib.sha256(os.fsencode(path.resolve())).hexdigest()[:16]
        )
    return LocalFederation(path, absolute(jobs), formats, progress)


class LocalFederation(Federation):
    """Simulated agencies whose tables are files on this machine. They approve every study, and have no projects."""

    def __init__(
        self,
        folder: Path,
        jobs_folder: Path,
        formats: Mapping[str, Any],
        progress: bool = True,
    ) -> None:
        super().__init__(progress)
        #: The folder with a subfolder for each agency.
        self.folder = folder
        #: The folder with a subfolder for each training job.
        self.jobs_folder = jobs_folder
        self._formats = dict(formats)
        self._requested: dict[str, dict[str, Any]] = {}

    def __repr__(self) -> str:
        return f"<simulated federation of the files in {self.folder}>"

    def job(self, id: str) -> LocalJob:
        for job in self._all_jobs():
            if job.id == id:
                return job
        raise FederationError(
            f"there is no job {id!r} in {self.jobs_folder}: jobs() lists the training jobs of these files",
            error_code="unknown_job",
        )

    def study(self, hash: str) -> Study:
        for status in self._requested.values():
            if hash and status["hash"].startswith(hash):
                return Study(
                    status,
                    status.copy,
                    partial(status.update, is_over=True),
                    self.progress,
                )
        raise FederationError(
            f"there is no study {hash!r}: local files need no study, and local studies are lost when Python exits",
            error_code="not_found",
        )

    def _located(self, options: Mapping[str, Any]) -> dict[str, Any]:
        options = _without_remote(options)
        folder = self._chosen_folder(
            options.pop("agencies", None), options.pop("without", None)
        )
        if "model" in options:
            options["model"] = [self._model_folder(name) for name in options["model"]]
        return {**self._formats, **options, "data": folder}

    def _earlier_model(self, job: str) -> str:
        return self._model_folder(job)

    def _model_folder(self, name: str) -> str:
        """The results folder of the job with this identifier; any other name is unchanged."""
        folder = self.jobs_folder / name / RESULTS
        return str(folder) if os.sep not in name and folder.is_dir() else name

    def _chosen_folder(self, only: str | None, without: str | None) -> Path:
        """A folder with links to the subfolders of the chosen agencies, whose names are separated by commas."""
        if only is None and without is None:
            return self.folder
        known = {path.name for path in self.folder.iterdir() if path.is_dir()}
        wanted = {name.strip() for name in only.split(",")} if only else known
        unwanted = {name.strip() for name in without.split(",")} if without else set()
        if unknown := sorted((wanted | unwanted) - known):
            raise FederationError(
                f"{self.folder} has no agency {unknown[0]!r}, only {', '.join(sorted(known))}"
            )
        chosen = temporary_folder()
        for name in wanted - unwanted:
            (chosen / name).symlink_to(self.folder / name, target_is_directory=True)
        return chosen

    def _tables(self, *table: str, **options: Any) -> Any:
        return _command.run(
            "catalogue tables",
            self._located({**options, "json": True}),
            table,
            echo=self.progress,
        ).json()

    def _datasets(self, words: str) -> list[Entry]:
        def matches(table: Mapping[str, Any]) -> bool:
            text = " ".join(
                [table["agency"], table["dataset"], *table["columns"]]
            ).casefold()
            return all(word in text for word in words.casefold().split())

        return [_entry(table) for table in self._tables() if matches(table)]

    def _entries(self, table: str) -> list[Entry]:
        return [_entry(own) for own in self._tables(table)]

    def _fit(
        self,
        table: str,
        options: dict[str, Any],
        settings: Mapping[str, Any],
        plan: bool,
    ) -> Job | Plan:
        options = _without_remote(options)
        settings = {**_settings.for_seed(options.pop("seed", None)), **settings}
        self.jobs_folder.mkdir(parents=True, exist_ok=True)
        name = re.sub(r"[^a-z0-9]+", "-", table.lower()).strip("-")[:40] or "job"
        job = LocalJob(
            self.jobs_folder / f"{name}-{secrets.token_hex(4)}", self.progress
        )
        # The folder gets a copy of the records, and a model that is as confidential as those records.
        job.folder.mkdir(mode=0o700)
        try:
            if "network" in options:
                # The job outlives this process, and with it the temporary folder of its tensors.
                shutil.copytree(options["network"].parent, job.folder, dirs_exist_ok=True)
            draft = self._draft(table, job.folder, options, {"name": name, "dataset": name, **settings})
            if plan:
                return self._training_plan(
                    table, (job.folder / "job.toml").read_text(encoding="utf-8")
                )
            _command.run("check-config", {}, [job.folder / "scenario.toml"])
            purpose = f"Tunes {options['base']}" if "base" in options else f"Predicts {options.get('target')}"
            purpose = "Trains a custom network" if "network" in options else purpose
            is_language_model = "base" in options and not draft["is_classifier"]
            job.start(table, purpose, {"no_comparisons": is_language_model or "network" in options})
            return job
        finally:
            if not (job.folder / RECORD).exists():
                shutil.rmtree(job.folder, ignore_errors=True)

    def _draft(self, table: str, folder: Path, options: Mapping[str, Any], settings: Mapping[str, Any]) -> Mapping[str, Any]:
        """Writes a job and a scenario that keeps each row at its agency. Prints and returns what ``tributary new`` decided."""
        options = dict(options)
        choice = {name: options.pop(name, None) for name in ("agencies", "without")}
        optional = options.pop("optional", None) or _optional_targets(options)
        site = self._tables(table, pool=folder / TABLE, optional=optional, text=options.get("text"), **choice)["site"]
        drafted = _command.run("new", {**options, **_settings.as_options(settings), "site": site, "out": folder}, [folder / TABLE])
        _settings.check_rank(drafted.last("draft"), settings)
        _training.show_decisions([each for each in _training.read_decisions(folder) if self.progress or each["warning"]])
        return drafted.last("draft")

    def _all_jobs(self) -> list[LocalJob]:
        return [
            LocalJob(record.parent, self.progress)
            for record in self.jobs_folder.glob(f"*/{RECORD}")
        ]

    def _jobs(self, filters: Mapping[str, str | None]) -> list[Status]:
        def passes(status: Status) -> bool:
            states = (
                None,
                status["state"],
                None if status["state"] in FINAL_STATES else "open",
            )
            is_dataset = (filters["dataset"] or status["dataset"]).casefold() == status[
                "dataset"
            ].casefold()
            return (
                is_dataset
                and filters["state"] in states
                and filters["by"] in (None, status["submitter"])
            )

        statuses: list[Status] = [job.status() for job in self._all_jobs()]
        return sorted(
            filter(passes, statuses),
            key=lambda status: status["submitted_at"],
            reverse=True,
        )

    def _request_study(self, study: Mapping[str, Any]) -> Study:
        hash = secrets.token_hex(32)
        agencies = [
            {"agency": entry["agency"], "standing": "approved"}
            for entry in self._entries(study["dataset"])
        ]
        self._requested[hash] = {
            "hash": hash,
            "study": study,
            "submitter": "local",
            "is_over": False,
            "agencies": agencies,
        }
        return self.study(hash)

    def _studies(self) -> list[Status]:
        return list(reversed(self._requested.values()))

    def _projects(self) -> list[Status]:
        return []


def _optional_targets(options: Mapping[str, Any]) -> list[str]:
    """The columns that an agency may lack: each of several targets, and a list of codes."""
    given = options.get("target")
    targets = list(given) if isinstance(given, (list, tuple)) else [] if given is None else [str(given)]
    parts = [part.strip() for name in targets for part in name.split(",")]
    return [*targets, *parts] if len(parts) > 1 or options.get("multilabel") else []


def _without_remote(options: Mapping[str, Any]) -> dict[str, Any]:
    if "periods" in options:
        raise FederationError(f"local files are not divided into periods: remove periods={options['periods']!r} to use all rows")
    return {
        name: value for name, value in options.items() if name not in REMOTE_OPTIONS
    }


def _entry(table: Mapping[str, Any]) -> Entry:
    """A local table in the shape of an entry of the catalogue."""
    return {
        **table,
        "declared_records": table["records"],
        "card": {"columns": table["columns"]},
    }
