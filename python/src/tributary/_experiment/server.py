"""The socket at which a simulation calls strategies, callbacks and modules.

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
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from ..cluster import frames
from .run_session import RunSession
from .strategy import Callback, Strategy

if TYPE_CHECKING:
    from .module.local import LocalModule
    from .module.session import ModuleSession

#: The longest folder in which a Unix socket's path still fits the 108 bytes of its address.
MAX_FOLDER_BYTES = 70


@dataclass(frozen=True)
class OwnCode:
    """The researcher's code that one call of the program may need."""

    strategies: Sequence[Strategy] = ()
    callbacks: Sequence[Callback] = ()
    #: The module of each seed, or one for all. They differ only in their weights.
    modules: Sequence[LocalModule] = ()

    def to_options(self) -> dict[str, Any]:
        """Returns the options that offer the callbacks and the module."""
        reason = next(filter(None, (module.training_reason for module in self.modules)), None)
        return {"caller_callbacks": bool(self.callbacks), "caller_trains": reason, "caller_scores": any(module.scores for module in self.modules)}


class Server:
    """Accepts one connection for each run, and one for each trainer of a module."""

    def __init__(self, code: OwnCode, resources: ExitStack) -> None:
        self._code, self._resources = code, resources
        self._sessions: dict[socket.socket, RunSession | ModuleSession] = {}
        parent = None if len(os.fsencode(tempfile.gettempdir())) <= MAX_FOLDER_BYTES else "/tmp"
        # Only the owner can enter this folder, and so reach the socket.
        path = os.path.join(resources.enter_context(tempfile.TemporaryDirectory(prefix="tributary-", dir=parent)), "calls")
        self._listener = resources.enter_context(socket.socket(socket.AF_UNIX))
        self._listener.bind(path)
        self._listener.listen()
        #: The options that make the program call this server.
        self.options: Mapping[str, Any] = {"caller": path, **code.to_options()}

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
        call, answer = frames.header(frame), None
        header: dict[str, Any] = {}
        if call["method"] in ("begin", "open"):
            self._sessions[connection] = self._start_session(call)
        else:
            # The copy aligns the numbers, which follow a header of any length.
            values = numpy.frombuffer(frame, "float32", call["values"], len(frame) - 4 * call["values"]).copy()
            header, answer = self._sessions[connection].answer(call, values)
        with suppress(ConnectionError):
            connection.sendall(frames.write({"values": 0 if answer is None else answer.size, **header}))
            if answer is not None:
                connection.sendall(answer.data)

    def _start_session(self, call: Mapping[str, Any]) -> RunSession | ModuleSession:
        code = self._code
        if call["method"] == "open":
            from .module.session import ModuleSession

            return ModuleSession(call, code.modules)
        strategy = next((each for each in code.strategies if each.name == call["strategy"]), None)
        if call["strategy"] is not None and strategy is None:
            raise ValueError(f"the job needs the strategy {call['strategy']!r}: pass it as strategy=")
        return RunSession(call, strategy, code.callbacks, code.modules)


@contextmanager
def serve(code: OwnCode) -> Iterator[Server | None]:
    """Provides a server for one call of the program, or ``None`` if there is nothing to call."""
    with ExitStack() as resources:
        yield Server(code, resources) if code.strategies or any(code.to_options().values()) else None
