"""The trainer's command line and start-up: the sandbox, then the libraries, then the loop."""

from __future__ import annotations

import argparse
import contextlib
import ctypes.util
import json
import logging
import os
import socket
import sys
import tempfile
import threading
import traceback
import types
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from . import descriptions, runtime, sandbox
from .protocol import VERSION, Channel, Refusal
from .sandbox import modules
from .versions import require_packages

NAME = "tributary-transformers-trainer"
PACKAGES = ["torch", "transformers", "peft", "accelerate", "safetensors"]
#: The package that only the precision ``4bit`` needs.
QUANTISER = "bitsandbytes"

ENVIRONMENT = {
    "HF_HUB_OFFLINE": "1",
    "HF_HUB_DISABLE_PROGRESS_BARS": "1",
    "HF_HUB_DISABLE_IMPLICIT_TOKEN": "1",
    "USE_HUB_KERNELS": "NO",
    "TRANSFORMERS_VERBOSITY": "error",
    # Threads that spin while they wait make a pass many times slower on a machine that does anything else.
    "OMP_WAIT_POLICY": "PASSIVE",
    # PyTorch asks for the user's name, and the sandbox denies access to the system's user database.
    "USER": "tributary",
    # Some operations would otherwise compile a Triton kernel, for which the sandbox has no compiler.
    "TORCH_DISABLE_NATIVE_JIT": "1",
    # PyTorch would otherwise import every installed plug-in for other devices.
    "TORCH_DEVICE_BACKEND_AUTOLOAD": "0",
    # cuBLAS is deterministic only with a fixed workspace.
    "CUBLAS_WORKSPACE_CONFIG": ":4096:8",
}

#: The variables that configure PyTorch's allocator for GPUs.
ALLOCATOR_VARIABLES = {"PYTORCH_ALLOC_CONF", "PYTORCH_CUDA_ALLOC_CONF", "PYTORCH_HIP_ALLOC_CONF"}


def main() -> int:
    """Runs the program, and returns its exit code."""
    parser = argparse.ArgumentParser(
        prog=NAME,
        description="Trains adapters with transformers and PEFT. Nodes and simulations start it automatically.",
    )
    commands = parser.add_subparsers(dest="command")
    report = commands.add_parser("runtime", help="print PyTorch's version, libraries and GPUs as JSON")
    report.add_argument("--device", choices=["auto", "cpu"], default="auto", help="with cpu, do not look for GPUs")
    describe = commands.add_parser(
        "describe", help="print the sizes and linear layers of the model whose config.json is on standard input"
    )
    describe.add_argument("--labels", action="store_true", help="describe the model as used for classification")
    # A wrapper script may have dropped the arguments.
    asked = os.environ.get("TRIBUTARY_REPORT_RUNTIME")
    args = parser.parse_args(["runtime", "--device", asked] if asked else None)
    os.environ.update(ENVIRONMENT)
    if ALLOCATOR_VARIABLES.isdisjoint(os.environ):
        # Records of varying length would otherwise fragment a GPU's memory.
        os.environ["PYTORCH_CUDA_ALLOC_CONF"] = "expandable_segments:True"
    # If they could import `kernels`, transformers and bitsandbytes would download and run kernels from the model hub.
    sys.modules["kernels"] = None  # type: ignore[assignment]
    logging.getLogger("bitsandbytes").setLevel(logging.ERROR)
    # Python searches the script's folder or the working directory first. Neither has modules, and either may have secrets.
    own = {os.path.dirname(os.path.realpath(sys.argv[0])), os.getcwd(), ""}
    sys.path[:] = [path for path in sys.path if path not in own]
    try:
        if args.command == "runtime":
            print(json.dumps(runtime.describe(args.device != "cpu", lambda: _use(PACKAGES), [*PACKAGES, QUANTISER])))
            return 0
        return _describe(args.labels) if args.command else _serve()
    except Refusal as refusal:
        print(refusal, file=sys.stderr)
        return 1


def _use(packages: Sequence[str]) -> None:
    """Checks that these packages are installed, and hides the libraries that they do not require."""
    require_packages(packages)
    modules.hide_others(modules.used_by(packages))


