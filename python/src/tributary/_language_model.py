"""Commands on the folder of a tuned language model, whether it comes from a simulation or from real agencies."""

from __future__ import annotations

import functools
import json
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Union

from ._messages import spell, warn
from ._program import Output, SimulationError, call
from ._progress import without_progress

#: A question or its file, the messages of a conversation so far, or a text for each column of the prompt.
Prompt = Union[str, Path, Sequence[Mapping[str, Any]], Mapping[str, Any]]


def generate_text(folder: Path, prompt: Prompt, sampling: Mapping[str, Any]) -> str:
    """Returns what the model in ``folder`` writes after ``prompt``. ``sampling`` has options of ``tributary model generate``."""
    options = {**sampling, "no_base": True, "progress": None}
    output = Output()
    try:
        with tempfile.TemporaryDirectory(prefix="tributary-") as scratch:
            given = _prompt_option(prompt, Path(scratch, "prompt.json"))
            call("model generate", folder, None, {**given, **options}, without_progress(notes=False), output)
    except SimulationError as error:
        problem = output.last("error")
        if not any(option["name"] == "ask" for option in problem.get("options", [])):
            raise
        advice = f"pass a dictionary with a text for each column of the prompt ({problem['text']})"
        raise SimulationError(advice, error.code, folder, error.error_code) from None
    _show_new_notes(*map(spell, output.all("note")))
    warn(output.warnings)
    return output.text.removesuffix("\n")


@functools.lru_cache(maxsize=1)
def _show_new_notes(*notes: str) -> None:
    """Shows notes, such as the device, unless they are those of the previous prompt."""
    for note in notes:
        without_progress().say(f"note: {note}")


def _prompt_option(prompt: Prompt, scratch: Path) -> dict[str, Path]:
    """The option that names the prompt's file. Any other prompt is written to ``scratch``."""
    if isinstance(prompt, Path):
        return {"prompt_file": prompt.expanduser().absolute()}
    question = prompt if isinstance(prompt, str) else None
    ask = [f"{column}={text}" for column, text in prompt.items()] if isinstance(prompt, Mapping) else []
    messages = None if isinstance(prompt, (str, Mapping)) else json.dumps(list(prompt))
    scratch.write_text(json.dumps([question, ask, messages]), encoding="utf-8")
    return {"prompt_values": scratch}


def save_merged(folder: Path, target: Path) -> Path:
    """Merges the model in ``folder`` into its base, and writes the result into the folder ``target``."""
    output = call("model export", folder, target, {"merged": True, "progress": None}, without_progress(notes=False))
    warn(output.warnings)
    return target
