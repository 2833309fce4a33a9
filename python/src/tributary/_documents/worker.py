"""Converts files in one child process for each core, so that a file which hangs or crashes a library costs only itself."""

from __future__ import annotations

import ctypes
import gc
import json
import math
import os
import resource
import signal
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from multiprocessing.connection import Connection, Pipe, wait
from pathlib import Path
from typing import Any

from .formats import read_document
from .text import DAMAGED, Refused

#: The largest text that the programs read as one record.
MAX_TEXT_BYTES = 64 << 20
#: A process is replaced once earlier files have left it this much larger.
_MAX_GROWTH = 256 << 20
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3


@dataclass
class Result:
    """A file's text and the counts of what was left out, or the reason why it has no text."""

    text: str = ""
    left_out: dict[str, int] = field(default_factory=dict)
    problem: str = ""
    #: Whether the file would be refused again under the same limits.
    is_lasting: bool = True


def convert_files(folder: Path, names: Iterable[str], seconds: int, mebibytes: int) -> Iterator[tuple[str, Result]]:
    """Yields each name with its result, in the order in which they finish."""
    children: dict[Connection, int] = {}
    busy: dict[Connection, str] = {}

    def end(child: Connection) -> int:
        child.close()
        return os.waitstatus_to_exitcode(os.waitpid(children.pop(child), 0)[1])

    def collect() -> tuple[str, Result]:
        ready = wait(list(busy))
        child = next(each for each in busy if each in ready)
        try:
            fields, is_worn = json.loads(child.recv_bytes())
        except (EOFError, OSError):
            code = end(child)
            # The system kills a process when the whole machine is short of memory.
            return busy.pop(child), Result(
                problem=_describe_exit(code, seconds, mebibytes), is_lasting=code != -signal.SIGKILL
            )
        if is_worn:
            end(child)
        return busy.pop(child), Result(**fields)

    cores = count_cores()
    try:
        for name in names:
            finished = [collect()] if len(busy) == cores else []
            child = next((each for each in children if each not in busy), None) or _start(children, seconds, mebibytes)
            busy[child] = name
            with suppress(BrokenPipeError):
                child.send_bytes(os.fsencode(folder / name))
            yield from finished
        while busy:
            yield collect()
    finally:
        for child in list(children):
            os.kill(children[child], signal.SIGKILL)
            end(child)


def count_cores() -> int:
    """The number of cores that this process may use, also within a container's quota."""
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    with suppress(OSError, ValueError):
        quota, period = map(int, Path("/sys/fs/cgroup/cpu.max").read_bytes().split())
        return min(cores, math.ceil(quota / period))
    return cores


def describe_failure(error: OSError) -> str:
    """The refusal of a file that cannot be read."""
    return f"cannot be read ({error.strerror}): check its permissions and its disk"


def _describe_exit(code: int, seconds: int, mebibytes: int) -> str:
    if code == -signal.SIGALRM:
        return f"exceeds the time limit of {seconds} s: split it, or raise --max-seconds of `tributary convert`"
    return (
        f"needs more than {mebibytes} MiB of memory, or crashed its reader: split it, export it again, or raise "
        "--max-memory of `tributary convert`"
    )


def _start(children: dict[Connection, int], seconds: int, mebibytes: int) -> Connection:
    ours, theirs = Pipe()
    children[ours] = os.fork()
    if children[ours] == 0:
        try:
            # Each child must notice when the conversion ends.
            for other in children:
                other.close()
            _serve(theirs, seconds, mebibytes)
        finally:
            os._exit(1)
    theirs.close()
    return ours


def _serve(parent: Connection, seconds: int, mebibytes: int) -> None:
    # Neither a library's warning nor a core dump may spread a document's content.
    for stream in (1, 2):
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    # Unclosed tags nest a page deeply.
    sys.setrecursionlimit(20_000)
    gc.freeze()
    gc.set_threshold(50_000)
    # Otherwise glibc returns the pixels of each page to the system, and fetching them again takes longer than rendering.
    with suppress(AttributeError):
        ctypes.CDLL(None).mallopt(_M_MMAP_THRESHOLD, 32 << 20)
        ctypes.CDLL(None).mallopt(_M_TRIM_THRESHOLD, 128 << 20)
    initial = mapped = _mapped_bytes()
    while True:
        path = Path(os.fsdecode(parent.recv_bytes()))
        # Only Linux enforces the limit. A lower hard limit stays in force.
        if mapped:
            with suppress(ValueError):
                resource.setrlimit(
                    resource.RLIMIT_AS, (mapped + (mebibytes << 20), resource.getrlimit(resource.RLIMIT_AS)[1])
                )
        signal.alarm(seconds)
        fields = _read(path)
        signal.alarm(0)
        mapped = _mapped_bytes()
        # A library that has failed may be left in any state.
        is_worn = mapped - initial > _MAX_GROWTH or fields.get("problem", "").startswith(DAMAGED)
        parent.send_bytes(json.dumps([fields, is_worn]).encode())


def _mapped_bytes() -> int:
    with suppress(FileNotFoundError):
        return int(Path("/proc/self/statm").read_bytes().split()[0]) * resource.getpagesize()
    return 0


def _read(path: Path) -> dict[str, Any]:
    left_out: Counter[str] = Counter()
    try:
        data = path.read_bytes()
    except OSError as error:
        return {"problem": describe_failure(error), "is_lasting": False}
    try:
        text = read_document(path.name, data, left_out)
    except Refused as refusal:
        return {"problem": str(refusal)}
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - the libraries raise any type, with messages that may quote the content.
        return {"problem": f"{DAMAGED} ({type(error).__name__})"}
    if len(text.encode()) > MAX_TEXT_BYTES:
        return {"problem": "has more than 64 MiB of text: split it"}
    return {"text": text, "left_out": +left_out}
