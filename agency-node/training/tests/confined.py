"""Enters the transformers trainer's sandbox with the path and system call rules from stdin, and prints what it allows.

    python confined.py FOLDER

FOLDER has ``assets/base``, ``key`` and ``device``. Run by agency-node/training/src/remote/python_tests.rs; needs no PyTorch.
"""

import ctypes
import errno
import json
import os
import socket
import subprocess
import sys
import threading
from pathlib import Path

from tributary.transformers_trainer import sandbox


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
    folder, confinement = Path(sys.argv[1]), json.load(sys.stdin)
    files = sandbox.lock_files(confinement, str(folder / "assets"))
    # This thread starts before the seccomp filter is installed, as the threads of GPU libraries do.
    results, filtered = {}, threading.Event()

    def in_thread():
        filtered.wait()
        results.update({"thread's key": attempt((folder / "key").read_text), "thread's socket": attempt(socket.socket)})

    thread = threading.Thread(target=in_thread)
    thread.start()
    calls = sandbox.filter_calls(confinement)
    filtered.set()
    thread.join()
    actions = {
        "base": (folder / "assets/base").read_text,
        "device": lambda: (folder / "device").write_text("x"),
        "import": lambda: __import__("decimal"),
        "key": (folder / "key").read_text,
        "listing": lambda: os.listdir(folder),
        "new file": lambda: (folder / "assets/new").write_text("x"),
        "changed base": lambda: (folder / "assets/base").write_text("y"),
        "caller's environment": Path(f"/proc/{os.getppid()}/environ").read_bytes,
        "mode": lambda: (folder / "key").chmod(0o777),
        "metadata": lambda: change_metadata(folder / "key"),
        "socket": socket.socket,
        "socket pair": lambda: socket.socketpair(type=socket.SOCK_DGRAM),
        "program": lambda: subprocess.run([sys.executable, "-V"], check=False),
        "signal": lambda: os.kill(os.getppid(), 0),
    }
    results.update({name: attempt(action) for name, action in actions.items()})
    possible = sorted(name for name, result in results.items() if result == "possible")
    print(json.dumps({"files": files, "calls": calls, "tried": len(results), "possible": possible}))


if __name__ == "__main__":
    main()
