"""The model of a finished training job."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from .._models.files import MODEL_FILE, SUMMARY_FILE, ModelFiles
from .._models.verbs import ModelVerbs
from .._networks import Program
from ..model import load_model


class TrainedModel(ModelVerbs):
    """The model that a training job's ``wait()`` returns. It holds its files in memory, and can be pickled."""

    def __init__(self, job: str, folder: Path, program: Program | None = None) -> None:
        #: For a custom network, a trained copy of the module. Without ``fit``'s job, use ``tributary.load(Net(), model)``.
        self.module = program.load(folder) if program else None
        #: The identifier of the job that trained it.
        self.job = job
        #: The model loaded from the job's files: its parameters, its input columns and its description.
        self.model = load_model(folder)
        self._files = {
            file.name: file.read_bytes()
            for file in sorted(folder.iterdir())
            if file.is_file()
        }

    def __repr__(self) -> str:
        return f"<model of job {self.job}, which reads {', '.join(self.model.columns)}>"

    def _read_files(self) -> ModelFiles:
        return ModelFiles.read(self.model.path or Path(MODEL_FILE), self._files)

    def _summary(self) -> dict[str, Any]:
        return dict(json.loads(self._files.get(SUMMARY_FILE, b"{}")))
