"""Checks that the trainer's libraries are installed in versions that it supports, without importing them."""

from __future__ import annotations

import importlib.metadata
import importlib.util
import re
import sys
from collections.abc import Sequence

from .protocol import Refusal

MIN_PYTHON = (3, 11)

#: The oldest and the newest tested release of each library whose internals the trainer uses, with all their patches.
TESTED = {"transformers": ((5, 24), (5, 27)), "peft": ((0, 21), (0, 22))}

#: The same for PyTorch. With an older one, transformers disables its models. A newer one is accepted, because a cluster may
#: offer no other.
TESTED_TORCH = (2, 6), (2, 16)


def require_packages(names: Sequence[str]) -> None:
    """Raises a ``Refusal`` with the command to run if a package is missing, or has an unsupported version."""
    if sys.version_info[:2] < MIN_PYTHON:
        raise Refusal(
            f"the transformers trainer needs Python {_text(MIN_PYTHON)} or newer, but {sys.executable} is "
            f'{_text(sys.version_info[:2])}: install "tributary-federated[transformers]" in an environment of a newer Python'
        )
    install = f"{sys.executable} -m pip install"
    if missing := [name for name in names if importlib.util.find_spec(name) is None]:
        raise Refusal(
            f"tributary-transformers-trainer lacks the Python packages {', '.join(missing)}: run "
            f'`{install} "tributary-federated[transformers]"`'
        )
    # A PyTorch that was built in place may have no metadata.
    if (found := _release("torch")) and found < TESTED_TORCH[0]:
        raise Refusal(
            f"the transformers trainer needs PyTorch {_text(TESTED_TORCH[0])} or newer, but {_text(found)} is installed: run "
            f'`{install} "{requirement("torch")}"`'
        )
    for name, (oldest, newest) in TESTED.items():
        if not oldest <= (found := _release(name)) <= newest:
            raise Refusal(
                f"the transformers trainer is tested with {name} {_text(oldest)} to {_text(newest)}, but "
                f'{_text(found) or "an unknown version"} is installed: run `{install} "{requirement(name)}"`'
            )


def requirement(name: str) -> str:
    """The tested versions of a library, as pip reads them."""
    oldest, (major, minor) = TESTED_TORCH if name == "torch" else TESTED[name]
    return f"{name}>={_text(oldest)},<{major}.{minor + 1}"


def _release(name: str) -> tuple[int, ...]:
    """The major and minor version of an installed package; empty if it states none."""
    try:
        return tuple(map(int, re.findall(r"\d+", importlib.metadata.version(name))[:2]))
    except importlib.metadata.PackageNotFoundError:
        return ()


def _text(version: Sequence[int]) -> str:
    return ".".join(map(str, version))
