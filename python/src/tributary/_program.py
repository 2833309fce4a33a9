"""The program `simulate`: where it is, and calls that are watched.

Knows no scenario and no results.
"""

from __future__ import annotations

import json
import os
import selectors
import signal
import subprocess
import sys
from importlib import metadata
from pathlib import Path
from typing import IO, Any, Iterator, Mapping, Optional, Union

from ._messages import usage_error, with_arguments
from ._progress import Display

NAME = "simulate"
#: Names another program, for those who develop it.
VARIABLE = "TRIBUTARY_SIMULATE"
PACKAGE = "tributary-federated"
#: The exit code for a command line that is wrong.
MISUSED = 2
#: Seconds after which something is drawn again although nothing was told.
SILENCE = 1.0


class SimulationError(RuntimeError):
    """The simulator failed. The exception carries its error message."""

    def __init__(self, message: str, code: int, folder: Optional[Path] = None) -> None:
        super().__init__(message)
        #: The simulator's exit code: 3 if evidence failed verification, negative if a signal ended the process.
        self.code = code
        #: The results folder, which may contain partial results.
        self.folder = folder

    def __reduce__(self) -> tuple[Any, ...]:
        # Worker processes, such as those of scikit-learn's n_jobs, send errors back as pickles.
        return type(self), (str(self), self.code, self.folder)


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


def call(command: str, file: Union[Path, list[Path]], out: Path, options: Mapping[str, Any], display: Display) -> None:
    """Runs a command over a file and shows how far it is. Whatever interrupts this ends the program, too.

    Raises ``SimulationError`` if the program fails.
    """
    form = "json" if display.shown else "none"
    # Commands that take no time have no progress: their callers say None.
    options = {**options, "progress": options.get("progress", form), "out": out}
    words = [word for name, value in options.items() for word in _option(name, value)]
    # `simulate` has a command of several words only under the name `tributary`.
    names = ["tributary", *command.split()] if " " in command else [command]
    failure: list[str] = []
    with subprocess.Popen(
        [find(), *names, *words, "--", *(file if isinstance(file, list) else [file])],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
    ) as child:
        assert child.stderr is not None
        try:
            for lines in _lines(child.stderr):
                for line in lines:
                    event = _event(line)
                    if event:
                        display.take(event)
                    elif failure or line.startswith("error: "):
                        failure.append(line)
                    else:
                        display.hear(line)
                display.draw()
            code = child.wait()
        except BaseException:
            child.kill()
            raise
        finally:
            display.close()
    if code != 0:
        said = "\n".join(failure).strip().removeprefix("error: ")
        if code == MISUSED:
            said = usage_error(said)
            said += f"\nOptions are those of `tributary {command} --help`; change other settings in the job or scenario"
        elif command != "convert":
            # The options of `convert` have no equivalent in Python.
            said = with_arguments(said)
        how = signal.Signals(-code).name if code < 0 else f"exit code {code}"
        raise SimulationError(said or f"`tributary {command}` ended with {how}", code, out)


def _option(name: str, value: Any) -> list[str]:
    """``no_comparisons=True`` is ``--no-comparisons``; what is ``None`` or ``False`` is left out. A list repeats the option."""
    if isinstance(value, (list, tuple)):
        return [word for each in value for word in _option(name, each)]
    flag = "--" + name.replace("_", "-")
    if value is None or value is False:
        return []
    return [flag] if value is True else [f"{flag}={value}"]


def _lines(stream: IO[bytes]) -> Iterator[list[str]]:
    """What a program writes, as it comes; no line whenever it was silent for a while."""
    rest = b""
    with selectors.DefaultSelector() as selector:
        selector.register(stream, selectors.EVENT_READ)
        while True:
            if not selector.select(SILENCE):
                yield []
                continue
            new = os.read(stream.fileno(), 1 << 16)
            *lines, rest = (rest + new).split(b"\n")
            if not new and rest:
                lines = [rest]
            yield [line.decode(errors="replace") for line in lines]
            if not new:
                return


def _event(line: str) -> Union[dict[str, Any], None]:
    if not line.startswith('{"event":'):
        return None
    try:
        event = json.loads(line)
    except ValueError:
        return None
    return event if isinstance(event, dict) else None
