"""The program `simulate`: where it is, and the one place that runs its commands and reads their events.

Knows no scenario and no results.
"""

from __future__ import annotations

import json
import os
import selectors
import signal
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from importlib import metadata
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Iterable, Iterator, Mapping, Optional, Sequence, Union

from ._messages import Event, spell
from ._progress import Display, without_progress

if TYPE_CHECKING:
    from ._experiment.server import Server

NAME = "simulate"
#: Names another program, for those who develop it.
VARIABLE = "TRIBUTARY_SIMULATE"
PACKAGE = "tributary-federated"
#: The version against which the trainer is compiled.
TORCH_VERSION = "2.13"
#: Makes the program write JSON events instead of messages.
EVENTS = "TRIBUTARY_EVENTS"
#: The exit code for a command line that is wrong.
MISUSED = 2
#: The code of an error that has none of its own.
UNCLASSIFIED = "failed"
#: Seconds after which something is drawn again although nothing was told.
SILENCE = 1.0
#: Seconds that an interrupted command has for its last events, and that a submission has to finish.
STOP_SECONDS, FINISH_SECONDS = 3.0, 30.0


class SimulationError(RuntimeError):
    """The simulator failed. The exception carries its error message."""

    def __init__(self, message: str, code: int, folder: Optional[Path] = None, error_code: str = UNCLASSIFIED) -> None:
        super().__init__(message)
        #: The simulator's exit code: 3 if evidence failed verification, negative if a signal ended the process.
        self.code = code
        #: The results folder, which may contain partial results.
        self.folder = folder
        #: The kind of the error, such as ``"table"``, which survives any rewording of the message.
        self.error_code = error_code

    def __reduce__(self) -> tuple[Any, ...]:
        # Worker processes, such as those of scikit-learn's n_jobs, send errors back as pickles.
        return type(self), (str(self), self.code, self.folder, self.error_code)


@dataclass
class Output:
    """What a command has written."""

    #: The standard output.
    text: str = ""
    #: The exit code, which is negative if a signal ended the command.
    code: Optional[int] = None
    #: The events other than those of progress, in order.
    events: list[Event] = field(default_factory=list)

    def take(self, lines: Iterable[str], shown: Display) -> None:
        """Reads lines of events, and shows them."""
        for event in map(_event, filter(None, lines)):
            if event["event"] not in ("doing", "round", "cell"):
                self.events.append(event)
            shown.take(event)

    def all(self, *kinds: str) -> list[Event]:
        """The events of these kinds."""
        return [event for event in self.events if event["event"] in kinds]

    def last(self, kind: str) -> Event:
        """The last event of a kind; empty if there is none."""
        return (self.all(kind) or [{}])[-1]

    @property
    def warnings(self) -> list[str]:
        """The texts of the warnings."""
        return [spell(event) for event in self.all("warning")]

    @property
    def error_code(self) -> str:
        """The code of the error with which the command has failed."""
        return str(self.last("error").get("code", UNCLASSIFIED))

    def problem(self, command: str) -> str:
        """Why the command has failed."""
        if error := self.last("error"):
            advice = f"\nOptions are those of `tributary {command} --help`" if self.code == MISUSED else ""
            return spell(error) + advice
        code = self.code or 0
        ending = signal.Signals(-code).name if code < 0 else f"exit code {code}"
        return "\n".join([f"`tributary {command}` ended with {ending}", *map(spell, self.all("text", "note")[-5:])])


def find() -> Path:
    """The program that came with this package. Never one of the ``PATH``, where another may have its name."""
    named = os.environ.get(VARIABLE)
    for path in [Path(named)] if named else _places():
        if path.is_file():
            return path
    if named:
        raise FileNotFoundError(f"{VARIABLE} names {named}, which is not a file")
    raise FileNotFoundError(
        f"the program `{NAME}` is neither in the environment of this package nor beside {sys.executable}: install the "
        f"package with pip, or set {VARIABLE} to the program's path"
    )


def _places() -> Iterator[Path]:
    try:
        files = metadata.files(PACKAGE)
    except metadata.PackageNotFoundError:
        files = None
    yield from (Path(file.locate()) for file in files or [] if file.name == NAME)
    yield Path(sys.executable).with_name(NAME)


def start(command: str, options: Mapping[str, Any], arguments: Sequence[Any], **process: Any) -> subprocess.Popen[bytes]:
    """Starts a command that writes events. Values follow ``=`` and arguments ``--``, so none parses as an option."""
    words = [word for name, value in options.items() for word in _option(name, value)]
    line = [str(find()), "tributary", *command.split(), *words, "--", *map(str, arguments)]
    return subprocess.Popen(line, stdin=subprocess.DEVNULL, env={**_libtorch(), **os.environ, EVENTS: "json"}, **process)


