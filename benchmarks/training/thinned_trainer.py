"""A transformers trainer that estimates each clipped sum from a part of its records, to screen a base in less time.

The job keeps its settings and its noise, and gains sampling error. A record can weigh many clip norms, so the model has
no privacy. Only simulations on public texts may use this trainer.
"""

from __future__ import annotations

import contextlib
import functools
import math
import os
import random
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any
from unittest import mock

import tributary
from tributary.transformers_trainer import program


@contextlib.contextmanager
def installed(share: float) -> Iterator[None]:
    """Makes simulations start this trainer, which computes this share of the sampled records."""
    paths = os.pathsep.join(map(str, [Path(__file__).resolve().parent, Path(tributary.__file__).resolve().parents[1]]))
    command = ["env", f"PYTHONPATH={paths}", sys.executable, "-c", f"import thinned_trainer; thinned_trainer.serve({share})"]
    with tempfile.TemporaryDirectory() as folder:
        script = Path(folder, "trainer")
        script.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n', encoding="utf-8")
        script.chmod(0o755)
        with mock.patch.dict(os.environ, TRIBUTARY_TRANSFORMERS_TRAINER=str(script)):
            yield


def serve(share: float) -> None:
    """Runs the trainer program."""
    start = program._start

    def start_thinned(request: Mapping[str, Any]) -> Any:
        started = start(request)
        # PyTorch is imported only after the trainer has entered its sandbox.
        from tributary.transformers_trainer import clipping, server

        mock.patch.object(server, "clipped_sum", functools.partial(_estimate, clipping.clipped_sum, share)).start()
        return started

    random.seed(1)
    with mock.patch.object(program, "_start", start_thinned):
        sys.exit(program.main())


def _estimate(exact: Callable[..., Any], share: float, task: Any, units: Iterable[Iterable[Any]], clip_norm: float, *more: Any) -> Any:
    """An unbiased estimate of the clipped sum."""
    sampled = [list(unit) for unit in units]
    computed = random.sample(sampled, math.ceil(share * len(sampled)))
    # Only the report of progress is passed on, since a simulation has neither draws nor padding.
    result = exact(task, computed, clip_norm, *more[:1])
    result.total *= len(sampled) / max(1, len(computed))
    return result
