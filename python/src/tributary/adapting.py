"""One agency adapts a shared classifier or language model to its own records."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._given import check_list_format
from ._messages import warn
from ._models import tables
from ._models.files import CARD_JSON, MODEL_FILE, ModelFiles, read_description
from ._models.labels import find_labels
from ._models.verbs import ModelVerbs
from ._program import call
from ._progress import Display, display
from ._scenario import AnyPath, temporary_folder
from ._texts import texts_file
from .fitting import adapt_network
from .tuning import column_names

if TYPE_CHECKING:
    from ._models.labels import Labels


@dataclass(frozen=True, repr=False)
class Adapted(ModelVerbs):
    """A classifier or language model that one agency has adapted to its own records.

    It has no differential privacy, so it is as sensitive as those records.
    """

    #: The folder with the model and its card.
    folder: Path
    #: The labels in the types of the agency's records, or else of the shared model.
    _typed_labels: Labels | None = field(default=None, compare=False)

    def __repr__(self) -> str:
        return f"<adapted without differential privacy: {self.folder}>"

    @property
    def scores(self) -> dict[str, Any]:
        """The scores on the test records.

        A classifier has ``tasks``, a list with each task's ``alone``, ``shared`` and ``adapted``, and their ``mean``. A
        language model has the ``perplexity`` and ``accuracy`` of ``base``, ``alone``, ``shared`` and ``adapted``.
        """
        scores: dict[str, Any] = self._stored.parse(CARD_JSON)["scores"]
        return scores

    @property
    def strength(self) -> float:
        """The weight of a classifier's shared scores, or of the shared adapters from which the training started, from 0 to 1."""
        # Releases before 0.7.0 always started from the shared model.
        return float(self._stored.parse(CARD_JSON).get("strength", {}).get("value", 1))

    def _read_files(self) -> ModelFiles:
        return ModelFiles.read(self.folder / MODEL_FILE)


def adapt(
    model: AnyPath,
    data: Any,
    *,
    validation: Any = None,
    test: Any = None,
    target: str | Sequence[str] | None = None,
    multilabel: str | Sequence[str] = (),
    category: str | Sequence[str] = (),
    list_format: Mapping[str, str] | None = None,
    empty_means_none: str | Sequence[str] = (),
    strength: float | None = None,
    learning_rate: float | None = None,
    passes: float | None = None,
    alone: bool = True,
    seed: int | None = None,
    out: AnyPath | None = None,
    progress: bool = True,
    head: Any = None,
    **more: Any,
) -> Any:
    """Adapts a classifier or a tuned language model to one agency's records, on this machine and without noise.

    For a classifier, a regression corrects the shared model's scores with the agency's own features. A language model
    is trained further. ``model.adapt(data)`` calls this function. It returns an ``Adapted``.

    If ``model`` is a custom network, ``head`` may be a module that contains its weights. The call then is
    ``fit(data, model=head, base=model, epsilon=None, ...)``, takes the other arguments of ``fit``, and returns its result.

    Args:
        model: The result of ``fit`` or ``tune``, the model of a real job, or the folder of a run, an export or a release.
        data: The agency's records, in any form that ``fit`` or ``tune`` accepts, with the columns that the model reads.
        validation: For a classifier, labelled records that the shared model has not seen. They first serve to choose
            ``strength``, and the adapted model then learns from them too. For a language model, the validation texts
            for early stopping; by default a tenth of ``data``.
        test: The records on which the models are scored. The default for a language model is a tenth of ``data``.
        target: One or several further columns for a classifier to learn. In ``"COLUMN=VALUE"``, that value means yes.
        multilabel: The further targets whose cells list any number of codes, if that is not detected.
        category: The further targets whose values are classes, even if they look like numbers or lists.
        list_format: How a target lists its codes, as in ``fit``.
        empty_means_none: The targets that list codes, and whose missing cells mean that no code applies.
        strength: The weight of the shared model, from 0 to 1. The default is the best on the validation records.
        learning_rate: A language model's initial learning rate. The default is derived from the model.
        passes: The maximum number of a language model's passes over the training texts.
        alone: Whether to train a model on these records alone too, for comparison.
        seed: The seed of a language model's split and of the order of its texts.
        out: A new or empty folder for the model. The default is a temporary folder, which is removed when Python ends.
        progress: Whether to show progress.
        more: Other options of ``tributary model adapt``, such as ``device="cuda"``.

    Raises:
        SimulationError: If the model cannot be adapted, or the records lack its columns or are too few.
    """
    named = {"multilabel": multilabel, "category": category, "empty_means_none": empty_means_none}
    more.update({name: column_names(columns) for name, columns in named.items() if columns})
    more.update({"list_format": list_format} if check_list_format(list_format) else {})
    if head is not None:
        if validation is not None or passes is not None:
            raise TypeError("validation and passes apply to language models: give a head's number of rounds instead")
        if strength is not None:
            raise TypeError("strength applies to language models: leave it out for a head")
        shared = {"test": test, "learning_rate": learning_rate, "seed": seed, "out": out, "progress": progress}
        more.update({} if target is None else {"target": target})
        return adapt_network(model, data, head=head, **shared, **more)
    # The records are read again for the types of their labels.
    data = list(data) if isinstance(data, Iterator) else data
    folder = temporary_folder() if out is None else Path(out).expanduser()
    shown = display(progress)
    shown.on_warning = None
    with tempfile.TemporaryDirectory(prefix="tributary-") as copies:
        given = {"validation": validation, "test": test}
        held_out = {name: _to_file(model, table, Path(copies, name), more) for name, table in given.items() if table is not None}
        options: dict[str, object] = {**held_out, "learning_rate": learning_rate, "passes": passes, "no_alone": not alone, "seed": seed}
        files = [Path(model).expanduser(), _to_file(model, data, Path(copies, "data"), more)]
        options["target"] = target if target is None or isinstance(target, str) else list(target)
        output = call("model adapt", files, folder, {**options, "strength": strength, **more}, shown)
    warn(output.warnings)
    Display().say(output.text.rstrip())
    own, shared_labels = [table for table in (data, validation) if table is not None], None
    if isinstance(model, ModelVerbs):
        own, shared_labels = [model._named(table) for table in own], model._labels()
    adapted = Adapted(folder.absolute(), find_labels(read_description(folder / MODEL_FILE), own, shared_labels))
    # Reading the model keeps copies of its files, so that a pickle outlives a temporary folder.
    _ = adapted.description
    return adapted


def _to_file(model: AnyPath, table: Any, folder: Path, options: dict[str, Any]) -> Path:
    """The file of an agency's records for a model. The program reports a model that cannot be read."""
    given = Path(model).expanduser()
    path = given / MODEL_FILE if given.is_dir() else given
    description = read_description(path)
    if "data" not in description or tables.is_language_model(description):
        return texts_file(table, folder, options.get("pattern"))
    if isinstance(model, ModelVerbs):
        return model._to_file(table, folder, options)
    return tables.to_file(ModelFiles.read(path), tables.with_names(description, table, ()), folder, options)