def _libtorch() -> dict[str, str]:
    """The variable that names the libtorch of this interpreter's ``torch``, which may lie outside the package's environment."""
    try:
        torch = metadata.distribution("torch")
    except metadata.PackageNotFoundError:
        return {}
    return {"LIBTORCH": str(torch.locate_file("torch"))} if torch.version.startswith(f"{TORCH_VERSION}.") else {}


def watch(
    command: str,
    options: Mapping[str, Any],
    arguments: Sequence[Any],
    shown: Display,
    output: Output,
    submits: bool = False,
    server: Optional[Server] = None,
) -> None:
    """Runs a command to its end, shows its events, and collects all that it writes in ``output``.

    Whatever interrupts this ends the command too, unless it ``submits`` something whose identifier would be lost.
    Meanwhile ``server`` answers the command's calls.
    """
    # In a session of its own a command does not get the terminal's Ctrl-C.
    with (
        tempfile.TemporaryFile() as stdout,
        start(command, options, arguments, stdout=stdout, stderr=subprocess.PIPE, start_new_session=submits) as child,
    ):
        assert child.stderr is not None
        try:
            for lines in _lines(child.stderr, server):
                output.take(lines, shown)
                shown.draw()
            child.wait()
        except KeyboardInterrupt:
            output.take(_stop(child, submits), without_progress(notes=False))
            raise
        finally:
            child.kill()
            shown.close()
            stdout.seek(0)
            output.code, output.text = child.wait(), stdout.read().decode(errors="replace")


def call(
    command: str,
    file: Union[Path, list[Path]],
    out: Optional[Path],
    options: Mapping[str, Any],
    shown: Display,
    output: Optional[Output] = None,
    server: Optional[Server] = None,
) -> Output:
    """Runs a command over local files, and shows how far it is. A caller that needs the events of a failure gives ``output``.

    Raises ``SimulationError`` if the program fails.
    """
    # Commands that take no time have no progress: their callers say None.
    options = {**options, "progress": options.get("progress", "json" if shown.shown else "none"), "out": out}
    output, files = output or Output(), file if isinstance(file, list) else [file]
    watch(command, {**options, **(server.options if server else {})}, files, shown, output, server=server)
    if output.code:
        advice = "; change other settings in the job or scenario" if output.code == MISUSED else ""
        raise SimulationError(output.problem(command) + advice, output.code, out or files[0], output.error_code)
    return output


def _stop(child: subprocess.Popen[bytes], may_finish: bool) -> list[str]:
    """Ends a command, or waits for it, and returns the lines that had not been read yet."""
    if not may_finish:
        child.kill()
    try:
        return child.communicate(timeout=FINISH_SECONDS if may_finish else STOP_SECONDS)[1].decode(errors="replace").split("\n")
    except subprocess.TimeoutExpired:
        return []


def _option(name: str, value: Any) -> list[str]:
    """``no_comparisons=True`` is ``--no-comparisons``; what is ``None`` or ``False`` is left out. A list repeats the option."""
    if name == "missing" and isinstance(value, Mapping):
        value = [_missing_in(column, texts) for column, texts in value.items()]
    if name == "list_format" and isinstance(value, Mapping):
        value = [f"{column}={text}" for column, text in value.items()]
    if isinstance(value, (list, tuple)):
        return [word for each in value for word in _option(name, each)]
    flag = "--" + name.replace("_", "-")
    if value is None or value is False:
        return []
    return [flag] if value is True else [f"{flag}={value}"]


def _missing_in(column: object, texts: Any) -> Optional[str]:
    """The value of ``--missing`` that makes one text, or several, missing in one column."""
    listed = [texts] if isinstance(texts, str) or not isinstance(texts, Iterable) else texts
    name, *quoted = ('"' + str(text).replace('"', '""') + '"' for text in (column, *listed))
    return f"{name}={','.join(quoted)}" if quoted else None


def _lines(stream: IO[bytes], server: Optional[Server] = None) -> Iterator[list[str]]:
    """What a program writes, as it comes; no line whenever it was silent for a while."""
    rest = b""
    with selectors.DefaultSelector() as selector:
        selector.register(stream, selectors.EVENT_READ)
        if server:
            server.register(selector)
        while True:
            ready = [key for key, _ in selector.select(SILENCE)]
            for key in ready:
                if key.data:
                    key.data()
            if all(key.data for key in ready):
                yield []
                continue
            new = os.read(stream.fileno(), 1 << 16)
            *lines, rest = (rest + new).split(b"\n")
            if not new and rest:
                lines = [rest]
            yield [line.decode(errors="replace") for line in lines]
            if not new:
                return


def _event(line: str) -> Event:
    """Parses a line. Only a program that could not start, or was killed within a line, writes something else than events."""
    try:
        event = json.loads(line)
    except ValueError:
        event = None
    return event if isinstance(event, dict) and "event" in event else {"event": "text", "text": line}
