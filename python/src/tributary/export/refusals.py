"""Why a module cannot be trained by Tributary, and where in its source that is."""

from __future__ import annotations

import linecache
import re
import traceback
from dataclasses import dataclass
from itertools import dropwhile, takewhile
from pathlib import Path
from typing import TYPE_CHECKING, Iterable, Optional

if TYPE_CHECKING:
    from types import FrameType, TracebackType

    from torch import fx, nn

#: A call in the text that PyTorch keeps of each operation.
CALL = re.compile(r'File "(?P<file>[^"\n]+)", line (?P<line>\d+), in [^\n]*\n\s*(?P<code>[^\n]*)')
OWN = str(Path(__file__).parent)


class ExportError(ValueError):
    """Tributary cannot train the module as it is. The message gives the location and an alternative."""

    #: Whether only the export is at fault, so that plain PyTorch may still train the module.
    is_unsupported = False
    #: The metrics that are no means over records, if those are the cause.
    whole_metrics: tuple[str, ...] = ()


def unsupported(problem: str) -> ExportError:
    """Returns the error for something that PyTorch can do, and a job's network cannot."""
    error = ExportError(problem)
    error.is_unsupported = True
    return error


class Refused(Exception):
    """The same where only the problem is known."""


@dataclass(frozen=True)
class Place:
    """Where in a module something happens."""

    #: The submodule's name; empty for the module itself.
    submodule: str = ""
    #: ``net.py:12: x = self.norm(x)``; empty where all of the source is PyTorch's own.
    line: str = ""

    def error(self, problem: str, *more: str) -> ExportError:
        """The error for a problem there."""
        where = [self.submodule and f"in {self.submodule}", self.line and f"at {self.line}"]
        return unsupported("\n  ".join([problem, *filter(None, where), *more]))


def of_node(node: fx.Node) -> Place:
    """Where an exported operation comes from."""
    path = [name for name, _ in node.meta.get("nn_module_stack", {}).values()]
    calls = [call for call in CALL.finditer(node.meta.get("stack_trace") or "") if not _is_torch(call["file"])]
    calls = [call for call in calls if not call["file"].startswith(OWN)]
    line = _line(calls[-1]["file"], int(calls[-1]["line"]), calls[-1]["code"]) if calls else ""
    return Place(path[-1] if path else "", line)


def of_error(module: nn.Module, trace: Optional[TracebackType]) -> Place:
    """Where in the module's source an error was raised."""
    return _of_frames(module, reversed(list(traceback.walk_tb(trace))))


def of_call(module: nn.Module) -> Place:
    """Where in the module's source the function is called that is running."""
    return _of_frames(module, traceback.walk_stack(None))


def _of_frames(module: nn.Module, frames: Iterable[tuple[FrameType, int]]) -> Place:
    """Frames go from the innermost call outwards. The module's are those between two of this package."""

    def is_own(call: tuple[FrameType, int]) -> bool:
        return call[0].f_code.co_filename.startswith(OWN)

    frames = (call for call in frames if not _intercepts(call[0].f_code.co_filename))
    within = list(takewhile(lambda call: not is_own(call), dropwhile(is_own, frames)))
    names = {id(part): name for name, part in module.named_modules()}
    parts = [names[id(frame.f_locals["self"])] for frame, _ in within if id(frame.f_locals.get("self")) in names]
    calls = [(frame.f_code.co_filename, number) for frame, number in within]
    lines = [_line(file, number, linecache.getline(file, number)) for file, number in calls if not _is_torch(file)]
    return Place(parts[0] if parts else "", lines[0] if lines else "")


def _intercepts(file: str) -> bool:
    """Whether a file's code runs between a module and the PyTorch functions that it calls."""
    return file == str(Path(OWN, "substitutes.py"))


def _line(file: str, number: int, code: str) -> str:
    return f"{Path(file).name}:{number}: {code.strip()}".rstrip(": ")


def _is_torch(file: str) -> bool:
    import torch

    return file == "<string>" or file.startswith(str(Path(torch.__file__).parent))
