"""From texts or pictures to a tuned language model or a classifier in one call."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import _scenario, _settings, _training
from ._given import check_list_format
from ._models.files import MODEL_FILE, ModelFiles
from ._models.labels import find_labels, single_classes
from ._models.verbs import ModelVerbs
from ._program import Output
from ._scenario import GIVEN, AnyPath
from ._texts import texts_file, to_plain, to_rows
from .fitting import Fitted
from .results import Run
from .run import run_draft


@dataclass(frozen=True, repr=False)
class Tuned(ModelVerbs):
    """A language model whose LoRA adapters a simulated federation has trained.

    The noise of a simulation gives no privacy, so the model is as confidential as the training texts.
    """

    #: The run: ``run.summary``, ``run.rounds``, ``run.privacy`` and all other results.
    run: Run

    def __repr__(self) -> str:
        sites, clauses = self.run.summary.get("sites", {}).get("agencies", []), []
        verdicts = {site["agency"]: site["gain_on_base"]["verdict"] for site in sites if "gain_on_base" in site}
        if verdicts:
            gaining = sum(verdict == "better" for verdict in verdicts.values())
            clauses.append(f"beats the base model at {gaining} of {len(self.run.summary['agencies'])} agencies")
        if losing := [agency for agency, verdict in verdicts.items() if verdict == "worse"]:
            clauses.append(f"worse at {', '.join(losing)}")
        clauses.append(f"tuned by a simulated federation: {self.run.folder}")
        return f"<{'; '.join(clauses)}>"

    @property
    def ratios_to_base(self) -> dict[str, float]:
        """For each agency with test texts of its own, the model's perplexity on them divided by the base's. Below 1 is a gain."""
        sites = self.run.summary.get("sites", {}).get("agencies", [])
        return {site["agency"]: site["shared_perplexity"] / site["base_perplexity"] for site in sites if "shared_perplexity" in site}

    @property
    def job(self) -> Path:
        """The job file with every setting that the run chose, to change, to simulate again, or to submit to real agencies."""
        return self.run._path(f"{GIVEN}/job.toml")

    def _read_files(self) -> ModelFiles:
        return ModelFiles.read(self.run._path(MODEL_FILE))

    def _summary(self) -> dict[str, Any]:
        return self.run.summary


def tune(
    texts: Any,
    base: AnyPath,
    *,
    target: str | Sequence[str] | None = None,
    text: str | Sequence[str] = (),
    codes: Any = None,
    multilabel: str | Sequence[str] = (),
    list_format: Mapping[str, str] | None = None,
    empty_means_none: str | Sequence[str] = (),
    prompt: str | None = None,
    keep: str | Sequence[str] = (),
    ignore: str | Sequence[str] = (),
    site: str | None = None,
    person: str | None = None,
    epsilon: float | None = 2.0,
    context: int | None = None,
    rank: int | None = None,
    passes: float | str | None = None,
    hours: float | None = None,
    positive: Any = None,
    picture: str | None = None,
    pattern: str | None = None,
    seed: Any = None,
    settings: Mapping[str, Any] | None = None,
    out: AnyPath | None = None,
    progress: bool = True,
    verbose: bool = False,
    **more: Any,
) -> Tuned | Fitted:
    """Tunes a pretrained model in a simulated federation. Most need the extra ``torch`` or ``transformers``.

    A language model gives a ``Tuned``, which generates text. An encoder of texts or pictures stays frozen and gets a
    classifier, which is returned as a ``Fitted``.

    Args:
        texts: A table file, a folder of documents or pictures, a data frame, or a list of dictionaries or of texts.
            PDF, Word, HTML, RTF and mail files are converted to text, which needs the extra ``documents``.
        base: The model's name on the Hugging Face hub, or its folder. A result of ``tune`` or ``fit``, or the model or
            release of a real job, is trained further, and the new model card lists all stages.
        target: The column to train on: conversations, answers, whole texts or labels. The usual names, such as
            ``messages``, ``completion``, ``text`` and ``label``, are detected automatically. A classifier on an encoder
            of texts may have several targets.
        text: The column that an encoder reads, or several. The classifier then also reads the other columns, as in ``fit``.
        codes: For a classifier, a public list of codes with their titles, as in ``fit``.
        multilabel: For a classifier, the targets whose cells list any number of codes.
        list_format: How such a target lists its codes, as in ``fit``.
        empty_means_none: Those of these targets whose missing cells mean that no code applies.
        prompt: The template that precedes each answer, with columns in braces, such as ``"Summarize: {report}"``.
        keep: Columns to add to the prompt, or the column that an encoder reads.
        ignore: Columns to leave out of the detected prompt.
        site: The column that identifies each row's agency. By default, rows are split randomly among five agencies. For
            a folder of documents, the subfolder names form the column ``label``.
        person: The column that identifies each row's person, for person-level instead of record-level privacy.
        epsilon: The simulated epsilon. ``None`` disables differential privacy.
        context: The maximum number of tokens per record, or per window of a plain text. By default it follows from the length
            of the texts. Longer records are truncated, and a warning counts them.
        rank: The rank of the adapters.
        passes: How often each text is used on average. ``"auto"``, the default, derives that from the job.
        hours: The most time that the job may take on one processor core of the largest agency. A longer job is shortened,
            and a decision says how much noise that adds.
        positive: For a classifier, the label whose probability is predicted.
        picture: The size to which pictures are converted, such as ``"224x224x3"``.
        pattern: The files of a folder that hold its records, such as ``"{person}/*.pdf"`` or ``"*/{label}/*.png"``.
            ``{person}`` makes the person the privacy unit. By default, a pattern is proposed from the files' names.
        seed: The seed of the split into agencies, the adapters' initial values and the noise.
        settings: Overrides of job and scenario settings, such as ``{"training.learning_rate": 0.001}``.
        out: The results folder. The default is a temporary folder, which is removed when Python ends.
        progress: Whether to show progress and notes. Warnings are always shown.
        verbose: Whether to print a line for every column and score. By default, columns with the same decision or warning share one line.
        more: ``learning_rate``, ``clip_norm``, ``delta``, ``sampling_rate``, ``test_share``, and options of
            ``tributary run``, such as ``rounds=20``.

    A fifth of the rows (``test_share``) is held out for evaluation. A classifier is compared with each agency's training
    alone, unless you pass ``no_comparisons=True``.

    Raises:
        SimulationError: If the simulator fails.
    """
    changes, more = _settings.split(more, settings)
    changes = {**_settings.for_seed(seed), **_settings.for_tuning(rank, passes), **changes}
    folder = _scenario.folder(out)
    options = {
        "base": os.path.expanduser(base), "target": target, "prompt": prompt, "site": site, "person": person,
        "context": context, "keep": column_names(keep), "ignore": column_names(ignore), "picture": picture,
        "positive": None if positive is None else label_text(positive), "pattern": pattern, "hours": hours,
        "text": column_names(text), "codes": _training.codes_file(codes, folder / GIVEN), "multilabel": column_names(multilabel),
        "list_format": check_list_format(list_format), "empty_means_none": column_names(empty_means_none),
    }
    rows = None if isinstance(texts, (str, os.PathLike)) else list(to_rows(texts))
    table, output = texts_file(texts if rows is None else rows, folder / GIVEN, pattern), Output()
    drafted = _training.draft(table, folder / GIVEN, epsilon, options, changes, output)
    if rank is not None:
        _settings.check_rank(output.last("draft"), changes)
    decisions = _training.show_decisions(drafted, verbose)
    is_classifier = output.last("draft")["is_classifier"]
    run = run_draft(folder, {"no_comparisons": not is_classifier, "verbose": bool(verbose), **more}, progress, tune)
    model = _classifier(run, rows, base, decisions) if is_classifier else Tuned(run)
    # Reading the model keeps copies of its files, which a later run may replace.
    _ = model.description
    return model


def _classifier(run: Run, rows: Sequence[Mapping[str, Any]] | None, base: AnyPath, decisions: tuple[dict[str, Any], ...]) -> Fitted:
    """The trained classifier, or a later stage of any model with fixed inputs. Labels have the types of ``rows``, or else of ``base``."""
    description = run.model.description
    labels = find_labels(description, [rows] if rows else [], base._labels() if isinstance(base, ModelVerbs) else None)
    return Fitted(run, single_classes(description, labels), decisions, _typed_labels=labels)


def label_text(label: Any) -> str:
    """A label as the programs read it from JSON lines."""
    value = json.loads(json.dumps(label, default=to_plain))
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    return value.strip() if isinstance(value, str) else json.dumps(value)


def column_names(columns: str | Sequence[str]) -> list[str]:
    """One column's name, or several, as a list."""
    return [columns] if isinstance(columns, str) else list(columns)
