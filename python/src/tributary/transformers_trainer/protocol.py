"""Frames of the trainer protocol: the header's length in 4 bytes, a JSON header, then numbers in native byte order.

``agency-node/training/src/remote/call.rs`` defines the headers.
"""

from __future__ import annotations

import json
import socket
import struct
from typing import Any

VERSION = 7


class Refusal(Exception):
    """The trainer cannot do what it was asked. The message names the remedy, and never a record's content."""


class Channel:
    """The socket to the process that started the trainer."""

    def __init__(self, connection: socket.socket) -> None:
        self._stream = connection.makefile("rwb")

    def read_header(self) -> Any:
        """The next header, or ``None`` if the parent process has closed the connection."""
        if not self._stream.peek(1):  # type: ignore[attr-defined, unused-ignore]
            return None
        (length,) = struct.unpack("I", self.read_bytes(4))
        return json.loads(self.read_bytes(length))

    def read_bytes(self, count: int) -> bytearray:
        """Exactly ``count`` bytes, in a writable buffer that a tensor can use without a copy."""
        buffer = bytearray(count)
        if count and self._stream.readinto(buffer) != count:
            raise EOFError("the node or simulation closed the connection in the middle of a frame")
        return buffer

    def write(self, header: Any, numbers: bytes = b"") -> None:
        """Sends a header and the numbers that belong to it."""
        text = json.dumps(header).encode()
        self._stream.write(struct.pack("I", len(text)) + text)
        self._stream.write(numbers)
        self._stream.flush()
