"""The model of a finished training job, with the methods that users of scikit-learn know."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from .._language_model import Prompt, generate_text, save_merged
from .._networks import Program
from .._scenario import AnyPath, temporary_folder
from .._scores import most_probable
from ..adapting import adapt
from ..model import check_holds_no_pretrained_model, load_model

if TYPE_CHECKING:
    import numpy
    from numpy.typing import NDArray

    from .._prediction import Table

CARD_FILE = "model-card.md"
CARD_JSON = "model-card.json"
#: The temporary folders of models. They are not attributes, because they would not exist where a pickle is loaded.
_FOLDERS: WeakKeyDictionary[TrainedModel, Path] = WeakKeyDictionary()


class TrainedModel:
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

    def __fspath__(self) -> str:
        """A temporary folder with the model's files, so that the model can be the ``base`` of a later stage."""
        folder = _FOLDERS.get(self)
        if folder is None:
            folder = _FOLDERS[self] = self.save(temporary_folder())
        return str(folder)

    @property
    def card(self) -> str:
        """The model card as Markdown: purpose, privacy and measured quality."""
        return self._files.get(CARD_FILE, b"").decode()

    @property
    def row_account(self) -> dict[str, Any] | None:
        """The rows that were ``read`` and ``used``, and those ``left_out`` or ``changed``, by reason and column.

        The counts of real agencies are noisy. The account is ``None`` if the job did not count its rows.
        """
        account: dict[str, Any] | None = self._json("summary.json").get("row_account")
        return account or self._json(CARD_JSON).get("row_account")

    @property
    def row_warnings(self) -> list[str]:
        """The model card's warnings about rows that were left out or changed."""
        return list(self._json(CARD_JSON).get("row_warnings", []))

    @property
    def mean_warnings(self) -> list[str]:
        """The model card's warning that clipping biased the predictions of a skewed target, or may have."""
        means = self._json(CARD_JSON).get("means")
        return [means["finding"]] if means and means["check"]["verdict"] != "passed" else []

    def _json(self, name: str) -> dict[str, Any]:
        content: dict[str, Any] = json.loads(self._files.get(name, b"{}"))
        return content

    @property
    def classes_(self) -> NDArray[Any] | None:
        """The labels as strings, in the order of the columns of ``predict_proba``; ``None`` for a regression model."""
        import numpy

        label = self.model.description["data"].get("label", {})
        if "classes" in label:
            return numpy.array(label["classes"])
        if "positive" in label:
            return numpy.array(
                [label.get("negative", f"not {label['positive']}"), label["positive"]]
            )
        return None

    def predict(self, table: Table, **more: Any) -> NDArray[Any]:
        """The most probable label of each row, or the predicted value of a regression.

        Arguments are those of ``Model.predict``. The label of a row without a usable text or vector is ``None``.
        """
        classes = self.classes_
        if classes is None:
            return self.model.predict(table, **more)
        return most_probable(classes, self.predict_proba(table, **more))

    def predict_proba(self, table: Table, **more: Any) -> NDArray[numpy.float32]:
        """The probability of each label, ``[rows, labels]`` in the order of ``classes_``."""
        import numpy

        if self.classes_ is None:
            raise AttributeError(
                "this model predicts numbers, which have no probabilities: use predict()"
            )
        rows = self.model.predict(table, **more)
        return rows if rows.ndim == 2 else numpy.stack([1 - rows, rows], axis=1)

    def to_xgboost(self, table: Table, **more: Any) -> tuple[Any, Any]:
        """The trees as an XGBoost booster, and the table as its inputs: see ``Model.to_xgboost``."""
        return self.model.to_xgboost(table, **more)

    def generate(self, prompt: Prompt, *, max_new_tokens: int = 100, temperature: float = 0.0, seed: int = 1) -> str:
        """Returns a tuned language model's answer, or the continuation of a text, as ``Tuned.generate`` does."""
        return generate_text(Path(self), prompt, max_new_tokens, temperature, seed)

    def adapt(self, data: Any, **options: Any) -> Any:
        """Trains a language model further, or a ``head`` on a network, on this agency's records without noise, as ``tributary.adapt`` does."""
        return adapt(self, data, **options)

    def save(self, folder: AnyPath, *, merged: bool = False) -> Path:
        """Writes the model, its card and the files for other software into a folder, which ``load_model`` reads.

        With ``merged``, a tuned language model is merged into its base instead, as in ``Tuned.save``.
        """
        path = Path(folder).expanduser()
        if merged:
            with tempfile.TemporaryDirectory(prefix="tributary-") as files:
                return save_merged(self.save(files), path)
        check_holds_no_pretrained_model(path)
        path.mkdir(parents=True, exist_ok=True)
        for name, content in self._files.items():
            (path / name).write_bytes(content)
        return path
