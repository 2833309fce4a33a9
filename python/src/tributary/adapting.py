"""One agency trains a shared language model further on its own texts."""

from __future__ import annotations

import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ._messages import warn
from ._models.files import CARD_JSON, MODEL_FILE, ModelFiles
from ._models.verbs import ModelVerbs
from ._program import call
from ._progress import Display, display
from ._scenario import AnyPath, temporary_folder
from ._texts import texts_file
from .fitting import adapt_network


@dataclass(frozen=True, repr=False)
class Adapted(ModelVerbs):
    """A language model that one agency has trained further on its own texts.

    It has no differential privacy, so it is as sensitive as those texts.
    """

    #: The folder with the model and its card.
    folder: Path

    def __repr__(self) -> str:
        return f"<adapted without differential privacy: {self.folder}>"

    @property
    def scores(self) -> dict[str, dict[str, Any]]:
        """The ``perplexity`` and ``accuracy`` of ``base``, ``alone``, ``shared`` and ``adapted`` on the test texts."""
        scores: dict[str, dict[str, Any]] = self._stored.parse(CARD_JSON)["scores"]
        return scores

    @property
    def strength(self) -> float:
        """The factor of the shared adapters from which the training started: 0 is the base, and 1 the shared model."""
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
    """Trains a tuned language model further on one agency's texts, on this machine and without noise.

    Validation texts end the training. ``model.adapt(data)`` calls this function. It returns an ``Adapted``.

    If ``model`` is a custom network, ``head`` is a module that contains its weights. The call then is
    ``fit(data, model=head, base=model, epsilon=None, ...)``, takes the other arguments of ``fit``, and returns its result.

    Args:
        model: The result of ``tune``, the model of a real job, or the folder of a run, an export or a release.
        data: The agency's texts, in any form that ``tune`` accepts, with the columns that the model was tuned on.
        validation: The texts that choose the parameters and end the training. The default is a tenth of ``data``.
        test: The texts on which the models are scored. The default is a tenth of ``data``.
        strength: The factor of the shared adapters, from 0 to 1. The default is the best on the validation texts.
        learning_rate: The initial learning rate. The default is derived from the model.
        passes: The maximum number of passes over the training texts.
        alone: Whether to tune the base on these texts alone too, for comparison.
        seed: The seed of the split and of the order of the texts.
        out: A new or empty folder for the model. The default is a temporary folder, which is removed when Python ends.
        progress: Whether to show progress.
        more: Other options of ``tributary model adapt``, such as ``device="cuda"``.

    Raises:
        SimulationError: If the model cannot be adapted, or the texts lack its columns or are too few.
    """
    if head is not None:
        if validation is not None or passes is not None:
            raise TypeError("validation and passes apply to language models: give a head's number of rounds instead")
        if strength is not None:
            raise TypeError("strength applies to language models: leave it out for a head")
        shared = {"test": test, "learning_rate": learning_rate, "seed": seed, "out": out, "progress": progress}
        return adapt_network(model, data, head=head, **shared, **more)
    folder = temporary_folder() if out is None else Path(out).expanduser()
    shown = display(progress)
    shown.on_warning = None
    with tempfile.TemporaryDirectory(prefix="tributary-") as copies:
        given = {"validation": validation, "test": test}
        held_out = {name: texts_file(texts, Path(copies, name)) for name, texts in given.items() if texts is not None}
        options = {**held_out, "learning_rate": learning_rate, "passes": passes, "no_alone": not alone, "seed": seed}
        files = [Path(model).expanduser(), texts_file(data, Path(copies, "data"), more.get("pattern"))]
        output = call("model adapt", files, folder, {**options, "strength": strength, **more}, shown)
    warn(output.warnings)
    Display().say(output.text.rstrip())
    return Adapted(folder.absolute())
