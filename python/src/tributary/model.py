"""The released model: a safetensors file, read with numpy alone."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._models.files import MODEL_FILE, ModelFiles
from ._models.verbs import ModelVerbs

if TYPE_CHECKING:
    import numpy
    from numpy.typing import NDArray

    from ._models.tables import Table


@dataclass(frozen=True, repr=False)
class Model(ModelVerbs):
    """A model that was read from a file. Unlike that of other models, its ``predict`` gives a classifier's probabilities."""

    #: Parameters by name, in the order of the file.
    tensors: dict[str, NDArray[Any]] = field()
    #: The file's metadata: ``model`` is the network as the job describes it, ``data`` its columns, ``reading`` their codes and
    #: markers of missing values, ``normalisation`` their means and scales, and ``job_hash`` identifies the training job.
    description: dict[str, Any] = field()
    #: The file that the model was read from.
    path: Path | None = None
    #: That file and its companions as they were then, by name: the model outlives them, and pickles contain it.
    _copies: dict[str, bytes] | None = field(default=None, compare=False)

    def __repr__(self) -> str:
        parameters = sum(tensor.size for tensor in self.tensors.values())
        return f"<a model of {parameters:,} parameters in {', '.join(self.tensors)}>"

    def predict(self, table: Table, **more: Any) -> NDArray[numpy.float32]:
        """Returns each row's probability of the positive label or, for a multiclass model, of each class.

        A time-to-event model returns the probability that the event occurs by the end of the last interval. A
        regression model returns the predicted value. A count model returns the expected count for the row's exposure if
        both the model and the table have exposures, and otherwise for an exposure of 1.

        A model with several targets returns a data frame with the table's index, and with a column for each output, such as
        ``series=0810``.

        A custom network with its own loss returns its output as it is, ``[rows, *shape]``. One that was exported with
        ``target="features"`` or ``"inputs"`` returns the target columns, in their own units.

        Args:
            table: A file, a frame of pandas or polars, an Arrow table or a dictionary of columns. It needs the columns
                of the model's features and no label. An array must have exactly these columns, in the order of
                ``columns``.
            more: Further options of ``tributary predict``, such as ``card="table.card.toml"`` or ``device="cuda"``.

        Every row gets a prediction, in order. A ``TributaryWarning`` names each column that is absent, lies
        outside the model's bounds, has values that the model does not know, or has texts that it cuts or cannot read.

        Raises:
            SimulationError: If the prediction command fails.
        """
        return self._outputs(table, more)

    def _read_files(self) -> ModelFiles:
        if self.path is None:
            raise ValueError("this model was not read from a file, and prediction needs the model file")
        return ModelFiles.read(self.path, self._copies)


def load_model(path: str | os.PathLike[str]) -> Model:
    """Reads ``model.safetensors`` or its results folder, or the output of ``tributary model export``.

    Raises ``ValueError`` if the file is damaged or of another format.
    """
    given = Path(path).expanduser()
    files = ModelFiles.read(given / MODEL_FILE if given.is_dir() else given)
    return Model(files.read_tensors(), files.description, files.path, files.contents)
