"""The methods of every trained model, whether it was simulated, trained by real agencies or loaded from a file."""

from __future__ import annotations

import dataclasses
import json
import math
import tempfile
from collections.abc import Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from .._language_model import Prompt, generate_text, save_merged
from .._messages import warn
from .._program import call
from .._progress import without_progress
from .._scenario import AnyPath, temporary_folder
from .._units import in_column_order, scales
from . import coding, prediction, scores, tables, targets
from .files import CARD_FILE, CARD_JSON, ModelFiles
from .frames import build_frame
from .labels import find_labels, single_classes

if TYPE_CHECKING:
    import numpy
    import pandas
    import torch
    import xgboost
    from numpy.typing import NDArray

    from ..fitting import Fitted
    from ..tuning import Tuned
    from .labels import Labels
    from .tables import Table


class ModelVerbs:
    """What a model can do depends on its family, and not on where it came from. A method that does not apply says why."""

    #: The column names that an array to predict may stand for, besides ``columns``.
    _layouts: Sequence[Sequence[str]] = ()
    #: The labels in the types of the table that the model learned from. A model from a file or from an earlier release has none.
    _typed_labels: Labels | None = None

    def __fspath__(self) -> str:
        """A folder with the model's files, so that the model can be the ``base`` of a later stage."""
        return str(self._stored.folder())

    @cached_property
    def description(self) -> dict[str, Any]:
        """The file's metadata: the job's ``model`` and ``data``, the ``reading`` rules, the ``normalisation`` and the ``job_hash``."""
        return self._stored.description

    @property
    def columns(self) -> list[str]:
        """The names of the columns that the model reads, in order. A date column is listed once."""
        return tables.input_columns(self.description)

    @cached_property
    def classes_(self) -> NDArray[Any] | None:
        """The labels, in the order of the columns of ``predict_proba``; ``None`` unless the model is a classifier."""
        return single_classes(self.description, self._typed_labels or find_labels(self.description))

    @property
    def card(self) -> str:
        """The model card as Markdown: purpose, privacy and measured quality. It is empty if the model came without it."""
        return self._stored.contents.get(CARD_FILE, b"").decode()

    @property
    def row_account(self) -> dict[str, Any] | None:
        """The rows that were ``read`` and ``used``, and those ``left_out`` or ``changed``, by reason and column.

        The counts of real agencies are noisy. The account is ``None`` if the job did not count its rows.
        """
        account: dict[str, Any] | None = self._summary().get("row_account")
        return account or self._stored.parse(CARD_JSON).get("row_account")

    @property
    def row_warnings(self) -> list[str]:
        """The model card's warnings about rows that were left out or changed."""
        return list(self._stored.parse(CARD_JSON).get("row_warnings", []))

    @property
    def mean_warnings(self) -> list[str]:
        """The model card's warning that clipping biased the predictions of a skewed target, or may have."""
        means = self._stored.parse(CARD_JSON).get("means")
        return [means["finding"]] if means and means["check"]["verdict"] != "passed" else []

    def predict(self, table: Table, **more: Any) -> NDArray[Any]:
        """Returns the most probable label of each row, the predicted value of a regression, or a custom network's output.

        Arguments are those of ``Model.predict``. An array may also have the columns that ``fit`` was given, with or without
        the target. The label of a row without a usable text or vector is ``None``.

        With several targets, the result is a data frame with a column for each, and with the table's index. A list of codes
        has those whose probability is at least one half.
        """
        if targets.targets_of(self.description):
            outputs = cast("pandas.DataFrame", self._outputs(table, more))
            return cast("NDArray[Any]", build_frame(table, targets.answers(self.description, outputs, self._labels())))
        if self.classes_ is None:
            return self._outputs(table, more)
        return scores.most_probable(self.classes_, self.predict_proba(table, **more))

    def predict_proba(self, table: Table, **more: Any) -> NDArray[numpy.float32]:
        """The probability of each label, ``[rows, labels]`` in the order of ``classes_``.

        With several targets, the result is a data frame with the table's index, and with a column for each output, such as
        ``hospital`` or ``series=0810``.
        """
        import numpy

        if targets.targets_of(self.description):
            return self._outputs(table, more)
        if self.classes_ is None:
            if tables.is_language_model(self.description):
                raise AttributeError("a language model predicts no label: use generate()")
            raise AttributeError("this model predicts numbers, which have no probabilities: use predict()")
        rows = self._outputs(table, more)
        return rows if rows.ndim == 2 else numpy.stack([1 - rows, rows], axis=1)

    def code(
        self, table: Table, *, top: int | None = None, review_below: float | Mapping[str, float] | None = None, **more: Any
    ) -> pandas.DataFrame:
        """Returns each row's ``code``, with its ``title`` if the model has titles, and its ``confidence``. Needs pandas.

        A text that is blank, a marker such as ``N/A``, or mostly unknown to the tokenizer gets no code. With several
        targets, each has its own columns, such as ``series.code``. ``attrs["notes"]`` names the model and accounts for the rows.

        Args:
            table: The rows, as for ``predict``.
            top: Adds this many of the most probable codes, as ``code_1``, ``title_1``, ``probability_1`` and so on.
            review_below: Adds ``review``, which is true for a row without a code or with a lower confidence, and
                ``review_reason``. ``compare`` derives the threshold. A dictionary gives one for each of several targets.
            more: Further options of ``tributary predict``, such as ``id="case"``.
        """
        columns, notes = coding.code(self._stored, self._named(table), self._labels(), review_below, {"top": top, **more})
        frame = build_frame(table, columns)
        frame.attrs["notes"] = notes
        return frame

    def score(self, table: Table, y: Any = None, **more: Any) -> float:
        """Returns the accuracy of a classifier, or the R squared of a regression, as scikit-learn does.

        ``y`` has the true value of each row. By default it is the table's target column. A label that is none of the
        classes counts as an error. The other arguments are those of ``predict``.
        """
        return scores.score(self._stored, self._named(table), y, self.classes_, more)

    def generate(
        self, prompt: Prompt, *, max_new_tokens: int = 100, temperature: float = 0.0, seed: int = 1, device: str | None = None
    ) -> str:
        """Returns the model's answer, or the continuation of a text.

        Each call reloads the model. For many prompts, ``save`` the adapters and load them with PEFT. Control and
        invisible characters are removed, except line feeds, tabs and zero-width joiners.

        Args:
            prompt: A question or the beginning of a text, or the ``Path`` of a text file with it; a list of messages for a
                chat model; or a dictionary with a text for each column in the job's prompt template. The model has its
                base's context, and warns if the text does not fit.
            max_new_tokens: The maximum number of tokens to generate.
            temperature: 0 takes the most probable token, and 1 samples from the model's distribution.
            seed: The seed of that sampling.
            device: Where to compute, such as ``"cpu"`` or ``"cuda"``. The default is ``$TRIBUTARY_DEVICE``, or else automatic.

        Raises:
            SimulationError: If the prompt has the wrong form for the model.
        """
        options = {"tokens": max_new_tokens, "temperature": temperature, "seed": seed, "device": device}
        return generate_text(self._stored.folder(), prompt, options)

    def evaluate(self, data: Table, **options: Any) -> pandas.DataFrame:
        """Scores the model in a simulated federation. ``tributary.evaluate`` describes the options and the result."""
        from ..evaluating import evaluate

        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            return evaluate(self._to_file(data, Path(folder), options), [self], **options)

    def compare(self, data: Table, test: Table, **more: Any) -> dict[str, Any]:
        """Compares the model with the best one that an agency can train alone, on this machine and without privacy budget.

        The result has the ``metric``, the scores of ``shared`` and ``alone``, and the ``gain`` with its ``interval``. A
        positive gain means that the shared model is better. A classifier's ``review`` has the threshold for automatic coding
        at the ``accuracy`` that you pass. ``tributary.compare`` compares versions with each other.

        Args:
            data: The agency's records to train on.
            test: The records to score, on which the shared model must not have trained.
            more: Other options of ``tributary model compare``, such as ``device="cuda"``.
        """
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            own, held_out = self._to_file(data, Path(folder, "data"), more), self._to_file(test, Path(folder, "test"), more)
            options = {**more, "test": held_out, "format": "json", "progress": None}
            output = call("model compare", [self._stored.file(), own], None, options, without_progress())
        warn(output.warnings)
        return dict(json.loads(output.text))

    def train_further(self, data: Table, **options: Any) -> Tuned | Fitted:
        """Trains the model's next stage in a simulated federation, and returns it. The options are those of ``tributary.tune``.

        The stage reads ``data`` as this model's job read its own. Boosted trees cannot be trained further.
        """
        from ..fitting import Fitted
        from ..tuning import tune

        stage = tune(self._to_file(data, temporary_folder(), options), self, **options)
        if not isinstance(stage, Fitted):
            return stage
        labels = find_labels(stage.description, [self._named(data)], self._labels())
        return dataclasses.replace(stage, classes_=single_classes(stage.description, labels), _typed_labels=labels)

    def adapt(self, data: Any, **options: Any) -> Any:
        """Adapts a classifier or a language model to one agency's records, without noise.

        ``tributary.adapt`` describes the options and the result.
        """
        from ..adapting import adapt

        return adapt(self, data, **options)

    def save(self, folder: AnyPath, *, merged: bool = False) -> Path:
        """Writes the model with its card, its privacy statement and the files for PEFT or XGBoost. Returns the folder.

        Args:
            folder: Where to write the files, which ``load_model`` reads. An earlier model there is replaced.
            merged: Whether to write a tuned language model whole instead, with the adapters merged into the base, and with
                its tokenizer and chat template. transformers loads it without PEFT. The folder must be new or empty.

        Raises:
            ValueError: If the folder holds a pretrained model or another run. A model that was adapted without privacy
                needs a folder of its own.
            SimulationError: If the model cannot be merged.
        """
        target = Path(folder).expanduser()
        return save_merged(self._stored.folder(), target) if merged else self._stored.save(target)

    def inputs(self, table: Table, **more: Any) -> NDArray[numpy.float32]:
        """Returns the model's inputs, ``[rows, inputs]``, scaled exactly as in training.

        A module from ``tributary.load`` accepts these inputs, except that the indices of an ``nn.Embedding`` are scaled to
        the range 0 to 1 here. The arguments are those of ``predict``.
        """
        return prediction.predict(self._stored, self._named(table), {"inputs": True, **more})

    def to_xgboost(self, table: Table, **more: Any) -> tuple[xgboost.Booster, pandas.DataFrame]:
        """Boosted trees as an XGBoost booster, and a table as the frame of floats that this booster reads.

        >>> booster, inputs = model.to_xgboost(frame)
        >>> shap.TreeExplainer(booster)(inputs)

        The arguments and the parsing of cells are those of ``predict``. A category becomes the index of its value in
        the job's list, and an unknown value NaN. Characters that XGBoost refuses in names are replaced, and a column
        whose numbers are too large for 32 bits is shifted by an offset, which appears in its name. A date column
        becomes its parts, such as ``month(admitted)``. Needs xgboost and pandas.
        """
        import xgboost

        content, rows = prediction.export_booster(self._stored, self._named(table), more)
        booster = xgboost.Booster(model_file=bytearray(content))
        return booster, build_frame(table, rows, booster.feature_names or [])

    def importances(self) -> dict[str, float]:
        """For boosted trees, each column's share of the total gain of all splits, as XGBoost computes it from the export.

        A date column has the sum of the shares of its parts.
        """
        content, _ = prediction.export_booster(self._stored, {name: [None] for name in self.columns}, {}, quiet=True)
        sources = tables.feature_sources(self.description)
        gains = dict.fromkeys(sources, 0.0)
        for tree in json.loads(content)["learner"]["gradient_booster"]["model"]["trees"]:
            for column, gain in zip(tree["split_indices"], tree["loss_changes"]):
                gains[sources[column]] += gain
        total = sum(gains.values()) or 1.0
        return {name: gain / total for name, gain in gains.items()}

    def numbers(self, answers: NDArray[Any] | torch.Tensor) -> pandas.DataFrame:
        """Converts ``answers``, the outputs of a custom regression network or autoencoder, to their columns' units.

        Raises ``ValueError`` if the model predicts a label. Needs pandas.
        """
        import numpy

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
        return build_frame(answers, told)

    @property
    def feature_importances_(self) -> NDArray[numpy.float64]:
        """For trees, each column's share of the total gain of all splits, in the order of ``feature_names_in_``."""
        import numpy

        if self.description["model"]["family"] != "trees":
            raise AttributeError("only trees have feature_importances_")
        return numpy.array(list(self.importances().values()))

    @property
    def feature_names_in_(self) -> NDArray[Any]:
        """The columns that the model reads, which excludes those that ``fit`` left out."""
        import numpy

        return numpy.array(self.columns, dtype=object)

    def state_dict(self) -> dict[str, torch.Tensor]:
        """Returns the parameters as a PyTorch state dictionary. Needs torch."""
        import torch

        return {name: torch.from_numpy(array.copy()) for name, array in self.tensors.items()}

    @cached_property
    def tensors(self) -> dict[str, NDArray[Any]]:
        """The parameters by name, in the order of the file."""
        return self._stored.read_tensors()

    @cached_property
    def _stored(self) -> ModelFiles:
        return self._read_files()

    def _read_files(self) -> ModelFiles:
        """Each kind of model knows where its files are."""
        raise NotImplementedError

    def _summary(self) -> dict[str, Any]:
        """The summary of the simulation that trained the model, if the model has one."""
        return {}

    def _labels(self) -> Labels:
        """The labels of each target, in their own types if the model knows those."""
        if self.classes_ is not None:
            return {self.description["data"]["label"]["column"]: self.classes_}
        return self._typed_labels or find_labels(self.description)

    def _named(self, table: Table) -> Table:
        return tables.with_names(self.description, table, self._layouts)

    def _to_file(self, table: Table, folder: Path, options: dict[str, Any]) -> Path:
        return tables.to_file(self._stored, self._named(table), folder, options)

    def _outputs(self, table: Table, options: dict[str, Any]) -> NDArray[numpy.float32]:
        rows = prediction.predict(self._stored, self._named(table), options)
        if names := [name for target in targets.targets_of(self.description) for name in targets.output_names(target)]:
            return cast("NDArray[numpy.float32]", build_frame(table, rows, names))
        return rows if tables.has_own_loss(self.description) or rows.shape[1] > 1 else rows[:, 0]
