"""Build backend of the Python package (PEP 517): maturin's, with further programs.

maturin packs one program, `tributary`. A wheel cannot hold links, so its other names are copies of a small program that
starts it, laid where maturin's option `data` finds them. `tributary-trainer` comes along where libtorch is: `LIBTORCH`, or
`.cache/libtorch` of a checkout after `cargo xtask setup`. It finds the user's own libtorch when it runs.

`TRIBUTARY_PROFILE` names another profile of cargo than `release`.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Mapping, Optional

import maturin
from maturin import get_requires_for_build_sdist, get_requires_for_build_wheel

__all__ = [
    "build_sdist",
    "build_wheel",
    "get_requires_for_build_sdist",
    "get_requires_for_build_wheel",
    "prepare_metadata_for_build_wheel",
]

ROOT = Path(__file__).resolve().parents[2]
SCRIPTS = ROOT / "target" / "wheel.data" / "scripts"
ALIAS = "tributary-alias"
OTHER_NAMES = ["simulate", "agency-node", "aggregator"]
TRAINER = "tributary-trainer"
# pip replaces the first line with the environment's own Python.
TRANSFORMERS_TRAINER = """#!python
import sys

from tributary.transformers_trainer.program import main

sys.exit(main())
"""

# What pip was told with `--config-settings`.
Settings = Optional[Mapping[str, object]]


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: Settings = None) -> str:
    """Name, version and requirements, without building anything."""
    SCRIPTS.mkdir(parents=True, exist_ok=True)  # maturin wants the folder of its option `data`.
    name: str = maturin.prepare_metadata_for_build_wheel(metadata_directory, config_settings)
    return name


def build_sdist(sdist_directory: str, config_settings: Settings = None) -> str:
    """The sources, as they are committed."""
    SCRIPTS.mkdir(parents=True, exist_ok=True)
    name: str = maturin.build_sdist(sdist_directory, config_settings)
    return name


def build_wheel(
    wheel_directory: str, config_settings: Settings = None, metadata_directory: Optional[str] = None
) -> str:
    """Builds all programs, and the wheel around them."""
    if sys.platform != "linux":
        raise SystemExit("Tributary runs on Linux only. On Windows use WSL 2, and on macOS a Linux virtual machine.")
    import fcntl  # Windows lacks it, and would fail before the message above.

    profile = os.environ.get("TRIBUTARY_PROFILE", "release")
    if profile == "release":
        # No path of this machine in the trainer: see agency-node/torch/build.rs.
        os.environ["TRIBUTARY_NO_RPATH"] = "1"
    arguments = os.environ.get("MATURIN_PEP517_ARGS", "")
    os.environ["MATURIN_PEP517_ARGS"] = f"--profile {profile} --locked {arguments}"
    wrapper = ROOT / ".cargo" / "lint-while-building"
    if not os.access(wrapper, os.X_OK):
        # A source distribution stores no file as executable, and cargo starts the compiler through this one.
        wrapper.chmod(0o755)
    keep_programs_in_place()
    SCRIPTS.mkdir(parents=True, exist_ok=True)
    # Another build of the same checkout must not change the programs while they are packed.
    with open(SCRIPTS.parent.with_suffix(".lock"), "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        lay_scripts(profile)
        name: str = maturin.build_wheel(wheel_directory, config_settings, metadata_directory)
    return name


def keep_programs_in_place() -> None:
    """Lets cargo put the wheel's programs into a folder of their own.

    maturin moves the program away while it packs, which would fail whoever starts it meanwhile. What cargo
    compiles on the way stays shared (`build.build-dir`, cargo 1.91).
    """
    about = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    done = subprocess.run(about, cwd=ROOT, stdout=subprocess.PIPE, check=True)
    target = json.loads(done.stdout)["target_directory"]
    os.environ.setdefault("CARGO_BUILD_BUILD_DIR", target)
    os.environ["CARGO_TARGET_DIR"] = str(Path(target, "wheel"))


def lay_scripts(profile: str) -> None:
    """Builds the programs, and lays what is beside `tributary` where maturin looks."""
    targets = ["--package", "simulate", "--bin", "tributary", "--bin", ALIAS]
    libtorch = Path(os.environ.get("LIBTORCH") or ROOT / ".cache" / "libtorch")
    if (libtorch / "lib").is_dir():
        targets += ["--package", "tributary-torch", "--bin", TRAINER]
    else:
        print(f"building the package without {TRAINER}: libtorch was not found", file=sys.stderr)
    # With `tributary`, which maturin then finds compiled.
    command = ["cargo", "build", "--locked", "--profile", profile, *targets]
    command.append("--message-format=json-render-diagnostics")
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if done.returncode != 0:
        raise SystemExit(f"cargo failed to build the programs; to reproduce, run: {' '.join(command)}")
    shutil.rmtree(SCRIPTS)
    SCRIPTS.mkdir()
    script = SCRIPTS / "tributary-transformers-trainer"
    script.write_text(TRANSFORMERS_TRAINER, encoding="utf-8")
    script.chmod(0o755)
    names = {ALIAS: OTHER_NAMES, TRAINER: [TRAINER]}
    for line in done.stdout.splitlines():
        message = json.loads(line)
        program = message.get("executable")
        if program:
            for name in names.get(message["target"]["name"], []):
                shutil.copy2(program, SCRIPTS / name)
