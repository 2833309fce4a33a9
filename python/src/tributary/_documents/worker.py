"""Converts one file in a process of its own, so that a file which hangs or crashes a library costs only itself."""

from __future__ import annotations

import json
import os
import resource
import signal
import sys
from collections import Counter
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from .formats import read_document
from .text import DAMAGED, Refused

#: The largest text that the programs read as one record.
MAX_TEXT_BYTES = 64 << 20


def convert_file(path: Path, seconds: int, mebibytes: int) -> tuple[bytes, dict[str, int]]:
    """Returns the file's text in UTF-8 and the counts of what was left out. Raises ``Refused``."""
    _warm_up()
    reading, writing = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.close(reading)
            _limit_process(seconds, mebibytes)
            with open(writing, "w", encoding="ascii") as answer:
                json.dump(_read(path), answer)
            os._exit(0)
        finally:
            os._exit(1)
    os.close(writing)
    with open(reading, "rb") as pipe:
        received = pipe.read()
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    if code == -signal.SIGALRM:
        raise Refused(f"exceeds the time limit of {seconds} s: split it, or raise --max-seconds of `tributary convert`")
    if code:
        raise Refused(
            f"needs more than {mebibytes} MiB of memory, or crashed its reader: split it, export it again, or raise "
            "--max-memory of `tributary convert`"
        )
    result = json.loads(received)
    if "problem" in result:
        raise Refused(result["problem"])
    return result["text"].encode(), result["left_out"]


@cache
def _warm_up() -> None:
    """Lets the HTML libraries compile their patterns once, instead of in every child process."""
    read_document("page.html", b"text", Counter())


def _limit_process(seconds: int, mebibytes: int) -> None:
    # Neither a library's warning nor a core dump may spread a document's content.
    for stream in (1, 2):
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    signal.signal(signal.SIGALRM, signal.SIG_DFL)
    signal.alarm(seconds)
    # Unclosed tags nest a page deeply.
    sys.setrecursionlimit(20_000)
    # Only Linux has this file and enforces the limit. A lower hard limit stays in force.
    with suppress(FileNotFoundError, ValueError):
        mapped = int(Path("/proc/self/statm").read_bytes().split()[0]) * resource.getpagesize()
        resource.setrlimit(resource.RLIMIT_AS, (mapped + (mebibytes << 20), resource.getrlimit(resource.RLIMIT_AS)[1]))


def _read(path: Path) -> dict[str, Any]:
    left_out: Counter[str] = Counter()
    try:
        text = read_document(path.name, path.read_bytes(), left_out)
    except Refused as refusal:
        return {"problem": str(refusal)}
    except MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - the libraries raise any type, with messages that may quote the content.
        return {"problem": f"{DAMAGED} ({type(error).__name__})"}
    if len(text.encode()) > MAX_TEXT_BYTES:
        return {"problem": "has more than 64 MiB of text: split it"}
    return {"text": text, "left_out": +left_out}
