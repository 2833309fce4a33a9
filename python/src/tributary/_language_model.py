"""Commands on the folder of a tuned language model, whether it comes from a simulation or from real agencies."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Union

from ._program import SimulationError, find
from .model import check_holds_no_pretrained_model

#: A question, the messages of a conversation so far, or a text for each column of the prompt.
Prompt = Union[str, Sequence[Mapping[str, Any]], Mapping[str, Any]]

#: What PEFT loads.
ADAPTER_FILES = ("adapter_config.json", "adapter_model.safetensors")
#: What ``save`` puts beside them, if the run has it. A later stage starts from ``model.safetensors``.
DOCUMENT_FILES = ("model.safetensors", "model-card.md", "model-card.json", "privacy-statement.json")


def run_command(words: list[str], folder: Path) -> str:
    """Runs a command on the model in ``folder``, and returns its output. Raises ``SimulationError`` if it fails."""
    command = [str(find()), *words, "--", str(folder)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, encoding="utf-8", check=False)
    if done.returncode:
        message = done.stderr.rpartition("error: ")[2].strip()
        if message.startswith("--ask"):
            message = f"pass a dictionary with a text for each column of the prompt ({message})"
        raise SimulationError(message, done.returncode, folder)
    return done.stdout


def generate_text(folder: Path, prompt: Prompt, max_new_tokens: int, temperature: float, seed: int) -> str:
    """Returns what the model in ``folder`` writes after ``prompt``."""
    if isinstance(prompt, str):
        question = [f"--question={prompt}"]
    elif isinstance(prompt, Mapping):
        question = [f"--ask={column}={text}" for column, text in prompt.items()]
    else:
        question = [f"--messages={json.dumps(list(prompt))}"]
    options = [f"--tokens={max_new_tokens}", f"--temperature={temperature}", f"--seed={seed}", "--no-base"]
    return run_command(["generate", *question, *options], folder).removesuffix("\n")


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
    run_command(["tributary", "model", "export", "--merged", f"--out={target}"], folder)
    return target
