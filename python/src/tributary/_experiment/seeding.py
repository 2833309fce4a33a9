"""Seeds the global random generators for one call of the researcher's code, so that a run's seed determines its model."""

from __future__ import annotations

import hashlib
import random
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager


def derive_seed(*parts: object) -> int:
    """Returns a seed of 32 bits, as NumPy needs. The hash keeps it independent of the run's noise and samples."""
    digest = hashlib.sha256(f"tributary {parts}".encode()).digest()
    return int.from_bytes(digest[:4], "little")


@contextmanager
def seeded(seed: int) -> Iterator[None]:
    """Seeds Python, NumPy and, if it is imported, PyTorch. Afterwards, the caller's generators continue where they were."""
    import numpy

    with ExitStack() as restore:
        restore.callback(random.setstate, random.getstate())
        restore.callback(numpy.random.set_state, numpy.random.get_state())
        random.seed(seed)
        # With a plain number, NumPy would repeat the draws of PyTorch, which has the same generator.
        numpy.random.seed([seed % 2**32, 1])
        if torch := sys.modules.get("torch"):
            on_gpus = torch.cuda.default_generators if torch.cuda.is_initialized() else ()
            for generator in (torch.default_generator, *on_gpus):
                restore.callback(generator.set_state, generator.get_state())
                generator.manual_seed(seed)
        yield
