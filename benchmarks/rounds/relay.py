"""An imitated wide-area link on the loopback: a TCP relay with a delay and a rate, which can reset its connections.

It ends TCP on both sides, so it hides TCP's slow start and lost packets. It needs no package.
"""

from __future__ import annotations

import contextlib
import queue
import socket
import struct
import threading
import time
from dataclasses import dataclass, field

# A link reads at most this many seconds of data at a time, and runs at most the second number ahead of its rate.
PIECE_SECONDS, BUFFER_SECONDS = 0.01, 0.1
MAX_PIECE_BYTES = 1 << 18

# Shorter pieces are protocol messages and heartbeats, and not parts of a vector.
MIN_VECTOR_PIECE_BYTES = 4096


@dataclass
class Direction:
    """One direction of a link, which all its connections share."""

    total_bytes: int = 0
    #: The time at which the link will have carried all that it has read.
    free_at: float = 0.0
    #: The start and end of each time in which the link carried a part of a vector.
    busy: list[tuple[float, float]] = field(default_factory=list)


class Link:
    """A relay to a port of this machine. The round trip, in seconds, and the rate may change at any time."""

    def __init__(self, target: int) -> None:
        self.round_trip = 0.0
        self.megabits: float | None = None
        self.up, self.down = Direction(), Direction()
        self._target = target
        self._open: list[socket.socket] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def reset(self) -> None:
        """Breaks the open connections, and loses the data in flight."""
        while self._open:
            end = self._open.pop()
            with contextlib.suppress(OSError):
                end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                end.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.reset()

    def _accept(self) -> None:
        while True:
            try:
                near, _ = self._listener.accept()
            except OSError:
                return
            threading.Thread(target=self._connect, args=(near,), daemon=True).start()

    def _connect(self, near: socket.socket) -> None:
        with contextlib.suppress(OSError), near, socket.create_connection(("127.0.0.1", self._target)) as far:
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._open += [near, far]
            back = threading.Thread(target=self._carry, args=(far, near, self.down), daemon=True)
            back.start()
            self._carry(near, far, self.up)
            back.join()

    def _carry(self, source: socket.socket, sink: socket.socket, direction: Direction) -> None:
        pieces: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        delivery = threading.Thread(target=deliver, args=(pieces, sink, direction), daemon=True)
        delivery.start()
        with contextlib.suppress(OSError):
            while piece := source.recv(self._piece_bytes()):
                start = max(direction.free_at, time.monotonic())
                direction.free_at = start + (8e-6 * len(piece) / self.megabits if self.megabits else 0)
                if len(piece) >= MIN_VECTOR_PIECE_BYTES:
                    direction.busy.append((start, direction.free_at))
                pieces.put((direction.free_at + self.round_trip / 2, piece))
                time.sleep(max(0.0, direction.free_at - time.monotonic() - BUFFER_SECONDS))
        pieces.put((0.0, b""))
        delivery.join()

    def _piece_bytes(self) -> int:
        fitting = int(self.megabits * 1e6 / 8 * PIECE_SECONDS) if self.megabits else MAX_PIECE_BYTES
        return min(max(fitting, MIN_VECTOR_PIECE_BYTES), MAX_PIECE_BYTES)


def deliver(pieces: queue.SimpleQueue[tuple[float, bytes]], sink: socket.socket, direction: Direction) -> None:
    """Sends each piece when it is due, and ends the connection after an empty one."""
    with contextlib.suppress(OSError):
        for due, piece in iter(pieces.get, (0.0, b"")):
            time.sleep(max(0.0, due - time.monotonic()))
            sink.sendall(piece)
            direction.total_bytes += len(piece)
        sink.shutdown(socket.SHUT_RDWR)


def measure_busy_seconds(links: list[Link], start: float, end: float) -> float:
    """Returns for how long between two monotonic times at least one link carried a vector."""
    spans = sorted(span for link in links for way in (link.up, link.down) for span in way.busy if start <= span[0] < end)
    total, covered_until = 0.0, start
    for first, last in spans:
        total += max(0.0, last - max(first, covered_until))
        covered_until = max(covered_until, last)
    return total
