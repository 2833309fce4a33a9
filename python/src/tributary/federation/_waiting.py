"""The pace at which jobs and studies are polled."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from ._command import FederationError

T = TypeVar("T")

MIN_PAUSE_SECONDS, MAX_PAUSE_SECONDS = 0.1, 10.0
#: Seconds after the last successful request for which polling retries, because jobs survive an aggregator restart.
MAX_OUTAGE_SECONDS = 120.0


class WaitTimeoutError(TimeoutError):
    """A wait has reached its timeout."""

    #: As ``FederationError.error_code``.
    error_code = "timed_out"


def poll(fetch: Callable[[], T], timeout: float | None, subject: str) -> Iterator[T]:
    """Yields what ``fetch`` returns, at growing intervals, until the caller stops.

    Raises:
        TimeoutError: After ``timeout`` seconds.
        FederationError: If the first call of ``fetch`` fails, or later calls keep failing for two minutes.
    """
    started = time.monotonic()
    yield fetch()
    answered = time.monotonic()
    while True:
        elapsed = time.monotonic() - started
        if timeout is not None and elapsed >= timeout:
            raise WaitTimeoutError(
                f"{subject} after {timeout:g} s. Nothing was cancelled: wait() can be called again"
            )
        pause = min(max(elapsed / 20, MIN_PAUSE_SECONDS), MAX_PAUSE_SECONDS)
        time.sleep(pause if timeout is None else min(pause, timeout - elapsed))
        try:
            value = fetch()
        except FederationError:
            if time.monotonic() - answered > MAX_OUTAGE_SECONDS:
                raise
            continue
        answered = time.monotonic()
        yield value
