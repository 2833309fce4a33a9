"""Enters the transformers trainer's sandbox with the path and system call rules from stdin, and prints what it allows.

    python confined.py FOLDER [make | runtime]

``make`` fills FOLDER with a node's data directory, a home folder and packages, and ``runtime`` reports where those packages
lie. Run by agency-node/training/src/remote/python_tests.rs; needs no PyTorch.
"""

import ctypes
import errno
import importlib.util
import json
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

from tributary.transformers_trainer import sandbox
from tributary.transformers_trainer.sandbox import modules

FILES = {
    "device": "x",
    "node/assets/base": "x",
    "node/key": "x",
    "home/.ssh/id": "x",
    "home/project/editable/__init__.py": "",
    "store/linked/__init__.py": "import editable, needed, linked.part.inner",
    "store/linked/part/inner.py": "",
    "store/linked-1.dist-info/METADATA": "Name: linked\nRequires-Dist: needed\nRequires-Dist: editable\nRequires-Dist: unused; extra == 'a'",
    "store/needed/__init__.py": "",
    "store/unused/__init__.py": "",
    "site/broken.py": "raise RuntimeError('built for another PyTorch')",
}

#: One package is linked file by file and the others as a whole. Stray links lead to private places.
LINKS = {
    **{f"site/{name}": f"store/{name}" for name in ["linked/__init__.py", "linked/part/inner.py", "linked-1.dist-info", "needed", "unused"]},
    "site/linked/home": "home",
    "site/linked/key": "node/key",
    "store/needed/root": ".",
}


class EditableFinder:
    """Finds a package outside the search path, as the finder of an editable installation does."""

    @staticmethod
    def find_spec(name, path=None, target=None):
        source = Path(sys.argv[1], "home/project", name, "__init__.py")
        return importlib.util.spec_from_file_location(name, source) if source.exists() else None


def make(folder):
    for name in [*FILES, *LINKS]:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
    for name, text in FILES.items():
        (folder / name).write_text(text)
    for name, target in LINKS.items():
        (folder / name).symlink_to(folder / target)


def is_absent(name):
    """Whether a library seems not to be installed, both to a search and to an import."""
    try:
        __import__(name)
    except ModuleNotFoundError:
        return importlib.util.find_spec(name) is None
    return False


def attempt(action):
    try:
        action()
    except PermissionError:
        return "denied"
    return "possible"


def change_metadata(path):
    """Tries file metadata system calls that Python never uses. Raises PermissionError only if all are refused."""
    current_folder, name = -100, bytes(path)
    calls = [(466, current_folder, name, 0, b"user.x")]  # removexattrat
    calls.append((469, current_folder, name, None, 0, 0))  # file_setattr
    if os.uname().machine == "x86_64":  # utime, utimes and futimesat
        calls += [(132, name, None), (235, name, None), (261, current_folder, name, None)]
    syscall = ctypes.CDLL(None, use_errno=True).syscall
    if all(syscall(*call) == -1 and ctypes.get_errno() == errno.EPERM for call in calls):
        raise PermissionError


def main():
    folder, command = Path(sys.argv[1]), sys.argv[2:3]
    if command == ["make"]:
        return make(folder)
    sys.path += [str(folder / name) for name in ["site", "home", "."]]
    sys.meta_path.append(EditableFinder)
    used = modules.used_by(["linked"])
    modules.hide_others(used)
    if command == ["runtime"]:
        return print(json.dumps({"version": "", "gpus": 0, "modules": modules.locations(used)}))
    confinement = json.load(sys.stdin)
    files = sandbox.lock_files(confinement, str(folder / "node/assets"))
    # This thread starts before the seccomp filter is installed, as the threads of GPU libraries do.
    results, filtered = {}, threading.Event()

    def in_thread():
        filtered.wait()
        results.update({"thread's key": attempt((folder / "node/key").read_text), "thread's socket": attempt(socket.socket)})

    thread = threading.Thread(target=in_thread)
    thread.start()
    calls = sandbox.filter_calls(confinement)
    filtered.set()
    thread.join()
    actions = {
        "base": (folder / "node/assets/base").read_text,
        "device": lambda: (folder / "device").write_text("x"),
        "import": lambda: __import__("decimal"),
        "key": (folder / "node/key").read_text,
        "linked packages": lambda: __import__("linked"),
        "unused package": (folder / "site/unused/__init__.py").read_text,
        "home": (folder / "site/linked/home/.ssh/id").read_text,
        "home's listing": lambda: os.listdir(folder / "home"),
        "listing": lambda: os.listdir(folder),
        "new file": lambda: (folder / "node/assets/new").write_text("x"),
        "changed base": lambda: (folder / "node/assets/base").write_text("y"),
        "caller's environment": Path(f"/proc/{os.getppid()}/environ").read_bytes,
        "mode": lambda: (folder / "node/key").chmod(0o777),
        "metadata": lambda: change_metadata(folder / "node/key"),
        "socket": socket.socket,
        "socket pair": lambda: socket.socketpair(type=socket.SOCK_DGRAM),
        "program": lambda: subprocess.run([sys.executable, "-V"], check=False),
        "signal": lambda: os.kill(os.getppid(), 0),
    }
    results.update({name: attempt(action) for name, action in actions.items()})
    possible = sorted(name for name, result in results.items() if result == "possible")
    absent = [name for name in ["broken", "needed"] if is_absent(name)]
    return print(json.dumps({"files": files, "calls": calls, "tried": len(results), "possible": possible, "absent": absent}))


if __name__ == "__main__":
    main()
