"""Passes the calls of a simulation on to the workers of a cluster, and their answers back.

Knows nothing of what is asked.
"""

from __future__ import annotations

import os
import shlex
import socket
import socketserver
import sys
import threading
import warnings
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Callable, Iterator, Optional

from . import frames, worker
from .frames import Frame

if TYPE_CHECKING:
    from distributed import Client

#: How often a call is made again whose trainer has failed. Dask itself repeats those whose worker is lost.
RETRIES = 2


@contextmanager
def program(client: Client, folder: str) -> Iterator[Path]:
    """What `simulate` starts in the place of a trainer program; its files are in ``folder``."""
    import dask

    path, calls = Path(folder, "trainer"), os.path.join(folder, "calls")
    words = [sys.executable, "-I", "-S", str(Path(__file__).with_name("stand_in.py")), calls]
    path.write_text(f"#!/bin/sh\nexec {shlex.join(words)}\n", encoding="utf-8")
    path.chmod(0o755)
    # Calls have many records, and Dask would warn of each.
    large = dask.config.set({"distributed.admin.large-graph-warning-threshold": "1GB"})
    with large, _Server(calls, client) as server:
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        try:
            yield path
        finally:
            server.shutdown()
            client.cancel(list(server.waiting))
            client.run(worker.end, calls, on_error="ignore")
    if not server.known:
        warnings.warn("this model needs no libtorch: `simulate` trained it locally, without using the cluster")


class _Server(socketserver.ThreadingMixIn, socketserver.UnixStreamServer):
    """Has a thread for each trainer that `simulate` believes to have started."""

    daemon_threads = True

    def __init__(self, address: str, client: Client) -> None:
        super().__init__(address, _Handler)
        self.client, self.ask = client, _asking()
        #: Calls without an answer.
        self.waiting: set[Any] = set()
        #: Answers to calls without numbers.
        self.known: dict[Optional[tuple[bytes, bytes]], Frame] = {}

    def answer(self, start: bytes, call: Frame) -> Frame:
        """The answer of some worker, or why there is none."""
        # Every trainer of a simulation begins with the same one, and would wait for another program to start.
        bare = (start, bytes(call)) if frames.is_bare(call) else None
        if bare in self.known:
            return self.known[bare]
        future = self.client.submit(self.ask, self.server_address, start, call, pure=False, retries=RETRIES)
        self.waiting.add(future)
        try:
            answer = future.result()
            if bare:
                self.known[bare] = answer
            return answer
        except Exception as error:
            return frames.refusal(str(error))
        finally:
            self.waiting.discard(future)


class _Handler(socketserver.BaseRequestHandler):
    """One trainer, as `simulate` sees it."""

    server: _Server

    def handle(self) -> None:
        _, ends, _, _ = socket.recv_fds(self.request, 1, 1)
        with socket.socket(fileno=ends[0]) as end, suppress(ConnectionError):
            greeting = frames.receive(end, frames.alone)
            if greeting is None:
                return
            # What is wrong with a trainer is the answer to its first call: `simulate` waits longer for that.
            end.sendall(frames.write({"Ready": {"device": "a cluster", "sandbox": ""}}))
            start = _located(greeting)
            while call := frames.receive(end, frames.of_call):
                end.sendall(self.server.answer(start, call))


def _asking() -> Callable[..., Frame]:
    """``worker.answer`` for a scheduler that does not have this package: it has to read what it passes on."""

    def answer(*arguments: Any) -> Frame:
        from tributary.cluster import worker

        return worker.answer(*arguments)

    return answer


def _located(start: Frame) -> bytes:
    """The greeting with the folder of base models from the root on: workers have another current folder."""
    greeting = frames.header(start)
    if greeting["assets"]:
        greeting["assets"] = os.path.abspath(greeting["assets"])
    return frames.write(greeting)
