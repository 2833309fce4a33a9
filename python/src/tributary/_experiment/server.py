"""The socket at which a simulation calls strategies and callbacks.

The calls are answered in the thread that waits for the program, and not in a thread of their own as the relay of a cluster
does. An exception or Ctrl-C therefore reaches the caller as usual, and loggers that keep state by thread work.
"""

from __future__ import annotations

import functools
import os
import selectors
import socket
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from ..cluster import frames
from .strategy import Callback, Session, Strategy

#: The longest folder in which a Unix socket's path still fits the 108 bytes of its address.
MAX_FOLDER_BYTES = 70


class Server:
    """Accepts one connection for each run."""

    def __init__(self, strategies: Sequence[Strategy], callbacks: Sequence[Callback], resources: ExitStack) -> None:
        self._strategies, self._callbacks = {strategy.name: strategy for strategy in strategies}, callbacks
        self._resources = resources
        self._sessions: dict[socket.socket, Session] = {}
        parent = None if len(os.fsencode(tempfile.gettempdir())) <= MAX_FOLDER_BYTES else "/tmp"
        # Only the owner can enter this folder, and so reach the socket.
        path = os.path.join(resources.enter_context(tempfile.TemporaryDirectory(prefix="tributary-", dir=parent)), "calls")
        self._listener = resources.enter_context(socket.socket(socket.AF_UNIX))
        self._listener.bind(path)
        self._listener.listen()
        #: The options that make the program call this server.
        self.options: Mapping[str, Any] = {"caller": path, "caller_callbacks": bool(callbacks)}

    def register(self, selector: selectors.BaseSelector) -> None:
        """Lets a selector watch the sockets. The data of a key is the function to call when its socket can be read."""
        selector.register(self._listener, selectors.EVENT_READ, functools.partial(self._accept, selector))

    def _accept(self, selector: selectors.BaseSelector) -> None:
        connection = self._resources.enter_context(self._listener.accept()[0])
        selector.register(connection, selectors.EVENT_READ, functools.partial(self._answer, selector, connection))

    def _answer(self, selector: selectors.BaseSelector, connection: socket.socket) -> None:
        import numpy

        frame = None
        # If the program has failed, its own message says why.
        with suppress(ConnectionError):
            frame = frames.receive(connection, lambda call: 4 * call["values"])
        if frame is None:
            selector.unregister(connection)
            self._sessions.pop(connection, None)
            connection.close()
            return
        call, stop, answer = frames.header(frame), False, None
        if call["method"] == "begin":
            if call["strategy"] is not None and call["strategy"] not in self._strategies:
                raise ValueError(f"the job needs the strategy {call['strategy']!r}: pass it as strategy=")
            self._sessions[connection] = Session(call, self._strategies.get(call["strategy"]), self._callbacks)
        else:
            # The copy aligns the numbers, which follow a header of any length.
            values = numpy.frombuffer(frame, "float32", call["values"], len(frame) - 4 * call["values"]).copy()
            stop, answer = self._sessions[connection].answer(call, values)
        with suppress(ConnectionError):
            connection.sendall(frames.write({"values": 0 if answer is None else answer.size, "stop": stop}))
            if answer is not None:
                connection.sendall(answer.data)


@contextmanager
def serve(strategies: Sequence[Strategy], callbacks: Sequence[Callback]) -> Iterator[Server | None]:
    """Provides a server for one call of the program, or ``None`` if there is nothing to call."""
    with ExitStack() as resources:
        yield Server(strategies, callbacks, resources) if strategies or callbacks else None
