"""Converts the arguments ``derive`` and ``overlap`` to what the commands take."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from .regression import Regression


def parse_definitions(derive: object) -> dict[str, str]:
    """The expression of each derived variable by its name."""
    if derive is None:
        return {}
    if not isinstance(derive, Mapping) or not all(isinstance(text, str) for pair in derive.items() for text in pair):
        raise TypeError('derive must map names to expressions, as in derive={"bmi": "weight / height^2"}')
    for name in derive:
        if "=" in name:
            raise ValueError(f"the name of a derived variable cannot contain '=', but {name!r} does")
    return dict(derive)


@contextmanager
def propensity_file(overlap: object) -> Iterator[Path | None]:
    """A JSON file with the propensity model, which exists within the block."""
    if isinstance(overlap, Regression):
        with tempfile.TemporaryDirectory(prefix="tributary-") as folder:
            yield overlap.save(Path(folder, "propensity.json"))
    elif isinstance(overlap, (str, os.PathLike)):
        yield Path(overlap).expanduser()
    elif overlap is None:
        yield None
    else:
        raise TypeError(
            f"overlap must be the result of a logistic regress, or its JSON file, and not a {type(overlap).__name__}"
        )
