"""Answers the command ``runtime``: PyTorch's version, its GPUs, and the modules and libraries that a sandbox must leave readable.

Importing PyTorch takes seconds, so it is skipped for a self-contained wheel that cannot have a GPU.
"""

from __future__ import annotations

import contextlib
import ctypes
import importlib
import importlib.metadata
import importlib.util
import os
import re
import runpy
import sys
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from .protocol import Refusal
from .sandbox import modules

#: Standard modules that load shared libraries, which a cluster's Python keeps outside the system's folders.
LINKED_MODULES = ["bz2", "decimal", "lzma", "pyexpat", "sqlite3", "ssl", "uuid", "zlib"]


def describe(looks_for_gpu: bool, check_packages: Callable[[], None], packages: Sequence[str]) -> dict[str, Any]:
    """The answer for a trainer that may import ``packages``. ``check_packages`` raises a ``Refusal`` if it cannot run."""
    spec = importlib.util.find_spec("torch")
    if spec is None or spec.origin is None:
        check_packages()
        raise Refusal(f"{sys.executable} finds no PyTorch")
    folder = Path(spec.origin).parent
    build = runpy.run_path(str(folder / "version.py"))
    answer = {"version": build["__version__"], "libtorch": str(folder / "lib"), "gpus": 0}
    try:
        check_packages()
    except Refusal as refusal:
        # The libtorch trainer can still use this PyTorch.
        return {**answer, "refusal": str(refusal)}
    search_path = sys.path.copy()
    _import_available(LINKED_MODULES if _is_self_contained() else [*LINKED_MODULES, *packages])
    if looks_for_gpu:
        obstacle = None if "torch" in sys.modules else _find_obstacle(build)
        answer["gpus"], answer["problem"] = (0, obstacle) if obstacle else _count_gpus()
    # Some versions of PyTorch add a temporary folder.
    sys.path[:] = search_path
    return {**answer, "libraries": _loaded_libraries(), "modules": modules.locations(modules.used_by(packages))}


def _is_self_contained() -> bool:
    """Whether PyTorch is a portable wheel. A build for a cluster links libraries that can be anywhere."""
    try:
        return "manylinux" in (importlib.metadata.distribution("torch").read_text("WHEEL") or "")
    except importlib.metadata.PackageNotFoundError:
        return False


def _import_available(names: Iterable[str]) -> None:
    for name in names:
        # If the trainer needs the module, its start reports the error.
        with contextlib.suppress(Exception):
            importlib.import_module(name)


def _find_obstacle(build: Mapping[str, Any]) -> str | None:
    """Why this build of PyTorch can have no GPU, if that is certain without importing it."""
    if build.get("hip"):
        return None
    if not build.get("cuda"):
        return "this PyTorch has no GPU support"
    try:
        # CUDA opens its driver with the same call to the dynamic linker.
        ctypes.CDLL("libcuda.so.1")
    except OSError:
        return "PyTorch finds no NVIDIA driver"
    return None


def _count_gpus() -> tuple[int, str | None]:
    """The number of GPUs that this process may use, and PyTorch's reason if there is none."""
    import torch

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        # `device_count` alone would also count GPUs whose driver is too old.
        count = torch.cuda.device_count() if torch.cuda.is_available() else 0
    if count:
        return count, None
    reason = caught[0].message if caught else "check the driver, CUDA_VISIBLE_DEVICES and a service's PrivateDevices"
    return 0, f"PyTorch finds no GPU: {reason}"


def _loaded_libraries() -> list[str]:
    """The shared libraries of this process outside Python's search path, which is reported as a whole."""
    maps = Path("/proc/self/maps")
    text = maps.read_text(encoding="utf-8", errors="replace") if maps.exists() else ""
    own = tuple(os.path.realpath(folder) + os.sep for folder in sys.path)
    return sorted({file for file in re.findall(r"(?m)/.*\.so[.\w]*$", text) if not file.startswith(own)})
