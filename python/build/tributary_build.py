"""Build backend of the Python package (PEP 517): maturin's, with further programs.

maturin packs one program, `tributary`. A wheel cannot hold links, so its other names are copies of a small program that
starts it, laid where maturin's option `data` finds them.

A build backend is not told about extras, so every wheel has `tributary-trainer`. That program is compiled against
`LIBTORCH`, or else against a libtorch that the build downloads into the user's cache. The wheel contains no libtorch: the
trainer uses that of the installed `torch`. `TRIBUTARY_NO_TRAINER=1` omits the program and the download.

`TRIBUTARY_PROFILE` names another profile of cargo than `release`, such as `dist`, which the distributed packages use.
"""

from __future__ import annotations

import json
import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Mapping, Optional

import maturin
import tributary_notices
import tributary_page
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
NOTICES = ROOT / "target" / "THIRD-PARTY-NOTICES"
PAGE = ROOT / "target" / "README.md"
REPOSITORY = tributary_page.find_repository(ROOT)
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
    create_named_files()
    name: str = maturin.prepare_metadata_for_build_wheel(metadata_directory, config_settings)
    if REPOSITORY:
        metadata = Path(metadata_directory, name, "METADATA")
        metadata.write_bytes(tributary_page.add_urls(metadata.read_bytes(), REPOSITORY))
    return name


def build_sdist(sdist_directory: str, config_settings: Settings = None) -> str:
    """The sources, as they are committed."""
    create_named_files()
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
    if profile in ("release", "dist"):
        # No path of this machine in the trainer: see agency-node/torch/build.rs.
        os.environ["TRIBUTARY_NO_RPATH"] = "1"
    arguments = os.environ.get("MATURIN_PEP517_ARGS", "")
    os.environ["MATURIN_PEP517_ARGS"] = f"--profile {profile} --locked {arguments}"
    wrapper = ROOT / ".cargo" / "lint-while-building"
    if not os.access(wrapper, os.X_OK):
        # A source distribution stores no file as executable, and cargo starts the compiler through this one.
        wrapper.chmod(0o755)
    has_trainer = provide_libtorch(profile)
    keep_programs_in_place()
    create_named_files()
    # Another build of the same checkout must not change the programs while they are packed.
    with open(SCRIPTS.parent.with_suffix(".lock"), "w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        lay_scripts(profile, has_trainer)
        name: str = maturin.build_wheel(wheel_directory, config_settings, metadata_directory)
    if REPOSITORY:
        tributary_page.add_urls_to_wheel(Path(wheel_directory, name), REPOSITORY)
    return name


def create_named_files() -> None:
    """Creates what pyproject.toml names in `target`: the folder `data`, the package's page and the licence notices."""
    SCRIPTS.mkdir(parents=True, exist_ok=True)
    page = tributary_page.render((ROOT / "README.md").read_text(encoding="utf-8"), REPOSITORY)
    for path, text in [(PAGE, page), (NOTICES, tributary_notices.render())]:
        # Another build of the same checkout may be packing the file.
        partial = path.with_suffix(f".{os.getpid()}")
        partial.write_text(text, encoding="utf-8")
        partial.replace(path)


def provide_libtorch(profile: str) -> bool:
    """Downloads libtorch unless it is there, and returns whether the trainer is to be built."""
    if os.environ.get("TRIBUTARY_NO_TRAINER"):
        return False
    if Path(os.environ.get("LIBTORCH") or ROOT / ".cache" / "libtorch", "lib").is_dir():
        return True
    if platform.machine() != "x86_64" and not os.environ.get("LIBTORCH"):
        print(f"building the package without {TRAINER}, which needs LIBTORCH on this processor", file=sys.stderr)
        return False
    # In the programs' profile, xtask shares their compiled dependencies.
    command = ["cargo", "run", "--locked", "--profile", profile, "--package", "xtask", "--", "setup", "--libtorch-only"]
    # The set-up starts `python3 -m pip`, and only this interpreter is certain to have pip.
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath)])
    if subprocess.run(command, cwd=ROOT, env={**os.environ, "PATH": path}, check=False).returncode != 0:
        raise SystemExit(
            f"{TRAINER} cannot be compiled without libtorch. Correct the error above or, if you do not need the extra "
            "`torch`, set TRIBUTARY_NO_TRAINER=1"
        )
    return True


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


def lay_scripts(profile: str, has_trainer: bool) -> None:
    """Builds the programs, and lays what is beside `tributary` where maturin looks."""
    targets = ["--package", "tributary", "--bin", "tributary", "--bin", ALIAS]
    if has_trainer:
        targets += ["--package", "tributary-torch", "--bin", TRAINER]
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
