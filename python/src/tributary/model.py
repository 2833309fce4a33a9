"""The released model: a safetensors file, read with numpy alone, and its predictions for a table."""

from __future__ import annotations

import json
import math
import os
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Optional, Union

from . import _prediction, _scores
from ._arrays import lacks_card, write_table
from ._cards import find_card
from ._frames import has_names, library_of
from ._messages import warn
from ._units import in_column_order, scales

if TYPE_CHECKING:
    import numpy
    import pandas
    import torch
    import xgboost
    from numpy.typing import NDArray

    from ._prediction import Table

#: Element types of the format that numpy has, too.
TYPES = {"F64": "<f8", "F32": "<f4", "F16": "<f2", "I64": "<i8", "I32": "<i4", "U8": "|u1"}

#: The format's limit on the size of a header.
MAX_HEADER_BYTES = 100_000_000

#: The file beside a custom network that has the weights of the earlier job's model on which it builds.
BASE_FILE = "base.safetensors"
#: The file beside a custom network that lists the fill values of its dataset by column.
FILL_VALUES_FILE = "fill-values.json"

#: The parts of a date column that a feature can read.
DATE_PARTS = ("decimal_year", "month", "weekday", "hour")


@dataclass(frozen=True, repr=False)
class Model:
    """A released model."""

    #: Parameters by name, in the order of the file.
    tensors: dict[str, NDArray[Any]]
    #: The file's metadata: ``model`` is the network as the job describes it, ``data`` its columns,
    #: ``normalisation`` their means and scales, and ``job_hash`` identifies the training job.
    description: dict[str, Any]
    #: The file that the model was read from.
    path: Optional[Path] = None
    #: That file and the run's summary as they were then, by name: the model outlives them, and pickles contain it.
    _copies: Optional[dict[str, bytes]] = field(default=None, compare=False)

    def __repr__(self) -> str:
        parameters = sum(tensor.size for tensor in self.tensors.values())
        return f"<a model of {parameters:,} parameters in {', '.join(self.tensors)}>"

    @property
    def columns(self) -> list[str]:
        """The names of the columns that the model reads, in order. A date column is listed once."""
        if "loss" in self.description.get("model", {}):
            return [entry["column"] for entry in self.description["model"]["inputs"] if not entry.get("target")]
        text = self.description["data"].get("text", {})
        return list(dict.fromkeys([*self._sources(), *(text[key] for key in ("column", "pair") if key in text)]))

    def predict(self, table: Table, **more: Any) -> NDArray[numpy.float32]:
        """Returns each row's probability of the positive label or, for a multiclass model, of each class.

        A time-to-event model returns the probability that the event occurs by the end of the last interval. A
        regression model returns the predicted value. A count model returns the expected count for the row's exposure if
        both the model and the table have exposures, and otherwise for an exposure of 1.

        A custom network with its own loss returns its output as it is, ``[rows, *shape]``. One that was exported with
        ``target="features"`` or ``"inputs"`` returns the target columns, in their own units.

        Args:
            table: A file, a frame of pandas or polars, an Arrow table or a dictionary of columns. It needs the columns
                of the model's features and no label. An array must have exactly these columns, in the order of
                ``columns``.
            more: Further options of ``tributary predict``, such as ``assets="folder"``.

        Every row gets a prediction, in order. A ``TributaryWarning`` names each column that is absent, lies
        outside the model's bounds, or has mostly values that the model does not know.

        Raises:
            SimulationError: If the prediction command fails.
        """
        if "loss" in self.description.get("model", {}):
            return self._predict_arrays(table, more)
        rows = self._call(table, more)
        return rows[:, 0] if rows.shape[1] == 1 else rows

    def score(self, table: Table, y: Any = None, **more: Any) -> float:
        """Returns the accuracy of a classifier, or the R squared of a regression: see ``Fitted.score``."""
        import numpy

        if "label" not in self.description["data"]:
            raise ValueError("this model predicts no label, so it has no accuracy or R squared")
        labels = _scores.labels(self)
        return _scores.score(self, table, y, None if labels is None else numpy.array(labels), more)

    def inputs(self, table: Table, **more: Any) -> NDArray[numpy.float32]:
        """Returns the model's inputs, ``[rows, inputs]``, scaled exactly as in training.

        A module from ``tributary.load`` accepts these inputs, except that the indices of an ``nn.Embedding`` are scaled to
        the range 0 to 1 here. The arguments are those of ``predict``.
        """
        return self._call(table, {"inputs": True, **more})

    def to_xgboost(self, table: Table, **more: Any) -> tuple[xgboost.Booster, pandas.DataFrame]:
        """Boosted trees as an XGBoost booster, and a table as the frame of floats that this booster reads.

        >>> booster, inputs = model.to_xgboost(frame)
        >>> shap.TreeExplainer(booster)(inputs)

        The arguments and the parsing of cells are those of ``predict``. A category becomes the index of its value in
        the job's list, and an unknown value NaN. Characters that XGBoost refuses in names are replaced, and a column
        whose numbers are too large for 32 bits is shifted by an offset, which appears in its name. A date column
        becomes its parts, such as ``month(admitted)``. Needs xgboost and pandas.
        """
        import pandas
        import xgboost

        content, rows = self._booster(table, more)
        booster = xgboost.Booster(model_file=bytearray(content))
        index = table.index if isinstance(table, pandas.DataFrame) else None
        return booster, pandas.DataFrame(rows, index=index, columns=list(booster.feature_names or []))

    def importances(self) -> dict[str, float]:
        """For boosted trees, each column's share of the total gain of all splits, as XGBoost computes it from the export.

        A date column has the sum of the shares of its parts.
        """
        content, _ = self._booster({name: [None] for name in self.columns}, {}, quiet=True)
        sources = self._sources()
        gains = dict.fromkeys(sources, 0.0)
        for tree in json.loads(content)["learner"]["gradient_booster"]["model"]["trees"]:
            for column, gain in zip(tree["split_indices"], tree["loss_changes"]):
                gains[sources[column]] += gain
        total = sum(gains.values()) or 1.0
        return {name: gain / total for name, gain in gains.items()}

    def numbers(self, answers: Union[NDArray[Any], torch.Tensor]) -> pandas.DataFrame:
        """Converts ``answers``, the outputs of a custom regression network or autoencoder, to their columns' units.

        Raises ``ValueError`` if the model predicts a label. Needs pandas.
        """
        import numpy
        import pandas

        network = self.description["model"]
        if "loss" in network:
            raise ValueError("a network with its own loss already computes in the units of its columns: use predict()")
        if "target" not in network:
            raise ValueError("this model predicts a label, not numeric columns: use predict()")
        read = sum(math.prod(value["shape"]) for value in network["inputs"])
        learned = list(scales(self.description))[read if network["target"] == "features" else 0 :]
        array = numpy.asarray(answers.detach().cpu() if hasattr(answers, "detach") else answers, "float64")
        array = in_column_order(network, array) if network["target"] == "inputs" else array
        told = {}
        for scale, column in zip(learned, array.reshape(len(array), len(learned)).T):
            if scale:
                numbers = scale.zero + scale.one * column
                told[scale.column] = numpy.expm1(numbers) if scale.log else numbers
        return pandas.DataFrame(told)

    def save(self, folder: Union[str, os.PathLike[str]]) -> Path:
        """Writes ``model.safetensors`` into a folder, and ``summary.json``, which says how a simulation read its tables.

        An earlier model in the folder is replaced. Returns the folder, which ``load_model`` reads.
        """
        target, copies = Path(folder), dict(self._copies or {})
        if target.suffix == ".safetensors" or target.is_file():
            raise ValueError(f"{target} names a file: give a folder, such as {str(target.with_suffix(''))!r}")
        content = copies.pop(self._file().name, None) or self._file().read_bytes()
        model = target / "model.safetensors"
        if (target / "report.html").exists() and not _prediction.has_content(model, content):
            raise ValueError(f"{target} holds the results of another run: give another folder")
        check_holds_no_pretrained_model(target)
        target.mkdir(parents=True, exist_ok=True)
        for name in ("summary.json", BASE_FILE, FILL_VALUES_FILE):
            (target / name).unlink(missing_ok=True)
        for name, saved in {**copies, model.name: content}.items():
            (target / name).write_bytes(saved)
        return target

    def state_dict(self) -> dict[str, torch.Tensor]:
        """Returns the parameters as a PyTorch state dictionary. Needs torch."""
        import torch

        return {name: torch.from_numpy(array.copy()) for name, array in self.tensors.items()}

    def _sources(self) -> list[str]:
        """The table's column for each column of the features, such as ``admitted`` for ``month(admitted)``."""
        data = self.description["data"]
        dates = {f"{part}({column})": column for column in data.get("dates", []) for part in DATE_PARTS}
        names: list[str] = []
        for feature in data.get("features", []):
            is_block = feature["kind"] == "block"
            names += [f"{feature['prefix']}{at}" for at in range(feature["count"])] if is_block else [feature["column"]]
        return [dates.get(name, name) for name in names]

    def _call(self, table: Table, options: dict[str, Any], quiet: bool = False) -> NDArray[numpy.float32]:
        path, named = self._file(), _prediction.with_names(self._with_column(table), [self.columns])
        return _prediction.predict(path, self._copies or {}, named, options, quiet)

    def _predict_arrays(self, data: Any, options: dict[str, Any]) -> NDArray[numpy.float32]:
        """The output of a network with its own loss. If it reads one column, a bare array is that column."""
        if hasattr(data, "ndim") and not hasattr(data, "columns"):
            data = {self.columns[0]: data} if len(self.columns) == 1 else _prediction.with_names(data, [self.columns])
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            if not isinstance(data, (str, os.PathLike)) or (self._fill_values() and lacks_card(data)):
                file = Path(folder, "table.parquet")
                write_table(data, file, missing=self._fill_values())
                data = file
            elif not find_card(Path(data).expanduser()):
                warn([
                    f"{data} has no card beside it, so the fill values {values} of column {name!r} may be read as measurements: "
                    "list them as `missing` in a card, or pass the records in memory"
                    for name, values in self._fill_values().items()
                    if name in self.columns
                ])
            return self._call(data, options)

    def _fill_values(self) -> dict[str, Any]:
        return dict(json.loads((self._copies or {}).get(FILL_VALUES_FILE, b"{}")))

    def _with_column(self, table: Table) -> Table:
        """Turns a plain sequence of texts or vectors into a table, if the model reads one such column."""
        data, columns = self.description["data"], self.columns
        is_wide = "text" in data or any(feature["kind"] == "vector" for feature in data.get("features", []))
        if not is_wide or len(columns) != 1 or isinstance(table, (str, os.PathLike)):
            return table
        is_series = library_of(table) in ("pandas", "polars") and not hasattr(table, "columns")
        if not is_series and has_names(table):
            return table
        return {columns[0]: list(table)}

    def _labels(self, table: Table, options: dict[str, Any]) -> list[str]:
        """The table's own labels, as training reads them. A missing one is an empty text."""
        return _prediction.true_labels(self._file(), self._copies or {}, table, options)

    def _booster(self, table: Table, options: dict[str, Any], quiet: bool = False) -> tuple[bytes, NDArray[numpy.float32]]:
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            file = Path(folder, "xgboost.json")
            rows = self._call(table, {"xgboost": file, **options}, quiet)
            return file.read_bytes(), rows

    def _file(self) -> Path:
        if self.path is None:
            raise ValueError("this model was not read from a file, and prediction needs the model file")
        return self.path