def _describe(has_labels: bool) -> int:
    text = sys.stdin.read()
    _use(PACKAGES)
    try:
        print(json.dumps(descriptions.describe(text, has_labels)))
    except (ImportError, OSError, RuntimeError) as error:
        traceback.print_exc()
        raise Refusal(_explain(error, [])) from error
    return 0


def _serve() -> int:
    try:
        channel, lifeline = Channel(socket.socket(fileno=os.dup(0))), socket.socket(fileno=os.dup(1))
    except OSError:
        raise Refusal(f"nodes and simulations start {NAME}; it is not meant to be run by hand") from None
    os.dup2(2, 1)
    # If memory runs out, this process should be killed before the node.
    with contextlib.suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text("500", encoding="ascii")
    start = channel.read_header()
    if start is None:
        return 0
    try:
        server, ready = _start(start)
    except Refusal as refusal:
        channel.write({"Failed": str(refusal)})
        return 1
    except (ImportError, OSError, RuntimeError) as error:
        traceback.print_exc()
        channel.write({"Failed": _explain(error, start["confinement"]["withheld"])})
        return 1
    threading.Thread(target=_exit_with_caller, args=(lifeline,), daemon=True).start()
    channel.write({"Ready": ready})
    server.serve(channel)
    return 0


def _start(start: Mapping[str, Any]) -> tuple[Any, dict[str, Any]]:
    """Enters the sandbox and opens the device. Returns the server, and the fields of the ``Ready`` message."""
    if start["version"] != VERSION or "withheld" not in start.get("confinement", {}):
        raise Refusal("the trainer's version differs from that of the program that started it: install both from one release")
    _use(PACKAGES + [QUANTISER] * (start["compute"]["precision"] == "4bit"))
    _prepare_imports()
    files_are_locked = sandbox.lock_files(start["confinement"], start["assets"])
    from .device import open_device
    from .server import Server

    device = open_device(start["compute"], start["gpu"])
    confined = sandbox.describe(files_are_locked, sandbox.filter_calls(start["confinement"]), device.is_gpu)
    return Server(device), {"device": device.describe(), "sandbox": confined, "gpus": device.visible_gpus}


def _explain(error: BaseException, withheld: Sequence[str]) -> str:
    """Names the first cause of a failed start, which transformers hides behind the name of a class, and its remedy."""
    while error.__cause__:
        error = error.__cause__
    files = [frame.filename for frame in traceback.extract_tb(error.__traceback__) if os.path.isabs(frame.filename)]
    problem = " ".join(f"{type(error).__name__}: {error}".split()) + (f" (in {files[-1]})" if files else "")
    if withheld and isinstance(error, (ImportError, PermissionError)):
        return (
            f"{problem}. The sandbox does not open {', '.join(withheld)}, because that would expose a home folder or the "
            "node's data and keys: keep Python's modules and libraries in a folder of their own"
        )
    if isinstance(error, PermissionError):
        return f"{problem}. The sandbox opens only what `{NAME} runtime` reports: restart the node if the packages have changed"
    return f"{problem}. `{sys.executable} -m pip check` lists the packages that are missing or do not match"


def _prepare_imports() -> None:
    """Lets the libraries be imported without writing a file or starting a program."""
    # PyTorch looks for writable folders when it is imported. It gets one that exists, and never writes there.
    tempfile.tempdir = os.environ["TORCHINDUCTOR_CACHE_DIR"] = os.environ["HF_HOME"] = "/proc/self"
    sys.dont_write_bytecode = True
    # The sandbox would hide a separate folder of bytecode, so that every module would be compiled again.
    sys.pycache_prefix = None
    # The real `find_library` would run ldconfig and a compiler. Its callers fall back on a library's usual name.
    ctypes.util.find_library = lambda name: None
    # Older versions of PyTorch write a module for remote calls into a temporary folder. The trainer makes no such calls.
    instantiator = types.ModuleType("torch.distributed.nn.jit.instantiator")
    vars(instantiator)["instantiate_non_scriptable_remote_module_template"] = lambda: None
    sys.modules[instantiator.__name__] = instantiator


def _exit_with_caller(lifeline: socket.socket) -> None:
    """Ends the process when the caller has gone, even in the middle of a call."""
    with contextlib.suppress(OSError):
        lifeline.recv(1)
    os._exit(0)
