"""A trainer program on a worker of a cluster. `simulate` starts it there as it does on its own machine.

Knows no cluster.
"""

from __future__ import annotations

import json
import socket
import subprocess
import threading
from pathlib import Path
from typing import Any, Callable

from .. import _program
from . import frames
from .frames import Frame

NAME = "tributary-trainer"
#: What it means that a program ends as the dynamic linker does.
WITHOUT_LIBRARY = "because libtorch is missing or has another version: run `tributary get-libtorch` on that worker"


def find() -> Path:
    """The program, which lies beside `simulate`."""
    path = _program.find().with_name(NAME)
    if path.is_file():
        return path
    raise FileNotFoundError(f"the trainer program {path} does not exist")


class Trainer:
    """One program, which answers one call after the other. Frames are whole."""

    def __init__(self, start: Frame) -> None:
        self.start = start
        #: Held by whoever has a call to make.
        self.turn = threading.Lock()
        command = [str(_program.find()), "trainer", json.dumps(frames.header(start)["compute"])]
        self._end, theirs = socket.socketpair()
        # The program stays while this end is open.
        self._life, other = socket.socketpair()
        with theirs, other:
            self._program = subprocess.Popen(command, stdin=theirs.fileno(), stdout=other.fileno())
        #: Why it cannot work, if it said so.
        self.problem = frames.header(self._exchange(start, frames.alone)).get("Failed")

    def answer(self, call: Frame) -> Frame:
        """What it answers to a call. A refusal says which machine it comes from."""
        answer = frames.refusal(self.problem) if self.problem else self._exchange(call, frames.of_answer)
        refused = frames.header(answer).get("Refused")
        if isinstance(refused, dict):
            return frames.refusal(f"{socket.gethostname()}: {refused['Other']}")
        return answer

    def stop(self) -> None:
        """Ends it, also in the middle of a call."""
        self._program.kill()
        self._program.wait()

    def __del__(self) -> None:
        if hasattr(self, "_program"):
            self.stop()
            self._end.close()
            self._life.close()

    def _exchange(self, frame: Frame, following: Callable[[Any], int]) -> Frame:
        answer = None
        try:
            self._end.sendall(frame)
            answer = frames.receive(self._end, following)
            while answer is not None and frames.header(answer) == frames.PROGRESS:
                answer = frames.receive(self._end, following)
        except ConnectionError:
            pass
        if answer is None:
            status = self._program.wait()
            why = WITHOUT_LIBRARY if status == 127 else "possibly out of memory: see this worker's log"
            raise RuntimeError(f"{socket.gethostname()}: {NAME} ended with status {status}, {why}")
        return answer
