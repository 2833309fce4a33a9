"""Commands on the folder of a tuned language model, whether it comes from a simulation or from real agencies."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Union

from ._messages import warn
from ._program import Output, SimulationError, call
from ._progress import without_progress
from .model import check_holds_no_pretrained_model

#: A question, the messages of a conversation so far, or a text for each column of the prompt.
Prompt = Union[str, Sequence[Mapping[str, Any]], Mapping[str, Any]]

#: What PEFT loads.
ADAPTER_FILES = ("adapter_config.json", "adapter_model.safetensors")
#: What ``save`` puts beside them, if the run has it. A later stage starts from ``model.safetensors``.
DOCUMENT_FILES = ("model.safetensors", "model-card.md", "model-card.json", "privacy-statement.json")


def generate_text(folder: Path, prompt: Prompt, max_new_tokens: int, temperature: float, seed: int) -> str:
    """Returns what the model in ``folder`` writes after ``prompt``."""
    question: dict[str, Any]
    if isinstance(prompt, str):
        question = {"question": prompt}
    elif isinstance(prompt, Mapping):
        question = {"ask": [f"{column}={text}" for column, text in prompt.items()]}
    else:
        question = {"messages": json.dumps(list(prompt))}
    options = {**question, "tokens": max_new_tokens, "temperature": temperature, "seed": seed, "no_base": True, "progress": None}
    output = Output()
    try:
        return call("model generate", folder, None, options, without_progress(notes=False), output).text.removesuffix("\n")
    except SimulationError as error:
        problem = output.last("error")
        if not any(option["name"] == "ask" for option in problem.get("options", [])):
            raise
        advice = f"pass a dictionary with a text for each column of the prompt ({problem['text']})"
        raise SimulationError(advice, error.code, folder) from None


def save_adapters(folder: Path, target: Path) -> Path:
    """Copies the model in ``folder``, with its documents, into the folder ``target``."""
    check_holds_no_pretrained_model(target)
    target.mkdir(parents=True, exist_ok=True)
    documents = [name for name in DOCUMENT_FILES if (folder / name).is_file()]
    if not target.samefile(folder):
        for name in (*ADAPTER_FILES, *documents):
            shutil.copyfile(folder / name, target / name)
    return target


def save_merged(folder: Path, target: Path) -> Path:
    """Merges the model in ``folder`` into its base, and writes the result into the folder ``target``."""
    output = call("model export", folder, target, {"merged": True, "progress": None}, without_progress(notes=False))
    warn(output.warnings)
    return target
