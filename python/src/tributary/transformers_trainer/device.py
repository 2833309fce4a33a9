"""The device, precision and threads that a node has chosen."""

from __future__ import annotations

import importlib
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import peft
import torch
import transformers

from .protocol import Refusal

PRECISIONS = {"full": "32-bit floats", "mixed": "bfloat16", "4bit": "bfloat16 on a 4-bit base"}


@dataclass(frozen=True)
class Device:
    """Where and how this process computes."""

    #: A device of PyTorch, such as ``cpu`` or ``cuda:1``.
    name: str
    #: A key of ``PRECISIONS``.
    precision: str
    threads: int = 1
    visible_gpus: int = 0
    #: The most records in a batch, if the node limits them.
    microbatch: int | None = None

    @property
    def is_gpu(self) -> bool:
        """Whether it is a CUDA device."""
        return self.name.startswith("cuda")

    @property
    def dtype(self) -> torch.dtype:
        """The type of the base's weights and activations. Adapters are always 32-bit floats."""
        return torch.float32 if self.precision == "full" else torch.bfloat16

    def describe(self) -> str:
        """Device, precision and library versions, for the node's log."""
        threads = f"the CPU, {self.threads} thread{'s' * (self.threads > 1)}"
        place = f"CUDA device {self.name[5:]} ({torch.cuda.get_device_name(self.name)})" if self.is_gpu else threads
        versions = f"torch {torch.__version__}, transformers {transformers.__version__}, PEFT {peft.__version__}"
        return f"{place}, in {PRECISIONS[self.precision]} ({versions})"

    def peak_memory(self) -> dict[str, int | None]:
        """The most bytes that this process has held, in main memory and on its GPU."""
        status = Path("/proc/self/status")
        lines = status.read_text(encoding="utf-8").splitlines() if status.exists() else []
        host = next((int(line.split()[1]) << 10 for line in lines if line.startswith("VmHWM:")), 0)
        return {"host_bytes": host, "gpu_bytes": torch.cuda.max_memory_reserved(self.name) if self.is_gpu else None}


def open_device(compute: Mapping[str, Any], gpu: int) -> Device:
    """Opens GPU number ``gpu`` or the CPU, as ``compute`` allows, and loads libraries that must precede seccomp."""
    gpus = 0 if compute["device"] == "cpu" else torch.cuda.device_count()
    if compute["device"] == "cuda" and not gpus:
        raise Refusal(
            'device "cuda": PyTorch finds no GPU. Check the driver and that the service may access the GPU devices, '
            'or choose "auto"'
        )
    device = Device(f"cuda:{gpu}" if gpus else "cpu", compute["precision"], compute["threads"], gpus, compute.get("microbatch"))
    # Attention over long texts gives many subnormal probabilities, which are slow. Worker threads inherit this setting.
    torch.set_flush_denormal(True)
    torch.set_num_threads(device.threads)
    if device.is_gpu:
        _start_gpu(device.name)
    if device.precision == "4bit":
        importlib.import_module("bitsandbytes")
    return device


def check_capability(capability: tuple[int, int], architectures: Sequence[str]) -> None:
    """Refuses a GPU that is older than all ``architectures``, such as ``sm_75``, for which PyTorch has kernels."""
    known = [divmod(int(found[0]), 10) for name in architectures if (found := re.search(r"(?<=^sm_)\d+", name))]
    if known and capability < min(known):
        found_text, needed_text = ("{}.{}".format(*version) for version in (capability, min(known)))
        raise Refusal(
            f"the GPU has compute capability {found_text}, but the installed PyTorch needs {needed_text} or newer: "
            'install a build of PyTorch for an older CUDA version, or set device = "cpu"'
        )


def _start_gpu(name: str) -> None:
    """Opens the driver and its libraries with a small backward pass."""
    try:
        torch.cuda.set_device(name)
        check_capability(torch.cuda.get_device_capability(name), torch.cuda.get_arch_list())
        torch.use_deterministic_algorithms(True)
        if torch.version.hip:
            # This turns off AMD's MIOpen, which needs a writable cache. PyTorch then uses its own convolutions.
            torch.backends.cudnn.enabled = False
        square = torch.ones(8, 8, device=name, requires_grad=True)
        with torch.autograd.set_multithreading_enabled(False):
            (square @ square).sum().backward()
    except RuntimeError as error:
        driver = (
            f"ROCm {torch.version.hip}, and that this user may open /dev/kfd and /dev/dri"
            if torch.version.hip
            else f"CUDA {torch.version.cuda} (`nvidia-smi` shows its CUDA version), and that /dev/nvidia-uvm exists before "
            "the node starts (`nvidia-modprobe -u -c 0` creates it)"
        )
        raise Refusal(
            f"the GPU cannot be opened ({str(error).splitlines()[0]}). Check that the driver supports {driver}. Under "
            "WSL 2 or on a virtual GPU, set PYTORCH_CUDA_ALLOC_CONF=expandable_segments:False"
        ) from error