def load_model(path: Union[str, os.PathLike[str]]) -> Model:
    """Reads ``model.safetensors`` or its results folder, or the output of ``tributary model export``.

    Raises ``ValueError`` if the file is damaged or of another format.
    """
    try:
        import numpy
    except ImportError as missing:
        raise ImportError('models need numpy: pip install "tributary-federated[notebook]"') from missing

    if os.path.isdir(path):
        path = os.path.join(path, "model.safetensors")
    with open(path, "rb") as file:
        content = file.read()
    # Eight bytes with the length of a JSON header, the header, the elements of all tensors.
    start = 8 + int.from_bytes(content[:8], "little")
    if len(content) < 8 or start > len(content):
        raise ValueError(f"{path} is not a safetensors file, or is truncated")
    try:
        header = json.loads(content[8:start])
        metadata = header.pop("__metadata__", {})
        elements = memoryview(content)[start:]
        tensors = {
            name: numpy.frombuffer(elements[slice(*tensor["data_offsets"])], TYPES[tensor["dtype"]]).reshape(
                tensor["shape"]
            )
            for name, tensor in header.items()
        }
    except (KeyError, TypeError, ValueError, AttributeError) as problem:
        raise ValueError(f"{path} is not a safetensors file that this module reads: {problem!r}") from problem
    prefix = "tributary."
    description = {name[len(prefix) :]: _value(text) for name, text in metadata.items() if name.startswith(prefix)}
    # The summary says how the run's tables were written. A later stage of a network needs the card, and the base if it has one.
    is_network = isinstance(description.get("model"), dict) and "steps" in description["model"]
    neighbours = map(Path(path).with_name, ["summary.json", *(["model-card.json", BASE_FILE, FILL_VALUES_FILE] if is_network else [])])
    copies = {file.name: file.read_bytes() for file in neighbours if file.is_file()}
    return Model(tensors, description, Path(path), {**copies, Path(path).name: content})


def check_holds_no_pretrained_model(folder: Path) -> None:
    """Raises ``ValueError`` if a folder has a model for transformers, other than a job's own, which saving would replace."""
    if not (folder / "config.json").is_file():
        return
    try:
        with (folder / "model.safetensors").open("rb") as file:
            header = file.read(min(int.from_bytes(file.read(8), "little"), MAX_HEADER_BYTES))
    except OSError:
        header = b""
    if b'"tributary.format"' not in header:
        raise ValueError(f"{folder} holds a pretrained or merged model, which saving would replace: give another folder")


def _value(text: str) -> Any:
    """Descriptions of more than a word are JSON."""
    return json.loads(text) if text.startswith(("{", "[")) else text
