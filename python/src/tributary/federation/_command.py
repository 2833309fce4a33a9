"""Runs commands of ``tributary`` and reads their JSON output. It knows no particular command."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from .._messages import usage_error, warn, with_arguments
from .._program import MISUSED, _lines, _option, find
from .._progress import Display

#: Seconds that an interrupted command has to print the identifier of its still-running job before being killed.
STOP_SECONDS = 3.0
#: Seconds that an interrupted submission gets to finish, so that its identifier is not lost.
FINISH_SECONDS = 30.0
#: Matches ``--job ID`` in the hint that an interrupted command prints about reattaching to its job.
JOB_OPTION = re.compile(r"--job ([\w.-]+)")


class FederationError(RuntimeError):
    """A command or a job has failed. The message is that of the command, or the job's failure reason."""

    def __init__(
        self, message: str, code: int | None = None, job: str | None = None
    ) -> None:
        super().__init__(message)
        #: The command's exit code, if a command has failed.
        self.code = code
        #: The identifier of the job, if one is known.
        self.job = job


@dataclass
class Output:
    """What a command has printed."""

    text: str = ""
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    failure: list[str] = field(default_factory=list)

    def json(self) -> Any:
        """The standard output, parsed."""
        try:
            return json.loads(self.text)
        except ValueError:
            raise FederationError(
                f"{find()} printed no JSON: is it of the same version as this package?"
            ) from None

    def last_line(self) -> str:
        """The last line of the standard output, where commands print the identifier of what they have created."""
        return self.text.strip().rpartition("\n")[2]

    def take(self, line: str, echo: bool) -> None:
        """Files a line of the standard error stream as a part of the failure, a warning or a note."""
        if self.failure or line.startswith("error: "):
            self.failure.append(line)
        elif line.startswith("warning: "):
            self.warnings.append(line.removeprefix("warning: "))
        elif line:
            self.notes.append(line.removeprefix("note: "))
            if echo:
                Display().say(with_arguments(line))

    def error_message(self) -> str:
        """The command's error without its prefix; empty if there is none."""
        return "\n".join(self.failure).strip().removeprefix("error: ")


def command_line(
    command: str, options: Mapping[str, Any], arguments: Sequence[Any]
) -> list[str]:
    """Builds argv. Option values follow ``=`` and positional arguments follow ``--``, so none parses as an option."""
    words = [word for name, value in options.items() for word in _option(name, value)]
    return [
        str(find()),
        "tributary",
        *command.split(),
        *words,
        "--",
        *map(str, arguments),
    ]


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
    with tempfile.TemporaryFile() as stdout:
        # In a session of its own the command does not get the terminal's Ctrl-C in the middle of a submission.
        with subprocess.Popen(
            command_line(command, options, arguments),
            stdin=subprocess.DEVNULL,
            stdout=stdout,
            stderr=subprocess.PIPE,
            start_new_session=True,
        ) as child:
            assert child.stderr is not None
            try:
                for lines in _lines(child.stderr):
                    for line in lines:
                        output.take(line, echo)
                code = child.wait()
            except KeyboardInterrupt:
                rest = _stop(child, finishes=comeback is not None)
                stdout.seek(0)
                output.text = stdout.read().decode(errors="replace")
                if comeback is not None and child.returncode == 0:
                    Display().say(
                        f"The submission completed despite the interruption: {comeback.format(output.last_line())} "
                        "reattaches to it."
                    )
                elif job := _job_in([*output.notes, rest]):
                    Display().say(comeback_hint(job))
                raise
            except BaseException:
                child.kill()
                raise
        stdout.seek(0)
        output.text = stdout.read().decode(errors="replace")
    if code != 0:
        raise _error(command, code, output)
    warn(output.warnings)
    return output


def comeback_hint(job: str) -> str:
    """What is printed when a wait for a job is interrupted."""
    return f"The job is still running: federation.job({job!r}).wait() reattaches to it, and .cancel() ends it."


def _stop(child: subprocess.Popen[bytes], finishes: bool) -> str:
    """Ends a command, and returns the part of its standard error output that had not been read yet."""
    try:
        if not finishes:
            child.send_signal(signal.SIGINT)
        _, rest = child.communicate(
            timeout=FINISH_SECONDS if finishes else STOP_SECONDS
        )
        return rest.decode(errors="replace")
    except subprocess.TimeoutExpired:
        return ""
    finally:
        child.kill()


def _job_in(lines: Sequence[str]) -> str | None:
    jobs: list[str] = JOB_OPTION.findall("\n".join(lines))
    return jobs[-1] if jobs else None


def _error(command: str, code: int, output: Output) -> FederationError:
    message = output.error_message()
    if code == MISUSED:
        message = f"{usage_error(message)}\nKeyword arguments are the options of `tributary {command} --help`"
    else:
        message = with_arguments(message)
    if not message:
        ending = signal.Signals(-code).name if code < 0 else f"exit code {code}"
        message = "\n".join(
            [f"`tributary {command}` ended with {ending}", *output.notes[-5:]]
        )
    return FederationError(message, code, _job_in([*output.notes, *output.failure]))
