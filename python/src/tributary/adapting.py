"""One agency trains a shared language model further on its own texts."""

from __future__ import annotations

import json
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ._language_model import Prompt, generate_text, save_adapters, save_merged
from ._messages import warn
from ._program import call
from ._progress import Display, display
from ._scenario import AnyPath, temporary_folder
from ._texts import texts_file
from .fitting import adapt_network

CARD_JSON = "model-card.json"
#: How the ``format`` on an adapted model's card begins.
CARD_FORMAT = "tributary-adapted-model-card/"


@dataclass(frozen=True, repr=False)
class Adapted:
    """A language model that one agency has trained further on its own texts.

    It has no differential privacy, so it is as sensitive as those texts.
    """

    #: The folder with the model and its card.
    folder: Path

    def __repr__(self) -> str:
        return f"<adapted without differential privacy: {self.folder}>"

    def __fspath__(self) -> str:
        """The model's folder."""
        return str(self.folder)

    @property
    def scores(self) -> dict[str, dict[str, Any]]:
        """The ``perplexity`` and ``accuracy`` of ``base``, ``alone``, ``shared`` and ``adapted`` on the test texts."""
        scores: dict[str, dict[str, Any]] = _read_card(self.folder)["scores"]
        return scores

    @property
    def strength(self) -> float:
        """The factor of the shared adapters from which the training started: 0 is the base, and 1 the shared model."""
        # Releases before 0.7.0 always started from the shared model.
        return float(_read_card(self.folder).get("strength", {}).get("value", 1))

    @property
    def row_account(self) -> dict[str, Any]:
        """The rows that were ``read``, ``used``, ``left_out`` and ``changed``, and their ``summary``."""
        account: dict[str, Any] = _read_card(self.folder)["row_account"]
        return account

    def generate(self, prompt: Prompt, *, max_new_tokens: int = 100, temperature: float = 0.0, seed: int = 1) -> str:
        """Returns the model's answer, or the continuation of a text, as ``Tuned.generate`` does."""
        return generate_text(self.folder, prompt, max_new_tokens, temperature, seed)

    def save(self, folder: AnyPath, *, merged: bool = False) -> Path:
        """Writes the adapters and the card, or with ``merged`` the whole model, as ``Tuned.save`` does.

        Raises:
            ValueError: If the folder has files other than those of an adapted model. Saving could replace the shared
                model, or leave its privacy statement beside a model without privacy.
            SimulationError: If the model cannot be merged.
        """
        target = Path(folder).expanduser()
        if merged:
            return save_merged(self.folder, target)
        if target.is_dir() and any(target.iterdir()) and not _holds_adapted_model(target):
            raise ValueError(f"{target} has files that are not those of an adapted model: give a new folder")
        target.mkdir(mode=0o700, parents=True, exist_ok=True)
        return save_adapters(self.folder, target)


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


def _read_card(folder: Path) -> dict[str, Any]:
    card: dict[str, Any] = json.loads((folder / CARD_JSON).read_bytes())
    return card


def _holds_adapted_model(folder: Path) -> bool:
    try:
        return str(_read_card(folder)["format"]).startswith(CARD_FORMAT)
    except (OSError, ValueError, KeyError, TypeError):
        return False
