"""Runs commands of ``tributary`` and reads their JSON output. It knows no particular command."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from .. import _program
from .._messages import Message, warn
from .._progress import Display, without_progress


class FederationError(RuntimeError):
    """A command or a job has failed. The message is that of the command, or the job's failure reason."""

    def __init__(
        self, message: str, code: int | None = None, job: str | None = None, error_code: str = _program.UNCLASSIFIED
    ) -> None:
        super().__init__(message)
        #: The command's exit code, if a command has failed.
        self.code = code
        #: The identifier of the job, if one is known.
        self.job = job
        #: The kind of the error, such as ``"budget_exceeded"``, which survives any rewording of the message.
        self.error_code = error_code


class Output(_program.Output):
    """What a command has printed."""

    def json(self) -> Any:
        """The standard output, parsed. Its warnings and notes that name options keep their events."""
        events = [*self.all("warning", "note"), *self.last("result").get("notes", [])]
        messages = {event["text"]: Message.of(event, event["text"]) for event in events if event.get("options")}

        def attach_events(fields: dict[str, Any]) -> dict[str, Any]:
            for name in ("warnings", "notes"):
                if isinstance(fields.get(name), list):
                    fields[name] = [messages.get(str(text), text) for text in fields[name]]
            return fields

        try:
            return json.loads(self.text, object_hook=attach_events)
        except ValueError:
            raise FederationError(
                f"{_program.find()} printed no JSON: is it of the same version as this package?"
            ) from None

    def last_line(self) -> str:
        """The last line of the standard output, where commands print the identifier of what they have created."""
        return self.text.strip().rpartition("\n")[2]


def run(
    command: str,
    options: Mapping[str, Any],
    arguments: Sequence[Any] = (),
    *,
    echo: bool = False,
    comeback: str | None = None,
) -> Output:
    """Runs a command to its end, and issues its warnings as Python warnings.

    Args:
        command: Its words, such as ``"job status"``.
        options: Its options by their Python names. ``None`` and ``False`` are left out, and a list repeats an option.
        arguments: Its positional arguments.
        echo: Whether its notes are printed as they come.
        comeback: If the command submits a job or study and prints its identifier, the Python call to reattach to that,
            with ``{}`` for the identifier. Such a command is allowed to finish when the caller is interrupted.

    Raises:
        FederationError: With the command's message.
    """
    output = Output()
    try:
        _program.watch(command, options, arguments, without_progress(notes=echo), output, submits=comeback is not None)
    except KeyboardInterrupt:
        if comeback is not None and output.code == 0:
            reattach = comeback.format(output.last_line())
            Display().say(f"The submission completed despite the interruption: {reattach} reattaches to it.")
        elif job := output.last("job"):
            Display().say(comeback_hint(job["id"]))
        raise
    if output.code:
        raise FederationError(output.problem(command), output.code, output.last("job").get("id"), output.error_code)
    warn(output.warnings)
    return output


def comeback_hint(job: str) -> str:
    """What is printed when a wait for a job is interrupted."""
    return f"The job is still running: federation.job({job!r}).wait() reattaches to it, and .cancel() ends it."
