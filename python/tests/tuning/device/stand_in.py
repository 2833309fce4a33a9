"""Gives PyTorch in Python the stand-in device of ``stand_in.cpp``. As a script, runs the transformers trainer on it.

Only PyTorch is patched, so the trainer runs its own code for CUDA.
"""

from __future__ import annotations

import ctypes
import hashlib
import importlib.metadata
import os
import subprocess
import sys
import types
from pathlib import Path
from typing import Any

#: The memory that the driver reports. Only a computation meets the capacity.
REPORTED_BYTES = 1 << 40

TORCH = importlib.metadata.distribution("torch")


class Meters(ctypes.Structure):
    """The device's capacity and counters, all of which may be assigned to."""

    _fields_ = [(name, ctypes.c_int64) for name in ("capacity", "held", "peak", "waits", "operations", "backward_passes")]


def compile_library() -> Path:
    """Returns the library, which is kept in the tests' virtual environment until its source or PyTorch changes."""
    source, torch = Path(__file__).with_suffix(".cpp"), TORCH.locate_file("torch")
    library = Path(sys.prefix) / f"stand-in-{TORCH.version}-{hashlib.sha256(source.read_bytes()).hexdigest()[:16]}.so"
    if not library.exists():
        partial = library.with_suffix(f".{os.getpid()}")
        options = ["-std=c++20", "-shared", "-fPIC", "-isystem", f"{torch}/include", f"-L{torch}/lib", "-ltorch_cpu", "-lc10"]
        subprocess.run(["c++", source, *options, "-o", partial], check=True)
        partial.replace(library)
    return library


def install() -> Meters:
    """Makes ``cuda:0`` the stand-in device. PyTorch must not have been imported yet."""
    assert "torch" not in sys.modules
    os.environ["TORCH_DISABLE_NATIVE_JIT"] = "1"
    ctypes.CDLL(str(TORCH.locate_file("torch/lib/libtorch_cpu.so")))
    library = ctypes.CDLL(str(compile_library()))
    import torch

    library.stand_in_register_kernels()
    library.stand_in_meters.restype = ctypes.POINTER(Meters)
    meters: Meters = library.stand_in_meters().contents
    answers: dict[str, Any] = {
        "_lazy_init": None,
        "current_device": 0,
        "device_count": 1,
        "empty_cache": None,
        "get_device_properties": types.SimpleNamespace(name="stand-in", major=9, minor=0, total_memory=REPORTED_BYTES),
        "is_available": True,
        "is_current_stream_capturing": False,
        "mem_get_info": (REPORTED_BYTES, REPORTED_BYTES),
        "set_device": None,
        "synchronize": None,
    }
    for name, answer in answers.items():
        setattr(torch.cuda, name, lambda *_, answer=answer, **__: answer)
    torch.cuda.max_memory_reserved = lambda *_: meters.peak
    torch.nn.functional.scaled_dot_product_attention = _attend
    return meters


def _attend(query: Any, key: Any, value: Any, attn_mask: Any = None, *more: Any, **options: Any) -> Any:
    """Unfused attention. PyTorch would ask the driver before it chooses a kernel."""
    import torch

    if attn_mask is not None and attn_mask.dtype == torch.bool:
        attn_mask = attn_mask.to(query.dtype).log()
    return torch._scaled_dot_product_attention_math(query, key, value, attn_mask, *more, **options)[0]


if __name__ == "__main__":
    install()
    from tributary.transformers_trainer.program import main

    sys.exit(main())
