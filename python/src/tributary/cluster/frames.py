"""What crosses between `simulate` and a trainer program, as bytes: a length, a JSON header, then numbers.

``agency-node/training/src/remote`` says what they mean. Here they are told apart, and no more.
"""

from __future__ import annotations

import json
import struct
from typing import TYPE_CHECKING, Any, Callable, Optional, Union

if TYPE_CHECKING:
    import socket

Frame = Union[bytes, bytearray]
#: Bytes of a header's length, in this machine's order.
LENGTH = struct.Struct("=I")
#: Bytes for each entry of an answer, by its kind; others have a header alone.
ENTRIES = {"Sum": 8, "Numbers": 4, "Losses": 24}
#: The header of a frame that only says that the answer is still being computed.
PROGRESS = "Progress"


def receive(end: socket.socket, following: Callable[[Any], int]) -> Optional[bytearray]:
    """The next frame, whole; ``None`` if the other side has ended. ``following`` says how many bytes a header announces."""
    frame = bytearray()
    if not _extend(frame, end, LENGTH.size) or not _extend(frame, end, LENGTH.unpack(frame)[0]):
        return None
    return frame if _extend(frame, end, following(header(frame))) else None


def header(frame: Frame) -> Any:
    """What a frame begins with."""
    (length,) = LENGTH.unpack_from(frame)
    return json.loads(frame[LENGTH.size : LENGTH.size + length])


def is_bare(frame: Frame) -> bool:
    """Whether it has no numbers."""
    (length,) = LENGTH.unpack_from(frame)
    return len(frame) == LENGTH.size + length


def write(content: Any) -> bytes:
    """A frame without numbers."""
    text = json.dumps(content).encode()
    return LENGTH.pack(len(text)) + text


def refusal(why: str) -> bytes:
    """The answer that a call cannot be answered."""
    return write({"Refused": {"Other": why}})


def alone(_header: Any) -> int:
    """Of a greeting: nothing follows."""
    return 0


def of_call(call: dict[str, Any]) -> int:
    """Of a call."""
    return 4 * (call["parameters"] + call["values"] + call["labels"] + (call["units"] or 0) + call.get("draws", 0))


def of_answer(answer: Any) -> int:
    """Of an answer."""
    if answer == PROGRESS:
        return 0
    ((kind, about),) = answer.items()
    return ENTRIES[kind] * about["length"] if kind in ENTRIES else 0


def _extend(frame: bytearray, end: socket.socket, count: int) -> bool:
    """Reads so many bytes more; false if the other side has ended before."""
    done = len(frame)
    frame.extend(bytes(count))
    with memoryview(frame) as whole:
        while done < len(whole):
            read = end.recv_into(whole[done:])
            if read == 0:
                return False
            done += read
    return True
