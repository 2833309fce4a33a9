"""The peers' side of a cell: their environment, and the command of each. Needs no package itself."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

from . import children
from .cells import Cell

HERE = Path(__file__).resolve().parent
REQUIREMENTS = HERE.parent / "simulations/requirements.txt"
# Holds the requirements that were installed, once all of them are.
STAMP = "installed-requirements.txt"

# Each computes with one thread a process, on the processor, and tells nobody about it.
SETTINGS = {
    "CUDA_VISIBLE_DEVICES": "",
    "OMP_NUM_THREADS": "1",
    "PFL_PYTORCH_DEVICE": "cpu",
    "FLWR_TELEMETRY_ENABLED": "0",
    "RAY_USAGE_STATS_ENABLED": "0",
    "HF_HUB_OFFLINE": "1",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "GLOO_SOCKET_IFNAME": "lo",
    "PYTHONDONTWRITEBYTECODE": "1",
    # Ray's workers import the apps by name.
    "PYTHONPATH": str(HERE.parent),
}

# Module and processes of each; 0 is one for each core. Flower's Ray has as many workers by itself.
SYSTEMS = {
    "plain": ("plain", 1),
    "pfl": ("pfl_rounds", 1),
    "pfl-cores": ("pfl_rounds", 0),
    "flower": ("flower_rounds", 1),
}


def prepare(folder: Path) -> None:
    """Makes the environment, unless it is there and complete."""
    children.without_network()
    wanted = REQUIREMENTS.read_text()
    stamp = folder / STAMP
    if stamp.is_file() and stamp.read_text() == wanted:
        return
    print(f"installing the peers into {folder}: some gigabytes, once", file=sys.stderr, flush=True)
    pip = (folder / "bin/python", "-m", "pip", "install", "--disable-pip-version-check", "--no-input", "--quiet")
    # Without --clear: the folder may be anybody's.
    commands: list[list[str | Path]] = [[sys.executable, "-m", "venv", folder], [*pip, "--requirement", REQUIREMENTS]]
    for command in commands:
        if subprocess.run(command, check=False).returncode != 0:
            raise children.Failed(
                "cannot install the peers: they need Python 3.11 or newer with `venv` (Debian: python3-venv), and a "
                "package index that pip reaches"
            )
    stamp.write_text(wanted)


def run(system: str, environment: Path, cell: Cell, rounds: int, seed: int, data: Path, log: Path) -> dict[str, Any]:
    """What a peer measured of a cell."""
    module, processes = SYSTEMS[system]
    processes = processes or os.cpu_count() or 1
    python: list[object] = [environment / "bin/python"]
    if processes > 1:
        python += ["-m", "torch.distributed.run", "--nproc-per-node", processes]
        python += ["--rdzv-backend", "c10d", "--rdzv-endpoint", "127.0.0.1:0", "--local-addr", "127.0.0.1"]
    result = log.with_suffix(".json")
    result.unlink(missing_ok=True)
    words = [cell.name, rounds, seed, data, result]
    command = [*children.without_network(), *python, "-m", f"simulations.{module}", *words]
    children.run(command, log, SETTINGS | {"FLWR_HOME": str(log.parent / "flower")})
    measured: dict[str, Any] = json.loads(result.read_text())
    return measured
